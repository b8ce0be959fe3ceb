// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/scrape"
	"evensong/internal/proto/disklog"
)

// A metric is one family: its name, and how to get its value from a Status. Labels have few values. All of them come
// from lists in our code, except the daemon names of a cluster, which its configuration bounds. A name that a client
// chooses never becomes a label.
type metric struct {
	name  string
	help  string
	kind  metricKind
	label string // empty: none
	// values calls add for each value. Without a label, it ignores label.
	values func(s *api.Status, add func(value float64, label string))
}

func one[T int | int64 | uint64 | float64](f func(s *api.Status) T) func(*api.Status, func(float64, string)) {
	return func(s *api.Status, add func(float64, string)) { add(float64(f(s)), "") }
}

func truth(f func(s *api.Status) bool) func(*api.Status, func(float64, string)) {
	return one(func(s *api.Status) int { return bit(f(s)) })
}

func byReason(f func(s *api.Status) map[string]uint64) func(*api.Status, func(float64, string)) {
	return func(s *api.Status, add func(float64, string)) {
		m := f(s)
		for _, why := range slices.Sorted(maps.Keys(m)) {
			add(float64(m[why]), why)
		}
	}
}

// ofData returns one value about replicated data. A daemon without data has no such metric, because an alert would be
// wrong.
func ofData[T int | int64 | uint64 | float64](f func(d *api.DataState) T) func(*api.Status, func(float64, string)) {
	return func(s *api.Status, add func(float64, string)) {
		if s.Data.Exists() {
			add(float64(f(&s.Data)), "")
		}
	}
}

// ofNames returns the value 1 for each name.
func ofNames(f func(s *api.Status) []string) func(*api.Status, func(float64, string)) {
	return func(s *api.Status, add func(float64, string)) {
		for _, name := range f(s) {
			add(1, name)
		}
	}
}

// machineProblemValues adds the values of the metric, which only an embedded daemon has.
func machineProblemValues(s *api.Status, add func(float64, string)) {
	p := s.MachineProblems
	if p != nil {
		add(float64(p.Stopped), "stopped")
		add(float64(p.Snapshot), "snapshot")
		add(float64(p.Capacity), "capacity")
		add(float64(p.Waiting), "waiting")
		add(float64(p.Diverged), "diverged")
		add(float64(p.Redundancy), "redundancy")
	}
}

// ofDisks returns values about disk machines. A daemon without these has no such metric.
func ofDisks(f func(d *api.DiskMachines, add func(float64, string))) func(*api.Status, func(float64, string)) {
	return func(s *api.Status, add func(float64, string)) {
		if s.Data.DiskMachines != nil {
			f(s.Data.DiskMachines, add)
		}
	}
}

// ofStreams returns a value for each stream to a member or a configured peer. Other addresses are not bounded over
// time, so they must not become labels.
func ofStreams[T int | uint64](f func(x *api.Stream) T) func(*api.Status, func(float64, string)) {
	return func(s *api.Status, add func(float64, string)) {
		for _, x := range s.PeerStreams() {
			if x.Expected {
				add(float64(f(&x)), x.Peer())
			}
		}
	}
}

// streamFaultValues counts the streams that are down, by their last fault.
func streamFaultValues(s *api.Status, add func(float64, string)) {
	down := map[string]int{}
	for _, x := range s.PeerStreams() {
		if x.Expected && !x.Up && x.Fault != "" {
			down[x.Fault]++
		}
	}
	for fault, n := range down {
		add(float64(n), fault)
	}
}

// unixTime returns a time of a certificate, if the daemon knows it.
func unixTime(f func(s *api.Status) time.Time) func(*api.Status, func(float64, string)) {
	return func(s *api.Status, add func(float64, string)) {
		if t := f(s); !t.IsZero() {
			add(float64(t.Unix()), "")
		}
	}
}

// noTLS stands for a certificate that the daemon lacks.
var noTLS = &api.TLSState{}

// needsUDP reports whether a metric is about features of UDP sockets. A daemon without these has no such metric.
func (m *metric) needsUDP() bool {
	prefixes := []string{"datagram_runs_", "datagrams_to_group_", "group_address_", "datagram_receive_drops_"}
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(m.name, "evensong_"+p) })
}

