// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"evensong/internal/admin/scrape"
)

// The port has those series of etcd's published alerts and dashboard that have a true meaning here.
// docs/metrics.md lists them, and also the absent ones.

// scrapeTime bounds a scrape, so that a client that does not read frees its place.
const scrapeTime = 2 * healthTime

func (s *server) newMetricsHandler() http.Handler {
	scrapes := &scrape.Handler{Collect: s.collect} // a compressor would take a megabyte outside the budget
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.SetWriteDeadline(time.Now().Add(scrapeTime))
		scrapes.ServeHTTP(w, r)
		_ = control.Flush()
		_ = control.SetWriteDeadline(time.Time{}) // for the next request of the connection
	})
}

// collect reads the counters and the daemon's state for each scrape.
func (s *server) collect(_ context.Context, set scrape.Set) error {
	ctx, cancel := context.WithTimeout(s.running, healthTime)
	defer cancel()
	out := series{set: set}
	s.collectStore(ctx, out)
	s.collectDaemon(ctx, out)
	out.counter("etcd_network_client_grpc_received_bytes_total", "Bytes of messages from clients.",
		s.counts.received.Load())
	out.counter("etcd_network_client_grpc_sent_bytes_total", "Bytes of messages to clients.", s.counts.sent.Load())
	for name, m := range s.methods {
		m.collect(name, out)
	}
	set.AddProcess()
	return nil
}

// collectStore sends the values that Status and Alarm report.
func (s *server) collectStore(ctx context.Context, out series) {
	call, err := s.askCopy(ctx)
	out.gauge("etcd_server_has_leader", "1 while the daemon has a copy and a quorum.",
		numberOf(err == nil && call.Status.Err == nil))
	out.counter("etcd_server_leader_changes_seen_total", "Changes of the member that Status calls the leader.",
		s.counts.leaderChanges.Load())
	out.counter("etcd_server_proposals_failed_total", "Writes of this port that did not commit in time.",
		s.counts.failedUpdates.Load())
	out.counter("evensong_etcd_unsent_writes_total", "Writes of this port that ended unsent under overload.",
		s.counts.unsentUpdates.Load())
	if err != nil {
		return
	}
	st := call.Status
	out.gauge("etcd_server_proposals_pending", "Writes of this daemon that wait for their commit.",
		int64(st.Pending))
	out.counter("etcd_server_proposals_applied_total", "Updates of the replicated data that are applied.",
		uint64(st.Index))
	out.gauge("etcd_mvcc_db_total_size_in_bytes", "Size of the keys, the leases and the history.", int64(st.Bytes))
	out.gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "The same size: the store has no holes.", int64(st.Bytes))
	out.gauge("etcd_server_quota_backend_bytes", "That size plus the room that DataLimit has left.", st.Limit)
	out.labels = scrape.Labels{"server_id": strconv.FormatUint(s.memberID, 16), "alarm_type": "NOSPACE"}
	out.gauge("etcd_debugging_server_alarms", "1 while the store is full.", numberOf(st.Full != ""))
}

// collectDaemon sends the values that the daemon's own metrics have under other names.
func (s *server) collectDaemon(ctx context.Context, out series) {
	st, err := s.Admin.Status(ctx)
	if err != nil { // etcd_server_has_leader reports a daemon that does not answer
		return
	}
	out.counter("etcd_server_proposals_committed_total", "Updates of the replicated data that have committed.",
		st.Data.Updates)
	out.counter("etcd_network_peer_received_bytes_total", "Bytes from all other daemons.", st.Packets.BytesReceived)
	out.counter("etcd_network_peer_sent_bytes_total", "Bytes to all other daemons.", st.Packets.BytesSent)
	if h := &st.Data.LogWriteTimes; h.Count > 0 {
		out.set.Histogram("etcd_disk_wal_fsync_duration_seconds", "Time to write and sync the write-ahead log.",
			nil, h.Count, h.Seconds, h.UpTo)
	}
}

// collect sends the series of one method. name is /SERVICE/METHOD.
func (m *method) collect(name string, out series) {
	service, short, _ := strings.Cut(name[1:], "/")
	out.labels = scrape.Labels{"grpc_type": m.kind(), "grpc_service": service, "grpc_method": short}
	out.counter("grpc_server_started_total", "Calls and streams that have begun.", m.counts.started.Load())
	var count uint64
	upTo := map[float64]uint64{}
	for i := range m.counts.buckets {
		count += m.counts.buckets[i].Load()
		if i < len(handlingBounds) {
			upTo[handlingBounds[i].Seconds()] = count
		}
	}
	if count > 0 {
		out.set.Histogram("grpc_server_handling_seconds", "Durations of calls, without Lock and Campaign.",
			out.labels, count, time.Duration(m.counts.took.Load()).Seconds(), upTo)
	}
	for i := range m.counts.handled {
		code := codes.Code(i)
		n := m.counts.handled[i].Load()
		if n > 0 || code == codes.OK {
			out.labels["grpc_code"] = code.String()
			out.counter("grpc_server_handled_total", "Calls and streams that have ended.", n)
		}
	}
}

// kind returns the label grpc_type.
func (m *method) kind() string {
	switch {
	case m.ClientStreams:
		return "bidi_stream"
	case m.ServerStreams:
		return "server_stream"
	}
	return "unary"
}

// series sends values to a scrape, all with the same labels.
type series struct {
	set    scrape.Set
	labels scrape.Labels
}

func (s series) gauge(name, help string, v int64) {
	s.set.Gauge(name, help, s.labels, float64(v))
}

func (s series) counter(name, help string, v uint64) {
	s.set.Counter(name, help, s.labels, float64(v))
}
