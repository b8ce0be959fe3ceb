// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// segment reads Spread_Segment address { daemons }. The caller has read the keyword.
func (r *reader) segment(keyword token) {
	index := len(r.cfg.Segments)
	if index == OriginalSegments {
		r.report(Warning, keyword.place, "", "the file has more than %d segments, so the Spread toolkit refuses it",
			OriginalSegments)
	}
	addrs, port := r.segmentAddrs(keyword)
	before := r.errors
	seg := Segment{Addr: netip.AddrPortFrom(netip.Addr{}, port), Kind: Unicast}
	hint := "write { daemons } after the address"
	if r.skip("{") {
		hint = "write the daemons of the segment between the braces, or remove the segment"
		for r.inBlock() {
			r.daemon(index, port, &seg)
		}
	}
	switch n := len(seg.Daemons); {
	case n == 0:
		if before == r.errors { // otherwise its daemons were there, but wrong
			r.errorf(keyword.place, hint, "the segment has no daemons")
		}
		return
	case n > MaxDaemons:
		r.errorf(keyword.place, "", "the segment has %d daemons; at most %d are allowed", n, MaxDaemons)
	}
	r.cfg.Segments = append(r.cfg.Segments, seg)
	r.cfg.where.segments = append(r.cfg.where.segments, keyword.place) // until finishSegments chooses an address
	r.segments = append(r.segments, addrs)
}

// segmentAddr is one of the addresses of a segment. Without an address it is the word unicast.
type segmentAddr struct {
	netip.Addr
	place
}

// segmentAddrs reads the addresses of a segment and its port. finishSegments chooses one of them.
func (r *reader) segmentAddrs(keyword token) (addrs []segmentAddr, port uint16) {
	const hint = "write a multicast or broadcast address, or the word unicast"
	words := 0
	for t := r.peek(0); t.isText() && !r.atDirective() && (words == 0 || !r.atLineStart()); t = r.peek(0) {
		r.next()
		words++
		if port := r.peek(0); port.line == t.line && r.peek(1).value == "{" && isPort(port.value) {
			r.next()
			t.value += ":" + strings.TrimPrefix(port.value, ":")
			r.errorf(port.place, "write "+t.value, "the port of a segment must follow its address after a colon")
		}
		e, err := parseEndpoint(t.text())
		switch {
		case err != nil:
			r.errorf(t.place, hint+", and :port if it is not 4803", "segment address: %v", err)
			continue
		case e.host != "" && e.host != "unicast":
			r.errorf(t.place, hint, "the segment address %s is a host name", shown(e.host))
			continue
		case e.port != 0 && port != 0 && e.port != port:
			r.report(Warning, t.place, "give all addresses of the segment the same port",
				"Evensong ignores port %d; the port of the segment is %d", e.port, port)
		case e.port != 0:
			port = e.port
		}
		r.zeros(e, t)
		addrs = append(addrs, segmentAddr{e.addr, t.place})
	}
	if words == 0 {
		r.errorf(keyword.place,
			"write Spread_Segment 10.0.0.255:4803 { ... }, or unicast:4803 for a network without multicast",
			"the segment has no address")
	}
	return addrs, cmp.Or(port, DefaultPort)
}

// isPort reports whether a word is :4803 or 4803.
func isPort(word string) bool {
	return strings.Trim(strings.TrimPrefix(word, ":"), "0123456789") == "" && word != ""
}

// finishSegments chooses the address of each segment. Of several, it takes the first of the kind that the daemons have.
func (r *reader) finishSegments() {
	for i := range r.cfg.Segments {
		seg, addrs := &r.cfg.Segments[i], r.segments[i]
		if len(addrs) == 0 {
			continue // its addresses were wrong
		}
		chosen := addrs[0]
		if len(addrs) > 1 {
			v6 := r.cfg.Is6(i)
			if k := slices.IndexFunc(addrs, func(a segmentAddr) bool { return a.IsValid() && a.Is6() == v6 }); k >= 0 {
				chosen = addrs[k]
			}
		}
		seg.Addr = netip.AddrPortFrom(chosen.Addr, seg.Addr.Port())
		seg.Kind = segmentKind(r.cfg.Daemons, *seg)
		r.cfg.where.segments[i] = chosen.place
		switch a := chosen.Addr; {
		case seg.Kind != Broadcast:
		case a.IsLoopback() && a != loopbackBroadcast:
			r.report(Notice, chosen.place, "write unicast, or 127.255.255.255 for broadcast",
				"%s is not a broadcast address on loopback, so daemons send to each other separately", a)
		case !broadcastShape(a):
			r.report(Notice, chosen.place, "check the address, or write unicast to send to each daemon separately",
				"%s does not look like a broadcast address, but the daemons use it as one", a)
		}
	}
}

// segmentKind decides how a packet reaches the daemons of a segment. An address that would reach less than two of them
// has no use.
func segmentKind(daemons []Daemon, seg Segment) SegmentKind {
	seg.Kind = groupKind(daemons, seg)
	var reached []netip.Addr
	for _, i := range seg.Daemons {
		if a := daemons[i].Addr.Addr(); seg.Reaches(a) && (!a.IsValid() || !slices.Contains(reached, a)) {
			reached = append(reached, a)
		}
	}
	if len(reached) < 2 {
		return Unicast
	}
	return seg.Kind
}

