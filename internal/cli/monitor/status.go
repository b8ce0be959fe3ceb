// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
	"evensong/internal/cli"
	"evensong/internal/proto/evs"
	"evensong/internal/shared/amount"
)

// Status prints the status of daemons: once, or repeatedly every interval until ctx ends.
func Status(ctx context.Context, r Reach, o Output, interval time.Duration, w io.Writer) error {
	r.missing, o.rates = r.All, interval > 0
	watcher := NewWatcher(r)
	watcher.summary = o.Summary && !o.Long && !o.JSON && o.Check == nil
	if interval > 0 && o.Screen != nil && !o.JSON {
		return o.Screen.show(ctx, interval, func() (func(int) string, error) {
			rs, err := watcher.look(ctx)
			return func(columns int) string {
				o.Columns = columns
				var b strings.Builder
				o.writeReports(&b, rs)
				return b.String()
			}, err
		})
	}
	o.Screen = nil
	for {
		rs, err := watcher.look(ctx)
		if err == nil && o.Recheck > 0 && o.verdict(rs) != nil && cli.Pause(ctx, o.Recheck) == nil {
			rs, err = NewWatcher(r).look(ctx) // a new watcher, because a single status has no rates
		}
		if err != nil {
			return err
		}
		if ctx.Err() != nil && interval > 0 {
			return nil
		}
		if interval <= 0 && !o.JSON && len(rs) == 1 && rs[0].err != nil {
			return failed(rs) // the error is complete
		}
		if err := o.reports(w, rs, interval > 0); err != nil {
			return err
		}
		if interval <= 0 {
			return o.verdict(rs)
		}
		if cli.Pause(ctx, interval) != nil {
			return nil
		}
	}
}

// verdict returns the error of a single status.
func (o Output) verdict(rs []*Report) error {
	if err := failed(rs); err != nil || o.Check == nil {
		return err
	}
	return o.Check(rs)
}

// cutOff returns the daemons that are missing because of an operator's partition.
func cutOff(s *api.Status) []api.Member {
	return slices.DeleteFunc(slices.Clone(s.Missing), func(m api.Member) bool { return !s.IsCutOff(m.Name) })
}

func rate(n uint64, seconds float64) string {
	if seconds <= 0 {
		return "-"
	}
	return fmt.Sprintf("%.0f", float64(n)/seconds)
}

// states and groupStates have the names that Spread's monitor gives to states. The Evensong protocol has no stages in a
// segment, so 2 SEG and 3 REPRESENTED do not occur.
var (
	states      = map[string]string{"operational": "1 OP", "gather": "4 GATHER", "commit": "5 FORM", "recover": "6 EVS"}
	groupStates = map[string]string{"stable": "1 normal", "transitional": "2 transitional", "exchange": "3 gathering", "aborted": "4 gathering, new transition", "learning": "3 gathering"}
)

// familiar adds the name in Spread's monitor to a state.
func familiar(state string, by map[string]string) string {
	if known := by[state]; known != "" {
		return state + " (" + known + ")"
	}
	return state
}

// A lister says how to list daemons.
type lister int

const (
	listAll  lister = iota // for pipes
	listSome               // for a summary, which shortens long lists
)

func (l lister) join(names []string) string {
	if l == listSome {
		return evs.Some(names, " ")
	}
	return strings.Join(names, " ")
}

// primaryText says whether the configuration is primary, and why; empty without a rule.
func primaryText(primary, reason string) string {
	switch {
	case primary != "yes" && primary != "no":
		return ""
	case reason == "":
		return primary
	}
	return primary + ": " + reason
}

// tlsText describes TLS for clients, with the end of the certificate.
func tlsText(s *api.Status) string {
	t := s.TLS
	text := "enabled for TCP clients"
	if t.Required {
		text = "required for TCP clients"
	}
	switch t.ClientCertificates {
	case "none":
		text += ", without client certificates"
	default:
		text += ", client certificates " + t.ClientCertificates
	}
	text += fmt.Sprintf("; connections %d, handshakes %d, failed %d", s.Clients.TLSConnections, s.Clients.TLSHandshakes, s.Clients.TLSFailures)
	return text + certificateText(t)
}