// bit returns 1 for true, and 0 for false.
func bit(yes bool) int {
	if yes {
		return 1
	}
	return 0
}

type metricKind uint8

const (
	counter metricKind = iota
	gauge
	// histogram is the kind of the commit times. Its metric has no function for values.
	histogram
)

// metrics are all families about Evensong. The table of docs/metrics.md is generated from them: see TestMetricsPage.
var metrics = []metric{
	{"evensong_info", "1. The label is the daemon's version.", gauge, "version", func(s *api.Status, add func(float64, string)) { add(1, s.Version) }},
	{"evensong_uptime_seconds", "Time since the daemon's start.", gauge, "", one(func(s *api.Status) float64 { return time.Duration(s.Uptime).Seconds() })},
	{"evensong_ready", "1 while the daemon serves clients.", gauge, "", truth(func(s *api.Status) bool { return s.Ready })},
	{"evensong_draining", "1 while the daemon drains.", gauge, "", truth(func(s *api.Status) bool { return s.Draining != nil })},
	{"evensong_partitioned", "1 during an operator's partition.", gauge, "", truth(func(s *api.Status) bool { return s.Partition != nil })},

	{"evensong_configuration_members", "Daemons in the membership.", gauge, "", one(func(s *api.Status) int { return s.Daemons })},
	{"evensong_configuration_expected_members", "Daemons in the membership, and missing daemons.", gauge, "",
		one(func(s *api.Status) int { return len(s.Members) + len(s.Missing) })},
	{"evensong_daemon_missing", "1 for each missing daemon.", gauge, "peer", func(s *api.Status, add func(float64, string)) {
		for _, m := range s.Missing {
			add(1, m.Name)
		}
	}},
	{"evensong_daemon_flapping", "1 for each daemon that is excluded because it stalls repeatedly.", gauge, "peer",
		ofNames(func(s *api.Status) []string { return s.Flapping })},
	{"evensong_daemon_late", "1 for each daemon that is excluded because it answers late.", gauge, "peer",
		ofNames(func(s *api.Status) []string { return s.Late })},
	{"evensong_round_trip_seconds", "Measured round trip to each other daemon.", gauge, "peer",
		func(s *api.Status, add func(float64, string)) {
			for name, trip := range s.RoundTrips {
				add(time.Duration(trip).Seconds(), name)
			}
		}},
	{"evensong_token_timeout_seconds", "Token timeout in force.", gauge, "",
		one(func(s *api.Status) float64 { return time.Duration(s.Host.TokenTimeout).Seconds() })},
	{"evensong_timers_too_short", "1 while the configured timers are too short for the round trips.", gauge, "",
		truth(func(s *api.Status) bool { return s.Host.NeededTimeout > 0 })},
	{"evensong_fast_exclusions_total", "Daemons excluded because they did not answer a roll call.", counter, "",
		one(func(s *api.Status) uint64 { return s.Order.FastExclusions })},
	{"evensong_configuration_segments", "Segments with members.", gauge, "", one(func(s *api.Status) int { return s.Segments })},
	{"evensong_primary", "1 while the membership is primary.", gauge, "", truth(func(s *api.Status) bool { return s.Primary == "yes" })},
	{"evensong_configuration_older_members", "Members whose release lacks a protocol feature that other members have.", gauge, "", one(func(s *api.Status) int { return len(api.OlderMembers(s.Features)) })},
	{"evensong_configuration_changes_total", "Membership changes.", counter, "", one(func(s *api.Status) uint64 { return s.Order.MembershipChanges })},

	{"evensong_recoveries_total", "Recoveries started by membership changes.", counter, "", one(func(s *api.Status) uint64 { return s.Order.Attempts })},
	{"evensong_packets_recovered_total", "Packets received only through recovery.", counter, "", one(func(s *api.Status) uint64 { return s.Order.Recovered })},
	{"evensong_messages_withheld_total", "Messages not delivered because an earlier message was lost.", counter, "", one(func(s *api.Status) uint64 { return s.Order.Withheld })},

	{"evensong_token_rounds_total", "Token rotations.", counter, "", one(func(s *api.Status) uint64 { return s.Order.Rounds })},
	{"evensong_token_repeats_total", "Token retransmissions.", counter, "", one(func(s *api.Status) uint64 { return s.Order.TokenRepeats })},
	{"evensong_ring_behind_packets", "Packets from the first missing packet to the newest.", gauge, "", one(func(s *api.Status) uint64 { return s.Order.Highest - min(s.Order.Highest, s.Order.MyARU) })},
	{"evensong_ring_unstable_packets", "Packets that not all daemons have acknowledged.", gauge, "", one(func(s *api.Status) uint64 { return s.Order.Highest - min(s.Order.Highest, s.Order.Stable) })},
	{"evensong_window_packets", "Flow control windows: global, personal, accelerated.", gauge, "window", func(s *api.Status, add func(float64, string)) {
		add(float64(s.Windows.Global), "global")
		add(float64(s.Windows.Personal), "personal")
		add(float64(s.Windows.Accelerated), "accelerated")
	}},
	{"evensong_ring_bottleneck", "1 for the cause that limits the ring's throughput: link, cpu, setting or distance.",
		gauge, "cause", func(s *api.Status, add func(float64, string)) {
			for _, cause := range []string{"link", "cpu", "setting", "distance"} {
				add(float64(bit(s.Windows.Bottleneck == cause)), cause)
			}
		}},
	{"evensong_packet_bytes_max", "Size limit of this daemon's data packets.", gauge, "", one(func(s *api.Status) uint64 { return uint64(s.Windows.PacketBytes) })},

	{"evensong_packets_sent_total", "Data packets sent, without retransmissions.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.Sent })},
	{"evensong_packets_received_total", "Data packets received, without duplicates.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.Received })},
	{"evensong_packets_retransmitted_total", "Data packets retransmitted, by destination.", counter, "to", func(s *api.Status, add func(float64, string)) {
		add(float64(s.Packets.RetransmittedToOne), "one")
		add(float64(s.Packets.RetransmittedToSegment), "segment")
		add(float64(s.Packets.RetransmittedToAll), "all")
	}},
	{"evensong_packets_ignored_total", "Packets ignored, by reason.", counter, "reason", byReason(func(s *api.Status) map[string]uint64 { return s.Packets.Ignored })},
	{"evensong_packets_delivered_total", "Data packets delivered.", counter, "", one(func(s *api.Status) uint64 { return s.Order.DeliveredPackets })},
	{"evensong_messages_delivered_total", "Messages delivered, including messages between daemons.", counter, "", one(func(s *api.Status) uint64 { return s.Order.DeliveredMessages })},
	{"evensong_datagrams_sent_total", "Datagrams sent. One to a group address counts once.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.DatagramsSent })},
	{"evensong_datagrams_received_total", "Datagrams received.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.DatagramsReceived })},
	{"evensong_datagrams_sent_bytes_total", "Bytes sent in datagrams.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.BytesSent })},
	{"evensong_datagrams_received_bytes_total", "Bytes received in datagrams.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.BytesReceived })},
	{"evensong_datagram_send_calls_total", "System calls to send datagrams.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.SendCalls })},
	{"evensong_datagram_receive_calls_total", "System calls to receive datagrams.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.ReceiveCalls })},
	{"evensong_datagram_runs_sent_total", "Batches sent with segmentation offload.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.RunsSent })},
	{"evensong_datagram_runs_sent_datagrams_total", "Datagrams sent with segmentation offload.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.InRunsSent })},
	{"evensong_datagram_runs_received_total", "Batches received with receive offload.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.RunsReceived })},
	{"evensong_datagram_runs_received_datagrams_total", "Datagrams received with receive offload.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.InRunsReceived })},
	{"evensong_datagram_runs_refused_total", "Send batches that the operating system refused.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.RunsRefused })},
	{"evensong_datagrams_to_group_total", "Datagrams sent by multicast or broadcast.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.DatagramsToGroup })},
	{"evensong_group_address_used", "1 while the daemon uses multicast or broadcast.", gauge, "", truth(func(s *api.Status) bool { return s.GroupAddress != nil && s.GroupAddress.Used })},
	{"evensong_group_address_missing", "Daemons that multicast or broadcast does not reach.", gauge, "", one(func(s *api.Status) int {
		if s.GroupAddress == nil {
			return 0
		}
		return len(s.GroupAddress.Missing)
	})},
	{"evensong_datagrams_loss_injected_total", "Received datagrams dropped for a test.", counter, "", one(func(s *api.Status) uint64 { return s.Packets.LossInjected })},
	{"evensong_datagram_send_errors_total", "Datagrams that the operating system refused to send.", counter, "", one(func(s *api.Status) uint64 { return s.Host.SendErrors })},
	{"evensong_datagram_sends_dropped_total", "Datagrams dropped because the send buffer or a stream's queue was full.", counter, "", one(func(s *api.Status) uint64 { return s.Host.SendsDropped })},
	{"evensong_datagram_receive_drops_total", "Datagrams dropped because the receive buffer was full.", counter, "", one(func(s *api.Status) uint64 { return s.Host.ReceiveDrops })},

	{"evensong_transport", "1. The label is the transport between daemons: udp, tcp or both.", gauge, "transport",
		func(s *api.Status, add func(float64, string)) { add(1, s.Transport) }},
	{"evensong_peer_tls", "1 if the streams between daemons have mutual TLS.", gauge, "",
		truth(func(s *api.Status) bool { return s.PeerTLS != nil })},
	{"evensong_peer_certificate_expiry_seconds", "End of the certificate for mutual TLS or an authority, in Unix time.",
		gauge, "", unixTime(func(s *api.Status) time.Time { return cmp.Or(s.PeerTLS, noTLS).Expires })},
	{"evensong_peer_certificate_warning_seconds", "Start of the warning about such an end, in Unix time.",
		gauge, "", unixTime(func(s *api.Status) time.Time { return cmp.Or(s.PeerTLS, noTLS).Warning.From })},
	{"evensong_stream_up", "1 while the stream to a daemon exists. The label is its name, or else its address.",
		gauge, "peer", ofStreams(func(x *api.Stream) int { return bit(x.Up) })},
	{"evensong_stream_dials_total", "Attempts to open the stream to a daemon.", counter, "peer",
		ofStreams(func(x *api.Stream) uint64 { return x.Dials })},
	{"evensong_stream_queued_bytes", "Bytes that wait for the stream to a daemon.", gauge, "peer",
		ofStreams(func(x *api.Stream) int { return x.QueuedBytes })},
	{"evensong_stream_drops_total", "Datagrams dropped because a stream's queue was full.", counter, "peer",
		ofStreams(func(x *api.Stream) uint64 { return x.Drops })},
	{"evensong_streams_down", "Streams that are down, by their last error: refused, unreachable, silent, no-daemon, " +
		"certificate, tls, udp, self, closed.", gauge, "fault", streamFaultValues},
	{"evensong_streams_rejected_total", "Connections at the daemons' TCP port that ended without proving what they are.",
		counter, "", func(s *api.Status, add func(float64, string)) {
			if s.Streams != nil {
				add(float64(s.Streams.Rejected), "")
			}
		}},

	{"evensong_sessions", "Connected clients.", gauge, "", one(func(s *api.Status) int { return s.Clients.Sessions })},
	{"evensong_sessions_max", "Limit of connected clients.", gauge, "", one(func(s *api.Status) int { return s.Host.MaxSessions })},
	{"evensong_sessions_accepted_total", "Client connections accepted.", counter, "", one(func(s *api.Status) uint64 { return s.Clients.Accepted })},
	{"evensong_sessions_refused_total", "Client connections refused at a limit.", counter, "", one(func(s *api.Status) uint64 { return s.Clients.RefusedSessions })},
	{"evensong_requests_refused_total", "Requests refused by access rules.", counter, "request", byReason(func(s *api.Status) map[string]uint64 { return s.Clients.RefusedRequests })},
	{"evensong_sessions_closed_total", "Sessions ended, by reason.", counter, "reason", byReason(func(s *api.Status) map[string]uint64 { return s.Clients.Closed })},
	{"evensong_sessions_blocked", "Clients that do not read.", gauge, "", one(func(s *api.Status) int64 { return s.Clients.BlockedClients })},
	{"evensong_sessions_waiting", "Clients whose input waits for the token.", gauge, "", one(func(s *api.Status) int { return s.Clients.WaitingClients })},
	{"evensong_queued_bytes", "Bytes queued for clients. Shared bytes count once.", gauge, "", one(func(s *api.Status) int { return s.Clients.QueuedBytes })},
	{"evensong_sessions_slow", "Slow clients: their queue is larger than --client-bytes.", gauge, "", one(func(s *api.Status) int { return s.Clients.SlowClients })},
	{"evensong_sessions_slow_total", "Times that a client became slow.", counter, "", one(func(s *api.Status) uint64 { return s.Clients.SlowTimes })},
	{"evensong_messages_dropped_total", "Unreliable messages dropped for slow clients.", counter, "", one(func(s *api.Status) uint64 { return s.Clients.Dropped })},
	{"evensong_blocked", "1 while all clients wait for a slow client.", gauge, "", truth(func(s *api.Status) bool { return s.Clients.Blocked })},
	{"evensong_blocked_seconds_total", "Time that all clients waited for slow clients.", counter, "", one(func(s *api.Status) float64 { return time.Duration(s.Clients.BlockedTime).Seconds() })},
	{"evensong_input_waiting_bytes", "Bytes from clients that wait for the token.", gauge, "", one(func(s *api.Status) int { return s.Clients.WaitingBytes })},
	{"evensong_input_stalls_total", "Times that a client's input had to wait.", counter, "", one(func(s *api.Status) uint64 { return s.Clients.InputStalls })},
	{"evensong_client_received_bytes_total", "Bytes received from clients.", counter, "", one(func(s *api.Status) uint64 { return s.Clients.BytesReceived })},
	{"evensong_client_sent_bytes_total", "Bytes sent to clients.", counter, "", one(func(s *api.Status) uint64 { return s.Clients.BytesSent })},
	{"evensong_client_read_calls_total", "System calls to read from clients.", counter, "", one(func(s *api.Status) uint64 { return s.Clients.ReadCalls })},
	{"evensong_client_write_calls_total", "System calls to write to clients.", counter, "", one(func(s *api.Status) uint64 { return s.Clients.WriteCalls })},
	{"evensong_tls_connections", "Client connections with TLS.", gauge, "", one(func(s *api.Status) int64 { return s.Clients.TLSConnections })},
	{"evensong_tls_handshakes_total", "TLS handshakes started.", counter, "", one(func(s *api.Status) uint64 { return s.Clients.TLSHandshakes })},
	{"evensong_tls_handshake_failures_total", "TLS handshakes failed.", counter, "", one(func(s *api.Status) uint64 { return s.Clients.TLSFailures })},
	{"evensong_tls_certificate_expiry_seconds", "End of the TLS certificate or an authority, in Unix time.", gauge, "",
		unixTime(func(s *api.Status) time.Time { return cmp.Or(s.TLS, noTLS).Expires })},
	{"evensong_tls_certificate_warning_seconds", "Start of the warning about such an end, in Unix time.", gauge, "",
		unixTime(func(s *api.Status) time.Time { return cmp.Or(s.TLS, noTLS).Warning.From })},
	{"evensong_deliveries_total", "Messages and views delivered to clients.", counter, "", one(func(s *api.Status) uint64 { return s.Clients.Deliveries })},
	{"evensong_groups", "Groups in the cluster.", gauge, "", one(func(s *api.Status) int { return s.Clients.Groups })},
	{"evensong_slowest_session_bytes", "Bytes queued for the slowest client.", gauge, "", one(func(s *api.Status) int {
		if len(s.Slow.Sessions) == 0 {
			return 0
		}
		return s.Slow.Sessions[0].QueuedBytes
	})},

	{"evensong_data_commits", "1 while writes of replicated data can commit.", gauge, "",
		ofData(func(d *api.DataState) int { return bit(d.Commits && !d.IsReadOnly()) })},
	{"evensong_data_voters", "Voters.", gauge, "", ofData(func(d *api.DataState) int { return len(d.Voters) })},
	{"evensong_data_voters_complete", "Voters that have all updates and the data of their stores, and can write.", gauge, "",
		ofData((*api.DataState).CompleteVoters)},
	{"evensong_data_voter_incomplete", "1 for each incomplete voter.", gauge, "peer", func(s *api.Status, add func(float64, string)) {
		for _, v := range s.Data.Voters {
			if !v.Complete {
				add(1, v.Name)
			}
		}
	}},
	{"evensong_data_voter_may_stop", "1 for each voter that the quorum and the disk machines can spare.", gauge, "peer",
		ofNames(func(s *api.Status) []string { return s.Data.MayStop() })},
	{"evensong_data_notices", "Losses of updates at this daemon that no operator has acknowledged.", gauge, "",
		ofData(func(d *api.DataState) int { return len(d.Notices) })},
	{"evensong_data_damaged", "1 while the files of replicated data are damaged.", gauge, "",
		ofData(func(d *api.DataState) int { return min(len(d.Damage), 1) })},
	{"evensong_data_diverged", "1 while half of the daemons are known to have other data than this one.", gauge, "",
		ofData(func(d *api.DataState) int { return bit(d.Diverged) })},
	{"evensong_data_disk_full", "1 while the disk lacks space for the data.", gauge, "",
		ofData(func(d *api.DataState) int { return bit(d.DiskFull) })},
	{"evensong_data_disk_failing", "1 while writes to the disk fail, or one has hung for 8 s.", gauge, "",
		ofData(func(d *api.DataState) int { return bit(d.Disk != "") })},
	{"evensong_data_repairs_total", "Replacements of damaged files by a whole copy.", counter, "",
		ofData(func(d *api.DataState) uint64 { return d.Repairs })},
	{"evensong_data_updates_total", "Updates of replicated data that have taken effect.", counter, "", ofData(func(d *api.DataState) uint64 { return d.Updates })},
	{"evensong_data_commit_seconds", "Histogram of the time from submitting an update at this daemon to its commit.",
		histogram, "", nil},
	{"evensong_data_locks_held", "Locks that programs hold, in the whole cluster.", gauge, "",
		ofData(func(d *api.DataState) int { return d.Locks })},
	{"evensong_data_lock_waiters", "Requests that wait for these locks.", gauge, "",
		ofData(func(d *api.DataState) int { return d.LockWaiters })},
	{"evensong_data_elections", "Elections that have a leader, in the whole cluster.", gauge, "",
		ofData(func(d *api.DataState) int { return d.Elections })},
	{"evensong_data_election_waiters", "Candidates that wait behind these leaders.", gauge, "",
		ofData(func(d *api.DataState) int { return d.ElectionWaiters })},
	{"evensong_data_bytes", "Size of the replicated data.", gauge, "",
		ofData(func(d *api.DataState) int64 { return d.Bytes })},
	{"evensong_data_bytes_max", "Limit of that size, in the whole cluster.", gauge, "",
		ofData(func(d *api.DataState) int64 { return d.Limit })},
	{"evensong_data_full", "1 while that limit refuses writes.", gauge, "",
		ofData(func(d *api.DataState) int { return bit(d.Full) })},
	{"evensong_data_copies", "Copies of maps and counters at clients.", gauge, "", ofData(func(d *api.DataState) int { return d.Copies })},
	{"evensong_data_history_bytes", "History of etcd's keys, besides the data.", gauge, "",
		ofData(func(d *api.DataState) int64 { return d.HistoryBytes })},
	{"evensong_data_watchers", "Watchers of etcd's clients.", gauge, "",
		ofData(func(d *api.DataState) int { return d.Watchers })},
	{"evensong_data_lease_seconds", "Lease of locks in force.", gauge, "",
		ofData(func(d *api.DataState) float64 { return time.Duration(d.Lease).Seconds() })},
	{"evensong_data_log_bytes", "Updates that the daemon keeps in memory besides the data.", gauge, "",
		ofData(func(d *api.DataState) int64 { return d.LogBytes })},
	{"evensong_data_disk_bytes", "Size of the replicated data on disk.", gauge, "", ofData(func(d *api.DataState) int64 { return d.DiskBytes })},
	{"evensong_data_writes_total", "Writes of replicated data to disk.", counter, "", ofData(func(d *api.DataState) uint64 { return d.Writes })},
	{"evensong_data_write_seconds_total", "Time that these writes took.", counter, "", ofData(func(d *api.DataState) float64 { return time.Duration(d.WriteTime).Seconds() })},
	{"evensong_machine_problems", "State machines of an embedded member with a problem: stopped, snapshot, capacity, " +
		"waiting, diverged, redundancy.", gauge, "kind", machineProblemValues},
	{"evensong_disk_machines", "State machines on the programs' disks, in the whole cluster.", gauge, "",
		ofDisks(func(d *api.DiskMachines, add func(float64, string)) { add(float64(d.Total), "") })},
	{"evensong_disk_machine_problems", "Those with a problem at any member: waiting, transfer, hung, lag, diverged, " +
		"full, redundancy, absent, copies, refused, saved.", gauge, "kind", ofDisks(func(d *api.DiskMachines, add func(float64, string)) {
		for _, kind := range disklog.Kinds {
			add(float64(d.Problems[kind]), kind)
		}
	})},
	{"evensong_disk_stores", "Their stores at this daemon: waiting, needs a transfer, receiving, catching up, ready.",
		gauge, "state", ofDisks(func(d *api.DiskMachines, add func(float64, string)) {
			for state := range disklog.Ready + 1 {
				add(float64(d.Stores[state.String()]), state.String())
			}
		})},
	{"evensong_disk_store_lag_operations", "Greatest lag of these stores.", gauge, "",
		ofDisks(func(d *api.DiskMachines, add func(float64, string)) { add(float64(d.Lag), "") })},
	{"evensong_disk_store_received_bytes", "Progress of their running transfers.", gauge, "",
		ofDisks(func(d *api.DiskMachines, add func(float64, string)) { add(float64(d.Received), "") })},

	{"evensong_wakeups_total", "Wake-ups of the event loop.", counter, "", one(func(s *api.Status) uint64 { return s.Host.Wakeups })},
	{"evensong_stalls_total", "Stalls of the event loop, each at least half a token timeout.", counter, "", one(func(s *api.Status) int64 { return s.Host.Stalls })},
	{"evensong_longest_stall_seconds", "Longest stall of the event loop.", gauge, "", one(func(s *api.Status) float64 { return time.Duration(s.Host.LongestStall).Seconds() })},
	{"evensong_starved", "1 while the daemon gets too little CPU time.", gauge, "", truth(func(s *api.Status) bool { return s.Host.Starved })},
	{"evensong_slowdown", "Factor by which overload stretches the timers.", gauge, "", one(func(s *api.Status) int { return s.Host.Slowdown })},
	{"evensong_log_lines_lost_total", "Log lines dropped.", counter, "", one(func(s *api.Status) uint64 { return s.Host.LogLines })},
	{"evensong_store_errors_total", "Failed writes to the state directory.", counter, "", one(func(s *api.Status) uint64 { return s.Host.StoreErrors })},
}

// collect reads a Status for each scrape. In between, the daemon only counts. A daemon that does not answer gives an
// error instead of old values.
func (s *Server) collect(ctx context.Context, set scrape.Set) error {
	st, err := s.daemon.Status(ctx)
	if err != nil {
		return err
	}
	for i := range metrics {
		metrics[i].addTo(set, &st)
	}
	set.AddRuntime()
	set.AddProcess()
	return nil
}

func (m *metric) addTo(set scrape.Set, st *api.Status) {
	if !st.UsesUDP() && m.needsUDP() {
		return
	}
	if m.kind == histogram {
		if h := &st.Data.CommitTimes; st.Data.Exists() {
			set.Histogram(m.name, m.help, nil, h.Count, h.Seconds, h.UpTo)
		}
		return
	}
	add := set.Gauge
	if m.kind == counter {
		add = set.Counter
	}
	m.values(st, func(value float64, label string) {
		var labels scrape.Labels
		if m.label != "" {
			labels = scrape.Labels{m.label: label}
		}
		add(m.name, m.help, labels, value)
	})
}
