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
	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/path"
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
				if err := o.writeReports(&b, rs); err != nil {
					return err.Error()
				}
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

// cutOff returns the daemons that are missing because of an operator's partition, and the other missing ones.
func cutOff(s *api.Status) (cut, missing []api.Member) {
	for _, x := range s.Missing {
		if p := s.Partition; p != nil && p.Components[x.Name] != p.Component {
			cut = append(cut, x)
		} else {
			missing = append(missing, x)
		}
	}
	return cut, missing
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

// remark returns the warnings about a daemon in one line.
func remark(s *api.Status, now time.Time, list lister) string {
	return strings.Join(warnings(s, now, list), "; ")
}

// A lister says how to list daemons.
type lister int

const (
	listAll  lister = iota // for pipes
	listSome               // for a summary, which shortens long lists and merges many notes
)

func (l lister) join(names []string) string {
	if l == listSome {
		return evs.Some(names, " ")
	}
	return strings.Join(names, " ")
}

// overloadText says that a daemon is overloaded, or waits longer for overloaded ones. Otherwise it is empty.
func overloadText(h *api.HostState) string {
	switch {
	case h.Starved:
		return "too little CPU time; give the daemon more"
	case h.Slowdown > 1:
		return "daemons answer late, so timers are longer; if this lasts, they have too little CPU time"
	}
	return ""
}

// warnings returns the troubles of a daemon, each in a few words.
func warnings(s *api.Status, now time.Time, list lister) (parts []string) {
	if s.NotReady != "" {
		parts = append(parts, s.NotReady)
	}
	if text := overloadText(&s.Host); text != "" {
		parts = append(parts, text)
	}
	if len(s.Flapping) > 0 {
		parts = append(parts, "flapping "+list.join(s.Flapping))
	}
	if len(s.Lossy) > 0 {
		parts = append(parts, "lossy "+list.join(s.Lossy))
	}
	if len(s.Late) > 0 {
		parts = append(parts, "late "+list.join(s.Late))
	}
	if s.Host.NeededTimeout > 0 {
		parts = append(parts, "timers too short for the round trips")
	}
	if s.Data.Disk != "" {
		parts = append(parts, s.Data.Disk)
	}
	if text := dataRemark(&s.Data); text != "" {
		parts = append(parts, text)
	}
	if p := s.Partition; p != nil {
		parts = append(parts, fmt.Sprintf("partitioned, component %d for %v", p.Component, p.Remaining))
	}
	if _, missing := cutOff(s); len(missing) > 0 {
		parts = append(parts, "missing "+list.join(namesOf(missing)))
	}
	var each, merged notes
	for _, x := range slices.Concat(s.Members, s.Missing, s.Others) {
		for _, text := range memberNotes(&x) {
			each = append(each, note{[]string{x.Name}, ": " + text})
			merged.add(x.Name, ": "+text)
		}
	}
	if list == listSome && len(each) > mostNotes {
		each = merged
	}
	for _, n := range each {
		parts = append(parts, list.join(n.names)+n.text)
	}
	for _, d := range s.TooOld {
		parts = append(parts, d.Name+" is too old")
	}
	if older := api.OlderMembers(s.Features); len(older) > 0 {
		parts = append(parts, "older release on "+list.join(older))
	}
	if g := s.GroupAddress; g != nil && len(g.Missing) > 0 && g.Reason != path.ReachAsked.String() {
		parts = append(parts, g.Address+" does not reach "+list.join(g.Missing))
	}
	if s.Windows.Bottleneck != "" {
		parts = append(parts, "bottleneck: "+s.Windows.Bottleneck)
	}
	if s.Slow.Daemon != "" {
		parts = append(parts, "waiting for daemon "+s.Slow.Daemon)
	}
	if note := expiryNote(s.TLS, "clients", now); note != "" {
		parts = append(parts, "TLS certificate "+note)
	}
	if note := expiryNote(s.PeerTLS, "daemons", now); note != "" {
		parts = append(parts, "peer certificate "+note)
	}
	for _, r := range s.RefusedFiles {
		parts = append(parts, "the files for "+r.Setting+" are not in use")
	}
	for _, x := range s.Slow.Sessions {
		if x.Slow {
			parts = append(parts, "slow client "+x.Name)
			break
		}
	}
	return parts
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
func tlsText(s *api.Status, now time.Time) string {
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
	return text + certificateText(t, "clients", now)
}

// certificateText continues a text with the end of a certificate. others are the programs that verify it.
func certificateText(t *api.TLSState, others string, now time.Time) (text string) {
	if !t.Expires.IsZero() {
		text += fmt.Sprintf("; certificate for %s until %s UTC", t.Certificate, t.Expires.UTC().Format("2006-01-02 15:04"))
	}
	if t.ExpiringAuthority != "" {
		text += ", when an authority ends"
	}
	if note := expiryNote(t, others, now); note != "" {
		text += "; the certificate " + note
	}
	return text
}

// expiryNote warns of a certificate that has expired or will soon. Otherwise it is empty.
func expiryNote(t *api.TLSState, others string, now time.Time) string {
	w, isEnding := t.Ending(now)
	if !isEnding {
		return ""
	}
	whose, effect := "", others+" refuse it"
	if w.Authority != "" {
		whose, effect = "of the "+w.Authority+" ", others+" cannot connect"
	}
	if now.After(w.Expires) {
		return whose + "has expired, and " + effect + ": renew the certificate"
	}
	left := w.Expires.Sub(now)
	if days := int(left.Hours() / 24); days > 0 {
		return whose + "expires in " + amount.Of(days, "day") + ": renew the certificate"
	}
	return whose + "expires in " + api.Duration(left).String() + ": renew the certificate"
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
func writeStatus(w io.Writer, columns int, r *Report) error {
	t := newTable(w)
	row := rowsOf(t, columns)
	writeFolded(w, columns, fmt.Sprintf("daemon %s, version %s, up %v", r.Status.Name, r.Status.Version, r.Status.Uptime))
	writeMembership(row, r.Status)
	writeStreams(row, r.Status, r.when)
	writeTraffic(row, r.Status)
	writeClients(row, r.Status, r.when)
	writeRefusedFiles(row, r.Status)
	writeHost(row, r.Status)
	if d := r.Delta; d != nil {
		row("since last", "%s, %s, %s in %.2f s (%s messages/s)", amount.Of(d.Messages, "message"), amount.Of(d.Packets, "packet"), amount.Of(d.Rounds, "round"), d.Seconds, rate(d.Messages, d.Seconds))
	}
	return t.Flush()
}

// rowFunc prints a field. Without a key, it continues the previous field.
type rowFunc func(key, format string, a ...any)

func writeMembership(row rowFunc, s *api.Status) {
	if s.Ready {
		row("state", "ready; %s, groups %s", familiar(s.State, states), familiar(s.GroupState, groupStates))
	} else {
		row("state", "not ready: %s; %s, groups %s", s.NotReady, familiar(s.State, states), familiar(s.GroupState, groupStates))
	}
	row("ring", "%s in %s, representative %s, %s ring %s", amount.Of(s.Daemons, "daemon"), amount.Of(s.Segments, "segment"), s.Leader, s.Protocol, s.Ring)
	if text := primaryText(s.Primary, s.PrimaryReason); text != "" {
		row("primary", "%s", text)
	}
	row("members", "%s", names(s.Members))
	if text := dataText(&s.Data, false); text != "" {
		row("data", "%s", text)
	}
	writeDataDetails(row, &s.Data)
	if used := usedFeatures(s.Features); used != "" {
		row("features", "%s", used)
	}
	writeRoundTrips(row, s)
	writeMemberTroubles(row, s, listAll)
	for i, c := range s.Changes {
		if i == 3 {
			break
		}
		key := ""
		if i == 0 {
			key = "last changes"
		}
		row(key, "%s", changeText(&c))
	}
}

// writeMemberTroubles prints the daemons that are missing, or need an operator for another reason.
func writeMemberTroubles(row rowFunc, s *api.Status, list lister) {
	if text := overloadText(&s.Host); text != "" {
		row("overload", "%s", text)
	}
	if len(s.Flapping) > 0 {
		row("flapping", "%s. A daemon that stalls again and again stays out until it is steady. "+
			"Check whether its host swaps, or limits its CPU time", list.join(s.Flapping))
	}
	if len(s.Lossy) > 0 {
		row("lossy", "%s. A daemon that loses packets on most of its links stays out until they work. "+
			"Check the network of its host", list.join(s.Lossy))
	}
	writeDelayTroubles(row, s)
	if len(s.CutLinks) > 0 {
		row("cut", "%s", evs.CutText(s.CutLinks))
	}
	for _, f := range s.TooOldFindings() {
		row("too old", "%s; %s", f.Text, f.Next)
	}
	for _, f := range s.UnlistedFindings(advice.Operator) {
		row("unlisted", "%s; %s", f.Text, f.Next)
	}
	for i, line := range olderRelease(s.Features) {
		row([]string{"older release", ""}[min(i, 1)], "%s", line)
	}
	cut, missing := cutOff(s)
	if len(cut) > 0 {
		row("partitioned", "%s, by the partition below", list.join(namesOf(cut)))
	}
	if len(missing) > 0 {
		writeMissing(row, s, missing, list)
		if n := s.Packets.Ignored["sealed"] + s.Packets.Ignored["unsealed"] + s.Packets.Ignored["key"]; n > 0 {
			row("", "%s ignored: only one side has a ClusterKeyFile, or the keys differ; the log names the sender", amount.Of(n, "datagram"))
		}
	}
	writeStreamTroubles(row, s, list)
	for _, x := range s.Members {
		if x.Foreign {
			row("address", "%s is configured for this daemon, but is not an address of its machine; correct the file or --name. Behind NAT, set --bind", x.Address)
		}
	}
	for _, x := range s.Others {
		if x.KeptOut {
			row("excluded", "%s: no file lists this daemon; stop it, or add it to the files and reload", x.Name)
		}
	}
	for _, text := range differing(s.Members, s.Missing, s.Others) {
		if s.Embedded {
			text += "; " + api.EmbeddedAdvice
		}
		row("differs", "%s", text)
	}
}

// writeMissing prints the missing daemons. It does not advise to start those that probably run.
func writeMissing(row rowFunc, s *api.Status, missing []api.Member, list lister) {
	var excluding, late, flapping, heard, running, silent []string
	for _, m := range missing {
		switch {
		case s.IsTooOld(m.Name), s.IsRefusedBy(m.Name): // another line names it
		case m.ExcludesMe:
			excluding = append(excluding, m.Name)
		case slices.Contains(s.Late, m.Name):
			late = append(late, m.Name)
		case slices.Contains(s.Flapping, m.Name):
			flapping = append(flapping, m.Name)
		case m.Overloaded:
			heard = append(heard, m.Name)
		case m.Running:
			running = append(running, m.Name)
		default:
			silent = append(silent, m.Name)
		}
	}
	if len(excluding) > 0 {
		row("missing", "%s; their files do not list this daemon. If it was removed, stop it", list.join(excluding))
	}
	if len(late) > 0 {
		row("missing", "%s; late", list.join(late))
	}
	if len(flapping) > 0 {
		row("missing", "%s; flapping", list.join(flapping))
	}
	if len(heard) > 0 {
		row("missing", "%s; heard lately, but probably with too little CPU time", list.join(heard))
	}
	if len(running) > 0 {
		row("missing", "%s; running, but not connected. Test the network: evensong doctor", list.join(running))
	}
	switch {
	case len(silent) == 0:
	case slices.Contains(s.Flapping, s.Name), slices.Contains(s.Lossy, s.Name), slices.Contains(s.Late, s.Name):
		row("missing", "%s; they continue without this daemon", list.join(silent))
	case s.Host.Starved:
		row("missing", "%s; the overload can be the cause", list.join(silent))
	default:
		row("missing", "%s; start them if they are stopped, or read their logs", list.join(silent))
		row("", "this daemon cannot tell whether they are stopped or cut off. See: evensong help troubleshooting")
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
	writeBottleneck(row, s)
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

func writeClients(row rowFunc, s *api.Status, now time.Time) {
	row("clients", "sessions %d of %d, groups %d, accepted %d, refused %d, deliveries %d", s.Clients.Sessions, s.Host.MaxSessions, s.Clients.Groups,
		s.Clients.Accepted, s.Clients.RefusedSessions, s.Clients.Deliveries)
	if s.TLS != nil {
		row("TLS", "%s", tlsText(s, now))
	}
	row("closed", "%s", counts(closedText(s.Clients.Closed)))
	row("rules refused", "%s", counts(s.Clients.RefusedRequests))
	blocked := ""
	if s.Clients.Blocked {
		blocked = "; all clients wait for a slow client"
	}
	row("queues", "%s for clients, slow clients %d (%s so far), %s dropped, all clients waited for slow clients for %v%s", amount.Of(s.Clients.QueuedBytes, "byte"),
		s.Clients.SlowClients, amount.Of(s.Clients.SlowTimes, "time"), amount.Of(s.Clients.Dropped, "message"), s.Clients.BlockedTime, blocked)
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

// names lists daemons.
func names(ms []api.Member) string { return listAll.join(namesOf(ms)) }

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