// certificateText continues a text with the end of a certificate.
func certificateText(t *api.TLSState) (text string) {
	if !t.Expires.IsZero() {
		text += fmt.Sprintf("; certificate for %s until %s UTC", t.Certificate, t.Expires.UTC().Format("2006-01-02 15:04"))
	}
	if t.ExpiringAuthority != "" {
		text += ", when an authority ends"
	}
	return text
}

// groupText says whether the daemons use the group address, and why not.
func groupText(g *api.GroupAddress) string {
	if len(g.Missing) > 0 {
		return g.Reason + " (missing " + strings.Join(g.Missing, " ") + ")"
	}
	return g.Reason
}

// keyColumns is the width of the names of fields, with the space around them.
const keyColumns = 17

// rowsOf returns a function that prints fields to t, in lines of at most so many columns.
func rowsOf(t table, columns int) rowFunc {
	return func(key, format string, a ...any) {
		for _, line := range fold(fmt.Sprintf(format, a...), columns-keyColumns) {
			fmt.Fprintf(t, "  %-*s\t%s\n", keyColumns-4, key, line)
			key = ""
		}
	}
}

// writeStatus prints every field of a status, in lines of at most so many columns.
func writeStatus(w *strings.Builder, columns int, r *Report) {
	t := newTable(w)
	row := rowsOf(t, columns)
	writeFolded(w, columns, fmt.Sprintf("daemon %s, version %s, up %v", r.Status.Name, r.Status.Version, r.Status.Uptime))
	writeMembership(row, r.Status, api.Problems(r.when, r.Status))
	writeStreams(row, r.Status)
	writeTraffic(row, r.Status)
	writeClients(row, r.Status)
	writeHost(row, r.Status)
	if d := r.Delta; d != nil {
		row("since last", "%s, %s, %s in %.2f s (%s messages/s)", amount.Of(d.Messages, "message"), amount.Of(d.Packets, "packet"), amount.Of(d.Rounds, "round"), d.Seconds, rate(d.Messages, d.Seconds))
	}
	_ = t.Flush() // to memory
}

// rowFunc prints a field. Without a key, it continues the previous field.
type rowFunc func(key, format string, a ...any)

func writeMembership(row rowFunc, s *api.Status, found []api.Finding) {
	row("state", "%s; %s, groups %s", stateText(s, found),
		familiar(s.State, states), familiar(s.GroupState, groupStates))
	row("ring", "%s in %s, representative %s, %s ring %s", amount.Of(s.Daemons, "daemon"), amount.Of(s.Segments, "segment"), s.Leader, s.Protocol, s.Ring)
	if text := primaryText(s.Primary, s.PrimaryReason); text != "" {
		row("primary", "%s", text)
	}
	row("members", "%s", listAll.join(namesOf(s.Members)))
	writeData(row, &s.Data, found, false)
	writeDataDetails(row, &s.Data)
	if used := usedFeatures(s.Features); used != "" {
		row("features", "%s", used)
	}
	writeRoundTrips(row, s)
	writeFindings(row, s, found, listAll)
	key := "last changes"
	for _, c := range s.Changes[:min(len(s.Changes), 3)] {
		row(key, "%s", changeText(&c))
		key = ""
	}
}

func writeTraffic(row rowFunc, s *api.Status) {
	if len(s.FastExclusion) > 0 {
		row("roll call", "may exclude %s; exclusions %d", strings.Join(s.FastExclusion, " "), s.Order.FastExclusions)
	}
	row("token", "rotations %d, token retransmissions %d, membership changes %d", s.Order.Rounds, s.Order.TokenRepeats, s.Order.MembershipChanges)
	row("packets", "sent %d, received %d, retransmitted %d (to one %d, segment %d, all %d)", s.Packets.Sent, s.Packets.Received,
		s.Packets.Retransmitted, s.Packets.RetransmittedToOne, s.Packets.RetransmittedToSegment, s.Packets.RetransmittedToAll)
	writeDatagrams(row, s)
	if k := s.Host.ClusterKeys; len(k) > 0 {
		row("encryption", "with the key %s%s", k[0], others(k[1:]))
	}
	if g := s.GroupAddress; g != nil {
		row("group address", "%s %s; %s", g.Address, groupText(g), amount.Of(s.Packets.DatagramsToGroup, "datagram"))
	}
	row("ignored", "%s", counts(s.Packets.Ignored))
	row("order", "my aru %d, aru %d, highest %d, stable %d", s.Order.MyARU, s.Order.ARU, s.Order.Highest, s.Order.Stable)
	row("delivered", "messages %d, packets %d; recovered packets %d, withheld messages %d", s.Order.DeliveredMessages, s.Order.DeliveredPackets, s.Order.Recovered, s.Order.Withheld)
	row("windows", "%s of all daemons in a round, %d of one daemon, %d of them after the token (%s)", amount.Of(s.Windows.Global, "packet"), s.Windows.Personal, s.Windows.Accelerated, s.Windows.Reason)
	if !s.UsesUDP() {
		return
	}
	why := s.Windows.PacketReason
	if len(s.Windows.PacketLimits) > 0 {
		why += ": " + strings.Join(s.Windows.PacketLimits, " ")
	}
	row("packet size", "at most %s (%s)", amount.Of(s.Windows.PacketBytes, "byte"), why)
}

