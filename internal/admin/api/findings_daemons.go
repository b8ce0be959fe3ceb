// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"evensong/internal/admin/ping"
	"evensong/internal/proto/detect"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/path"
	"evensong/internal/shared/termsafe"
)

const removeTimers = "remove all timers from the file, so that they follow the number of daemons and their load"

// judgeService reports a daemon that serves no clients, unless an operator drains it. It also reports the lack of the
// majority that PrimaryRule asks for.
func judgeService(s *Status) []Finding {
	hasFault := s.Host.Storage != "" || s.Host.Unserved
	switch {
	case s.WaitsForTooOld() && !hasFault: // another finding has the cause and the remedy
	case s.NotReady != "" && (s.Draining == nil || hasFault):
		return []Finding{KindNotReady.with("%s", s.NotReady)}
	case s.Primary == "no" && s.Draining == nil:
		return []Finding{KindNotPrimary.finding().next(s.PrimaryReason)}
	}
	return nil
}

// judgeMembers reports overload, the daemons that stay out, cut links, wrong addresses and older releases.
func judgeMembers(s *Status) []Finding {
	out := slices.Concat(KindFlapping.finding().about(s.Flapping...), KindLossy.finding().about(s.Lossy...))
	switch h := &s.Host; {
	case h.Starved && h.FixedTimers:
		out = append(out, KindStarved.finding().next(MoreCPU+". Also "+removeTimers))
	case h.Starved:
		out = append(out, KindStarved.finding())
	case h.Slowdown > 1 && len(s.Flapping) == 0:
		out = append(out, KindSlowdown.finding())
	}
	if len(s.CutLinks) > 0 && s.Host.NeededTimeout == 0 { // timers that are too short make healthy links seem cut
		next := "repair these links, or open their firewalls for the daemons' UDP ports"
		if !s.UsesUDP() {
			next = strings.Replace(next, "UDP", "TCP", 1)
		}
		out = append(out, KindCut.says("%s", evs.CutText(s.CutLinks)).next(next))
	}
	for _, m := range s.Members {
		if m.Foreign {
			out = append(out, KindForeign.says("the host does not have the address %s", m.Address))
		}
	}
	for _, m := range s.Others {
		out = append(out, KindExcluded.says("the file does not list daemon %s, which wants to join", m.Name))
	}
	var unused []string
	for _, f := range s.Features {
		if len(f.Lacking) > 0 {
			unused = append(unused, strings.TrimSuffix(f.Name+" ("+f.Text+")", " ()"))
		}
	}
	next := KindOlder.Next + ". Until then, the cluster does not use " + strings.Join(unused, ", ")
	return append(out, KindOlder.finding().next(next).about(OlderMembers(s.Features)...)...)
}

// IsCutOff reports whether an operator's partition separates another daemon from this one.
func (s *Status) IsCutOff(name string) bool {
	return s.Partition != nil && s.Partition.Components[name] != s.Partition.Component
}

// judgeMissing reports the missing daemons. It does not advise to start those that probably run.
func judgeMissing(s *Status) (out []Finding) {
	staysOut := slices.Concat(s.Flapping, s.Lossy, s.Late)
	for _, m := range s.Missing {
		f := KindMissing.finding()
		switch {
		case s.IsCutOff(m.Name):
			f = KindCutOff.finding()
		case s.IsTooOld(m.Name), s.IsRefusedBy(m.Name), slices.Contains(staysOut, m.Name):
			continue // another finding names it
		case m.ExcludesMe:
			f = KindMissing.says("its file does not list this daemon").next("if this daemon was removed, stop it")
		case m.Overloaded:
			f = KindMissing.says("heard lately, but probably with %s", KindStarved.Text).next(MoreCPU)
		case m.Running:
			f = KindMissing.says("running, but not connected").next(testNetwork)
		case slices.Contains(staysOut, s.Name):
			f.Next = "the others continue without this daemon"
		case s.Host.Starved:
			f.Next = "the overload can be the cause"
		}
		out = append(out, f.about(m.Name)...)
	}
	if n := s.Packets.Ignored; len(s.Missing) > 0 && n["sealed"]+n["unsealed"]+n["key"] > 0 {
		out = append(out, KindWrongKey.finding())
	}
	return out
}

// bottlenecks has the cause and the remedy for each value of Windows.Bottleneck.
var bottlenecks = map[string][2]string{
	"link":     {"a network link is full", "add bandwidth, or send less"},
	"cpu":      {"the daemons lack CPU time", MoreCPU},
	"setting":  {"the configured windows are full", "remove these settings"},
	"distance": {"the largest automatic window is full", "order the ring by zone, or send through more daemons"},
}

