# SPDX-License-Identifier: Apache-2.0
#
# Prometheus alert rules for Evensong. Name this file in rule_files, and scrape every daemon.
#
# Several clusters can share a Prometheus. EvensongClusterDown tells them apart by the labels job, namespace and
# cluster, and each other rule judges one daemon by its own metrics. The waiting times outlast the restart of a daemon.
# A cluster without voters has no metrics about data, and raises no alerts about it.
groups:
  - name: evensong-daemons
    rules:
      - alert: EvensongDown
        expr: up == 0 and (up{job=~".*evensong.*"} or last_over_time(evensong_ready[1d]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Prometheus cannot scrape {{ $labels.instance }}. Start the daemon, or check the network and the token.

      # Service discovery can drop dead daemons, so the rule remembers the cluster by its metrics. It then remembers it
      # by the alert itself, which therefore lasts until a daemon answers.
      - alert: EvensongClusterDown
        expr: >-
          count by (job, namespace, cluster) (
            last_over_time(evensong_ready[1d]) or last_over_time(ALERTS{alertname="EvensongClusterDown"}[1d])
          ) unless on (job, namespace, cluster) evensong_ready
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            No daemon of the job {{ $labels.job }} answers. Start the daemons, or check the network and the token. If
            you have retired or relabeled this cluster, silence the alert, or remove this rule for a day.

      - alert: EvensongNotReady
        expr: evensong_ready == 0 unless evensong_draining == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} serves no clients. Run "evensong status" there for the reason.

      - alert: EvensongDaemonMissing
        expr: evensong_daemon_missing
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} is not connected to daemon {{ $labels.peer }}. Start that daemon, or test the
            network with "evensong doctor".

      # A rolling restart makes two changes for each daemon.
      - alert: EvensongMembershipUnstable
        expr: increase(evensong_configuration_changes_total[15m]) > 4 * evensong_configuration_expected_members
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The membership of {{ $labels.instance }} keeps changing. Run "evensong explain" there for the cause.

      - alert: EvensongDaemonFlaps
        expr: evensong_daemon_flapping == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.peer }} stalls again and again, and stays out of the membership. Check whether its host swaps,
            or limits its CPU time.

      - alert: EvensongStalls
        expr: increase(evensong_stalls_total[15m]) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} lacks CPU time. Give it more.

      - alert: EvensongPacketLoss
        expr: >-
          sum without (to) (rate(evensong_packets_retransmitted_total[5m]))
            > 1 + 0.01 * rate(evensong_packets_sent_total[5m])
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} retransmits over 1 % of its packets. Test the network with "evensong doctor".

      - alert: EvensongReceiveBufferFull
        expr: rate(evensong_datagram_receive_drops_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} keeps losing datagrams. Set net.core.rmem_max to 8388608, and restart the daemon.

      - alert: EvensongSendBufferFull
        expr: rate(evensong_datagram_sends_dropped_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} keeps dropping datagrams. On UDP, set net.core.wmem_max to 8388608, and restart the
            daemon. On TCP, run "evensong doctor".

      - alert: EvensongWrongKey
        expr: >-
          sum without (reason) (rate(evensong_packets_ignored_total{reason=~"sealed|unsealed|key|forged"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} receives datagrams with a wrong cluster key. Find the sender in its log, and give
            all daemons the same key.

      - alert: EvensongSlowClient
        expr: evensong_sessions_slow > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            A client of {{ $labels.instance }} does not read. Run "evensong status" there for its name, and restart it.

      # The warning begins when less than 14 days and less than a quarter of the lifetime remain.
      - alert: EvensongCertificateExpires
        expr: >-
          evensong_tls_certificate_warning_seconds < time()
          or evensong_peer_certificate_warning_seconds < time()
        labels: {severity: warning}
        annotations:
          summary: >-
            The TLS certificate of {{ $labels.instance }}, or one of its authorities, expires soon. Run
            "evensong status" there to see which, and renew it.

  - name: evensong-data
    rules:
      - alert: EvensongUpdatesWait
        expr: evensong_data_commits == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            No update commits at {{ $labels.instance }}, usually because the majority of the voters is lost. Run
            "evensong status" there: it says which daemons to start.

      # A missing daemon has its own alert.
      - alert: EvensongVoterIncomplete
        expr: >-
          (evensong_data_voter_incomplete unless evensong_daemon_missing)
            and ignoring (peer) evensong_data_commits == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot count on voter {{ $labels.peer }}, which lacks data or cannot write.
            Run "evensong status" on that voter, and stop no other voter meanwhile.

      - alert: EvensongUpdatesLost
        expr: evensong_data_notices > 0
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} has given up updates that may have been acknowledged. Run "evensong status" there,
            save what you need, and run "evensong data acknowledge".

      - alert: EvensongDataDamaged
        expr: evensong_data_damaged == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            The data files of {{ $labels.instance }} are damaged. Keep them. Check the disk, and run "evensong status"
            there for the next step.

      - alert: EvensongDataDiverged
        expr: evensong_data_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: >-
            Half of the daemons have other data than {{ $labels.instance }}. Find out which is right, as
            "evensong help recovery" says.

      # A repair at the start comes before the first scrape, so it need not be an increase.
      - alert: EvensongDataRepaired
        expr: >-
          increase(evensong_data_repairs_total[1d]) > 0
            or (evensong_data_repairs_total > 0 and evensong_uptime_seconds < 86400)
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has repaired damaged files. Check its disk.

      - alert: EvensongDiskFull
        expr: evensong_data_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} lacks room for the data. Free space on it, or delete entries.

      - alert: EvensongDiskFails
        expr: evensong_data_disk_failing == 1 unless evensong_data_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot write its data. Run "evensong status" there for the error, and repair the
            disk or its permissions.

      - alert: EvensongDataFull
        expr: evensong_data_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            The data at {{ $labels.instance }} has reached its limit, so writes fail. Delete entries, or raise
            DataLimit.

      - alert: EvensongDataNearlyFull
        expr: evensong_data_bytes > 0.9 * evensong_data_bytes_max
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The data at {{ $labels.instance }} uses over 90 % of its limit. Delete entries, or raise DataLimit.

      - alert: EvensongCommitsSlow
        expr: histogram_quantile(0.9, rate(evensong_data_commit_seconds_bucket[5m])) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            A tenth of the updates at {{ $labels.instance }} takes over 0.5 s. Check the disks of the voters, and test
            the network with "evensong doctor".

      - alert: EvensongMachineFails
        expr: evensong_machine_problems{kind=~"stopped|snapshot"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            A state machine at {{ $labels.instance }} has stopped, or its snapshots fail. Pause any rolling restart,
            and follow the advice in the program's log.

      # Each daemon with a quorum sees the disk machines of the whole cluster.
      - alert: EvensongDiskMachineFails
        expr: >-
          evensong_disk_machine_problems{kind=~"diverged|full|hung|waiting"} > 0
            and ignoring (kind) evensong_data_commits == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            A disk machine has the problem "{{ $labels.kind }}". Keep all stores, and follow the advice of
            "evensong status" at {{ $labels.instance }}.

      - alert: EvensongDiskMachineDegraded
        expr: >-
          evensong_disk_machine_problems{kind=~"absent|copies|lag|redundancy|refused|saved|transfer"} > 0
            and ignoring (kind) evensong_data_commits == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            A disk machine has the problem "{{ $labels.kind }}". Stop no further member, and follow the advice of
            "evensong status" at {{ $labels.instance }}.

      - alert: EvensongMachineNearlyFull
        expr: evensong_machine_problems{kind="capacity"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            A state machine at {{ $labels.instance }} is running out of capacity for its snapshots. Follow the advice
            in the program's log.