// writeDatagrams prints the counts of datagrams, and the state of the UDP sockets if there are any.
func writeDatagrams(row rowFunc, s *api.Status) {
	if p := &s.Packets; !s.UsesUDP() {
		row("datagrams", "sent %d (%s), received %d (%s), dropped because a queue was full %d",
			p.DatagramsSent, amount.Of(p.BytesSent, "byte"), p.DatagramsReceived, amount.Of(p.BytesReceived, "byte"),
			s.Host.SendsDropped)
		return
	}
	row("datagrams", "sent %d (%s), received %d (%s), send errors %d, dropped because the send buffer was full %d", s.Packets.DatagramsSent, amount.Of(s.Packets.BytesSent, "byte"),
		s.Packets.DatagramsReceived, amount.Of(s.Packets.BytesReceived, "byte"), s.Host.SendErrors, s.Host.SendsDropped)
	row("", "mode %s: %s to send, %d to receive; batches: %s sent, %s received, %d refused", s.Host.DatagramPath, amount.Of(s.Packets.SendCalls, "call"), s.Packets.ReceiveCalls,
		runs(s.Packets.RunsSent, s.Packets.InRunsSent), runs(s.Packets.RunsReceived, s.Packets.InRunsReceived), s.Packets.RunsRefused)
	receive, send := s.Host.Buffers()
	if receive.Size > 0 {
		row("buffer", "%d KiB, %s lost because it was full%s", receive.Size>>10,
			amount.Of(s.Host.ReceiveDrops, "datagram"), bufferHint(receive))
	}
	if send.Size > 0 {
		row("send buffer", "%d KiB%s", send.Size>>10, bufferHint(send))
	}
}

func writeClients(row rowFunc, s *api.Status) {
	row("clients", "sessions %d of %d, groups %d, accepted %d, refused %d, deliveries %d", s.Clients.Sessions, s.Host.MaxSessions, s.Clients.Groups,
		s.Clients.Accepted, s.Clients.RefusedSessions, s.Clients.Deliveries)
	if s.TLS != nil {
		row("TLS", "%s", tlsText(s))
	}
	row("closed", "%s", counts(closedText(s.Clients.Closed)))
	row("rules refused", "%s", counts(s.Clients.RefusedRequests))
	row("queues", "%s for clients, slow clients %d (%s so far), %s dropped, all clients waited for slow clients for %v",
		amount.Of(s.Clients.QueuedBytes, "byte"), s.Clients.SlowClients, amount.Of(s.Clients.SlowTimes, "time"),
		amount.Of(s.Clients.Dropped, "message"), s.Clients.BlockedTime)
	row("calls", "%d to read from clients, %d to write to clients; event loop wake-ups %d", s.Clients.ReadCalls, s.Clients.WriteCalls, s.Host.Wakeups)
	row("waiting", "%s of %s for the token; clients that do not read: %d", amount.Of(s.Clients.WaitingBytes, "byte"), amount.Of(s.Clients.WaitingClients, "client"), s.Clients.BlockedClients)
	writeSlow(row, s.Slow)
}

func writeSlow(row rowFunc, slow api.Slow) {
	if slow.Daemon != "" {
		row("slow", "daemon %s: the ring has waited for its acknowledgment for %s", slow.Daemon, amount.Of(slow.Rounds, "round"))
	}
	for _, x := range slow.Sessions {
		row("slow", "client %s (session %d, protocol %s): %s queued, nothing read for %v", x.Name, x.ID, cmp.Or(protocolText(x.Dialect), "unknown"), amount.Of(x.QueuedBytes, "byte"), x.Stalled)
	}
}