// groupKind returns the meaning of a segment's address. A lone daemon needs none. An address that is no multicast
// address is the broadcast address of its subnet, unless a daemon has it.
func groupKind(daemons []Daemon, seg Segment) SegmentKind {
	a := seg.Addr.Addr()
	switch {
	case len(seg.Daemons) == 1, !a.IsValid(), a.IsUnspecified():
		return Unicast
	case a.IsMulticast():
		return Multicast
	case a.Is6():
		return Unicast // there is no broadcast
	}
	for _, i := range seg.Daemons {
		if daemons[i].Addr.Addr() == a {
			return Unicast
		}
	}
	return Broadcast
}

// Reaches reports whether a packet to the multicast or broadcast address of the segment can reach a daemon at a. A
// daemon without a known address counts as reached.
func (s *Segment) Reaches(a netip.Addr) bool {
	group := s.Addr.Addr()
	return !a.IsValid() || a.Is4() == group.Is4() && (s.Kind == Multicast || a.IsLoopback() == group.IsLoopback())
}

// daemon reads one daemon of a segment. It keeps a daemon with mistakes, so that no other message calls it missing.
func (r *reader) daemon(segment int, port uint16, seg *Segment) {
	first := r.next()
	name, pos := first.text(), first.place
	var where token
	switch {
	case name == ";" && first.kind == tokenMark:
		return
	case first.value == "{":
		r.errorf(pos, "write NAME ADDRESS { ... }", "there is no daemon before these interfaces")
		r.block(false)
		return
	case first.kind == tokenMark:
		r.errorf(pos, "write NAME ADDRESS, one daemon per line", "unexpected %s", shown(name))
		return
	case first.kind == tokenAddress:
		name, where = r.nameOfAddress(name), first
	default:
		where = r.addressAfter(first)
	}
	d := Daemon{Segment: segment, Addr: netip.AddrPortFrom(netip.Addr{}, port)}
	d.setName(name)
	if err := checkDaemonName(name); err != nil {
		r.errorf(pos, "choose a different name", "%v", err)
	}
	if old := r.cfg.Index(d.Name); old >= 0 && name != "" {
		at := r.cfg.where.daemons[old]
		r.errorf(pos, "give each daemon its own name",
			"daemon %s is already defined at %s:%d:%d", shown(name), r.file, at.line, at.col)
	}
	r.daemonAddress(&d, name, where, pos, port)
	if open := r.peek(0); r.skip("{") {
		if items, ok := r.block(false); ok {
			r.interfaces(&d, open, items, port)
		}
	}
	next := r.peek(0)
	if where.kind == tokenAddress && where != first && next.kind == tokenAddress && next.line == pos.line {
		r.report(Warning, next.place, "write each daemon on its own line, and further addresses of a daemon in braces",
			"Evensong reads %s as a second daemon, not as a second address of %s", next.value, shown(name))
	}
	if len(r.cfg.Daemons) == MaxDaemons {
		r.errorf(pos, "", "more than %d daemons", MaxDaemons)
	}
	if len(r.cfg.Daemons) > MaxDaemons {
		return
	}
	seg.Daemons = append(seg.Daemons, len(r.cfg.Daemons))
	r.cfg.Daemons = append(r.cfg.Daemons, d)
	r.cfg.where.daemons = append(r.cfg.where.daemons, pos)
}

// nameOfAddress is the name of a daemon without one: the address as written, without its port and without the
// characters that exceed the length of a name.
func (r *reader) nameOfAddress(name string) string {
	if host, rest, ok := strings.Cut(strings.TrimPrefix(name, "["), "]"); ok && (rest == "" || rest[0] == ':') {
		name = host
	} else if host, _, ok := strings.Cut(name, ":"); ok && strings.Count(name, ":") == 1 {
		name = host
	}
	if cut := name[:min(len(name), MaxNameLength)]; r.cfg.Index(cut) < 0 {
		return cut
	}
	return name // ShortName distinguishes the two
}

// addressAfter reads the address or host after the name of a daemon, if there is one. A second word on the line is the
// host if only that word has a dot; otherwise it is another daemon, as in Spread.
func (r *reader) addressAfter(name token) (where token) {
	first, next, after := name.text(), r.peek(0), r.peek(1)
	second := next.text()
	switch {
	case r.skip("="):
		if !r.peek(0).isText() {
			r.errorf(next.place, "write NAME = HOST", "daemon %s has no host after =", shown(first))
			r.skipLine()
			return where
		}
		return r.next()
	case next.kind == tokenAddress:
		if next.line > name.line {
			r.report(Warning, next.place, "write name and address on one line, or write ; between two daemons",
				"Evensong reads %s as the address of %s on line %d", second, shown(first), name.line)
		}
		return r.next()
	case !next.isText() || next.line > name.line || strings.Contains(first, "."):
	case after.value == "=" || after.kind == tokenAddress: // these belong to another daemon
	case strings.Contains(second, "."):
		return r.next()
	default:
		hint := "write each daemon on its own line; if %s is the host of %s, write %[2]s = %[1]s"
		r.report(Warning, next.place, fmt.Sprintf(hint, second, first),
			"Evensong reads %s as a second daemon, not as the host of %s", shown(second), shown(first))
	}
	return where
}

