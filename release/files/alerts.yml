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
            {{ $labels.instance }}: not ready; if this lasts, read its log. For details, run "evensong status".

      - alert: EvensongDaemonMissing
        expr: evensong_daemon_missing
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.peer }}: not connected; start it if it is stopped, or read its log. If it runs, test the network:
            evensong doctor. For details, run "evensong status".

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
            {{ $labels.peer }}: stalls again and again, and stays out until it is steady; check whether its host swaps,
            or limits its CPU time. For details, run "evensong status".

      - alert: EvensongStalls
        expr: increase(evensong_stalls_total[15m]) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }}: too little CPU time; give the daemons more CPU time: stop other work, or raise the
            limit of their containers. For details, run "evensong status".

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
            {{ $labels.instance }}: datagrams with a wrong cluster key arrive; find the sender in the log, and give all
            daemons the same ClusterKeyFile. For details, run "evensong status".

      - alert: EvensongSlowClient
        expr: evensong_sessions_slow > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }}: a client does not read; restart that client. For details, run "evensong status".

      # The warning begins when less than 14 days and less than a quarter of the lifetime remain.
      - alert: EvensongCertificateExpires
        expr: >-
          evensong_tls_certificate_warning_seconds < time()
          or evensong_peer_certificate_warning_seconds < time()
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }}: a certificate or one of its authorities expires soon; replace the certificate's
            files; the daemon reads them by itself. For details, run "evensong status".

  - name: evensong-data
    rules:
      - alert: EvensongUpdatesWait
        expr: evensong_data_commits == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }}: updates are waiting; follow the advice of "evensong status".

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
            {{ $labels.instance }}: UPDATES MAY BE LOST; follow the advice of "evensong status".

      - alert: EvensongDataDamaged
        expr: evensong_data_damaged == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }}: the files of the data are damaged; check the disk, and keep the files. The daemon
            copies the data when a quorum of healthy voters is connected. For details, run "evensong status".

      - alert: EvensongDataDiverged
        expr: evensong_data_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }}: the replicated data of half of the daemons differs from this replica; find out which
            is right: evensong help recovery. For details, run "evensong status".

      # A repair at the start comes before the first scrape, so it need not be an increase.
      - alert: EvensongDataRepaired
        expr: >-
          increase(evensong_data_repairs_total[1d]) > 0
            or (evensong_data_repairs_total > 0 and evensong_uptime_seconds < 86400)
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }}: the daemon has replaced damaged files of replicated data; check the disk; the log
            names the files. If the state directory has data.damaged-*, you can remove it. For details, run "evensong
            status".

      - alert: EvensongDiskFull
        expr: evensong_data_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }}: the disk of the state directory is nearly full; free some space, or delete entries.
            For details, run "evensong status".

      - alert: EvensongDiskFails
        expr: evensong_data_disk_failing == 1 unless evensong_data_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }}: the disk fails; repair the disk, or free space if it is full. For details, run
            "evensong status".

      - alert: EvensongDataFull
        expr: evensong_data_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }}: the replicated data is full, so writes that add data fail; delete entries, or raise
            DataLimit. For details, run "evensong status".

      - alert: EvensongDataNearlyFull
        expr: evensong_data_bytes > 0.9 * evensong_data_bytes_max
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }}: the replicated data is nearly full; delete entries, or raise DataLimit. For details,
            run "evensong status".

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
            {{ $labels.instance }}: the copy of a state machine has stopped, or the snapshots of a state machine fail;
            follow the advice in the program's log. For details, run "evensong status".

      # Each daemon with a quorum sees the disk machines of the whole cluster.
      - alert: EvensongDiskMachineFails
        expr: >-
          evensong_disk_machine_problems{kind=~"diverged|full|hung|waiting"} > 0
            and ignoring (kind) evensong_data_commits == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }}: a disk machine fails ({{ $labels.kind }}); keep all stores. For details, run
            "evensong status".

      - alert: EvensongDiskMachineDegraded
        expr: >-
          evensong_disk_machine_problems{kind=~"absent|copies|lag|redundancy|refused|saved|transfer"} > 0
            and ignoring (kind) evensong_data_commits == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }}: a disk machine is degraded ({{ $labels.kind }}); stop no further member. For
            details, run "evensong status".

      - alert: EvensongMachineNearlyFull
        expr: evensong_machine_problems{kind="capacity"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }}: a state machine is running out of capacity; follow the advice in the program's log.
            For details, run "evensong status".