func writeHost(row rowFunc, s *api.Status) {
	row("host", "stalls %d (longest %v), log lines lost %d, store errors %d, process %d, CPU %v, goroutines %d, heap %d MiB", s.Host.Stalls, s.Host.LongestStall,
		s.Host.LogLines, s.Host.StoreErrors, s.Host.PID, s.Host.CPU, s.Host.Goroutines, s.Host.HeapBytes>>20)
	if h := &s.Host; h.FixedTimers {
		row("timers", "token timeout %v; the file sets timers, so they do not stretch", h.TokenTimeout)
	} else if h.TokenTimeout > 0 {
		row("timers", "token timeout %v%s", h.TokenTimeout, timersOrigin(h))
	}
	if n := s.Host.MemoryLimit; n > 0 {
		row("memory", "at most %d MiB (%s)", n>>20, s.Host.MemoryLimitBy)
	}
	writeOperations(row, s)
	row("control", "dangerous commands %s, log level %s, clients at %s, daemons at %s", permitted(s.DangerousMonitor), cmp.Or(s.LogLevel, "fixed"),
		strings.Join(s.Host.Listen, " "), s.Host.Datagrams)
	if url := s.Host.EtcdURL; url != "" {
		row("etcd", "clients at %s%s", url, etcdCounts(s))
	}
	switch {
	case s.Data.AuthEnabled:
		row("etcd access", "authentication is enabled, so clients need a role")
	case s.Data.Guarded:
		row("etcd access", "a port demands credentials, so all daemons guard the keys; authentication is not enabled")
	}
}

// writeOperations prints the commands of operators that are under way.
func writeOperations(row rowFunc, s *api.Status) {
	if p := s.Partition; p != nil {
		row("partition", "component %d of %s; ends in %v unless it is renewed", p.Component, admin.ComponentsText(p.Components), p.Remaining)
	}
	if d := s.Draining; d != nil {
		row("draining", "%s left, for %v at most", amount.Of(d.Sessions, "session"), d.Remaining)
	}
}

func namesOf(ms []api.Member) (out []string) {
	for _, m := range ms {
		out = append(out, m.Name)
	}
	return out
}

func permitted(yes bool) string {
	if yes {
		return "permitted"
	}
	return "refused"
}

// changeText is one configuration change in words.
func changeText(c *api.Change) string {
	text := fmt.Sprintf("%v ago: ring %s of %s", c.Age, c.Ring, strings.Join(c.Members, " "))
	if len(c.Joined) > 0 {
		came, stayed := history.Sides(c.Members, c.Joined)
		text += "; " + strings.Join(came, " ") + " joined " + strings.Join(stayed, " ")
	}
	if len(c.Gone) > 0 {
		text += "; left: " + strings.Join(c.Gone, " ")
	}
	return text + "; reason: " + c.Reason
}

// others names the keys that only decrypt.
func others(keys []string) string {
	if len(keys) == 0 {
		return ""
	}
	return "; also decrypts with " + strings.Join(keys, " and ")
}

// counts lists the counters above zero by reason.
func counts(m map[string]uint64) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		if m[k] > 0 {
			parts = append(parts, fmt.Sprintf("%s %d", k, m[k]))
		}
	}
	if len(parts) == 0 {
		return "none"
	}
	return strings.Join(parts, ", ")
}

// closedText counts closed sessions by reason, in the words of users. The protocol calls the regular end of a client a
// kill.
func closedText(by map[string]uint64) map[string]uint64 {
	out := maps.Clone(by)
	if n := out["kill"]; n > 0 {
		delete(out, "kill")
		out["quit"] = n
	}
	return out
}

// runs returns the number of datagram batches, and their mean length.
func runs(n, datagrams uint64) string {
	if n == 0 {
		return "none"
	}
	return fmt.Sprintf("%d of %.1f datagrams", n, float64(datagrams)/float64(n))
}

// etcdCounts continues the line about etcd's port.
func etcdCounts(s *api.Status) string {
	e := s.Clients.Etcd
	if e == nil {
		return ""
	}
	return fmt.Sprintf("; connected %d, streams %d, watchers %d, accepted %d, requests refused %d, failed logins %d",
		e.Connected, e.Streams, s.Data.Watchers, e.Accepted, e.Refused, e.FailedLogins)
}