func (r *reader) daemonAddress(d *Daemon, name string, where token, pos place, port uint16) {
	if where.kind == tokenEnd {
		// The name is the host, too.
		if err := checkHostName(name); err == nil {
			d.Host = name
		} else if checkDaemonName(name) == nil {
			r.errorf(pos, "write NAME ADDRESS", "daemon %s has no address, and its name is not a host name: %v",
				shown(name), err)
		}
		return
	}
	e, err := parseEndpoint(where.text())
	switch {
	case err != nil:
		r.errorf(where.place, "write an address such as 10.0.0.1 or [fd00::1], or a host name",
			"address of daemon %s: %v", shown(name), err)
		return
	case e.addr.IsMulticast(), e.addr.Is4() && e.addr == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		r.errorf(where.place, "write the address of the host; a multicast address belongs to the segment",
			"daemon %s cannot have the multicast or broadcast address %s", shown(name), e.addr)
		return
	case e.addr.IsValid() && e.addr.IsUnspecified():
		r.errorf(where.place, "write the address that other daemons use to reach the daemon",
			"daemon %s cannot have the address %s", shown(name), e.addr)
		return
	}
	r.zeros(e, where)
	if e.port != 0 && e.port != port {
		r.report(Warning, where.place, "remove the port, or put the daemon into its own segment with that port",
			"Evensong ignores port %d of daemon %s; all daemons of a segment use its port %d", e.port, shown(name), port)
	}
	d.Host, d.Addr = e.host, netip.AddrPortFrom(e.addr, port)
}

// interfaces reads { C D address M address address }.
func (r *reader) interfaces(d *Daemon, open token, items []token, port uint16) {
	var letters []token
	for _, t := range items {
		word := t.text()
		if t.kind == tokenWord && strings.Trim(word, "CDM") == "" {
			letters = append(letters, t)
			continue
		}
		if t.kind == tokenWord && len(word) == 1 {
			hint := "the letters are C for clients, D for daemons, M for the monitor"
			if strings.Contains("cdm", word) {
				hint = "did you mean " + strings.ToUpper(word) + "? Case matters"
			}
			r.errorf(t.place, hint, "unknown interface letter %s", word)
			t.value = "CDM" // for all we know; it must not be reported again as an address without purpose
			letters = append(letters, t)
			continue
		}
		in := Interface{}
		if e, err := parseEndpoint(word); err != nil {
			r.errorf(t.place, "write { C D 10.0.0.1 M 10.1.0.1 }", "interface of daemon %s: %v", shown(d.Name), err)
		} else if e.addr.IsMulticast() {
			r.errorf(t.place, "write a local address of the host", "an interface cannot have the multicast address %s",
				e.addr)
		} else {
			in.Addr, in.Host = e.addr, e.host
			r.zeros(e, t)
			if e.port != 0 && e.port != port {
				r.report(Warning, t.place, "remove the port",
					"Evensong ignores port %d of the interface; the port of the segment is %d", e.port, port)
			}
		}
		for _, l := range letters {
			in.Client = in.Client || strings.Contains(l.value, "C")
			in.DaemonTraffic = in.DaemonTraffic || strings.Contains(l.value, "D")
			in.Monitor = in.Monitor || strings.Contains(l.value, "M")
		}
		if len(letters) == 0 {
			in.Client, in.DaemonTraffic, in.Monitor = true, true, true
		}
		letters = nil
		d.Interfaces = append(d.Interfaces, in)
	}
	switch {
	case len(letters) > 0:
		r.errorf(letters[0].place, "write the address after its letters: { C 10.0.0.1 }",
			"the address after the interface letters is missing")
	case len(d.Interfaces) == 0:
		r.errorf(open.place, "write { C D 10.0.0.1 }, or remove the braces to use all addresses",
			"the braces after daemon %s contain no interfaces", shown(d.Name))
	case len(d.Interfaces) > MaxInterfaces:
		r.errorf(open.place, "", "daemon %s has %d interfaces; at most %d are allowed", shown(d.Name),
			len(d.Interfaces), MaxInterfaces)
	}
}

// zeros remembers an address with zeros in front of its numbers, for one notice about all of them.
func (r *reader) zeros(e endpoint, t token) {
	if !e.zeros {
		return
	}
	if r.padded++; r.padded == 1 {
		r.firstPadded = Problem{File: r.file, Line: t.line, Col: t.col, Severity: Notice,
			Hint: "remove the leading zeros; Evensong reads the number as decimal",
			Text: fmt.Sprintf("Evensong reads address %s as %v", shown(t.text()), e.addr)}
	}
}