// judgeTraffic reports why messages wait or take a slower path.
func judgeTraffic(s *Status) (out []Finding) {
	w := &s.Windows
	if b, isKnown := bottlenecks[w.Bottleneck]; isKnown {
		if w.Bottleneck == "link" && w.Reason == "as configured" {
			b[1] = "remove the configured windows, which may flood it"
		} else if w.Bottleneck == "link" && s.Protocol == "regular" {
			b = [2]string{"packets wait for a network link", "use AcceleratedRing, which can fill the link"}
		}
		out = append(out, KindBottleneck.says("%s", b[0]).next(b[1]))
	}
	if g := s.GroupAddress; g != nil && len(g.Missing) > 0 && g.Reason != path.ReachAsked.String() {
		out = append(out, KindGroupAddress.says("%s does not reach %s", g.Address, evs.Some(g.Missing, " ")))
	}
	if len(w.PacketLimits) > 0 {
		out = append(out, KindPacketSize.says("packets above %d bytes do not reach %s",
			w.PacketBytes, evs.Some(w.PacketLimits, " ")))
	}
	if s.Slow.Daemon != "" {
		out = append(out, KindSlowDaemon.finding().about(s.Slow.Daemon)...)
	}
	var slow []string
	for _, x := range s.Slow.Sessions {
		if x.Slow {
			slow = append(slow, fmt.Sprintf("%s (session %d)", termsafe.Name(x.Name), x.ID))
		}
	}
	if s.Clients.Blocked {
		slow = append(slow, "and all clients wait for a slow client")
	}
	if slow != nil {
		out = append(out, KindSlowClient.with("%s", strings.TrimPrefix(strings.Join(slow, ", "), "and ")))
	}
	return out
}

// judgeSetup reports the settings of a daemon or its host that need a change, although the cluster may work.
func judgeSetup(s *Status) (out []Finding) {
	find := func(next, format string, args ...any) { out = append(out, KindSetup.says(format, args...).next(next)) }
	h, d := &s.Host, &s.Data
	for _, m := range slices.Concat(s.Members, s.Missing) {
		if _, err := netip.ParseAddrPort(m.Address); err != nil && m.Address != "" {
			find("correct the name in DNS, or write an address in the file",
				"the host name in %s has no address", m.Address)
		}
	}
	for _, m := range s.Strangers {
		find("check the peers of both, and give each cluster its own name or key. To move the daemon here, export its "+
			"data, empty its state directory, and start it with this cluster's voters or with Join",
			"ignores daemon %s at %s, which belongs to another cluster", m.Name, m.Address)
	}
	for _, p := range h.AddressProblems {
		find(p.Next, "%s", p.Text)
	}
	n := len(s.Members) + len(s.Missing)
	if need := Duration(detect.TokenTimeoutFor(n)); h.FixedTimers && h.TokenTimeout < need {
		find(removeTimers, "the file sets timers, and a token timeout of %v is too short: %d daemons need %v",
			h.TokenTimeout, n, need)
	}
	receive, send := h.Buffers()
	for _, b := range []Buffer{receive, send} {
		if b.IsSmall() {
			find(b.Remedy(), "the %s buffer has %d KiB instead of %d, so bursts of packets get lost",
				b.Name, b.Size>>10, b.Wanted>>10)
		}
	}
	if s.Transport == ping.TCPAndUDP {
		find("when all daemons have this value, set Transport to tcp or udp, and restart one after the other",
			"Transport = both is only for a switch, because UDP hides closed TCP ports and bypasses mutual TLS")
	}
	for _, door := range h.EtcdDoors {
		passesRoles := d.AuthEnabled && door.PassesRoles
		hasOnlyGuard := d.Guarded && !d.AuthEnabled
		if passesRoles || hasOnlyGuard {
			find(door.Next, "%s", door.Text)
		}
	}
	if d.Commits && len(d.AmbiguousUsers) > 0 { // while updates wait, the users can be stale
		var names []string
		for _, name := range d.AmbiguousUsers {
			names = append(names, termsafe.Name(name))
		}
		find("rename or remove them in the password file, and run on that host: "+reload,
			"both the password file and etcd have these users: %s. At the port for clients, the file's password gives "+
				"the rights of etcd's user", strings.Join(names, ", "))
	}
	return out
}
