// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/session"
)

// quickDetection is the longest token timeout in a file without a notice about slow timers. Our default is below a
// second, and the default of Spread is 1.25 s.
const quickDetection = 500 * time.Millisecond

// finish checks relations between directives, after the whole file was read.
func (r *reader) finish() {
	c := &r.cfg
	for key, pos := range r.seen {
		c.origins[key] = Origin{Kind: FromFile, Where: fmt.Sprintf("%s:%d", r.file, pos.line)}
	}
	if len(r.ignored) > 0 {
		r.report(Warning, r.firstIgnored, "", "Evensong ignores %s", strings.Join(r.ignored, ", "))
	}
	r.finishSegments()
	if r.padded > 0 {
		r.firstPadded.Text += alsoIn(r.padded - 1)
		r.problems = append(r.problems, r.firstPadded)
	}
	if r.virtual.line > 0 {
		r.report(Notice, r.virtual, "remove this setting, or keep it for the Spread toolkit", "Evensong ignores %s", virtualKeyword)
	}
	if pos, ok := r.seen["AccessRulesFile"]; ok && len(c.Auth.Rules) > 0 {
		r.errorf(pos, "remove AccessRules or AccessRulesFile", "AccessRules and AccessRulesFile are both set")
	}
	for _, p := range slices.Concat(c.authProblems(), c.tlsProblems(), c.windowProblems(), c.primaryProblems(), c.dataProblems()) {
		r.problems = append(r.problems, r.at(p))
	}
	r.checkTimers()
	r.problems = append(r.problems, slices.Concat(c.nameProblems(), c.addressProblems())...)
	c.decide()
}

// at gives a problem about several directives the place of the last one in the file.
func (r *reader) at(p keyedProblem) Problem {
	var pos place
	for _, k := range p.keys {
		if q, ok := r.seen[k]; ok && !q.before(pos) {
			pos = q
		}
	}
	return r.cfg.placed(p.Problem, pos)
}

// keyedProblem is a problem between the values of some directives, from any source.
type keyedProblem struct {
	Problem
	keys []string
}

// keyedProblems collects the problems of one check.
type keyedProblems []keyedProblem

func (ps *keyedProblems) add(s Severity, text, hint string, keys ...string) {
	*ps = append(*ps, keyedProblem{Problem{Severity: s, Text: text, Hint: hint}, keys})
}

// windowProblems checks the windows that are given against each other.
func (c *Config) windowProblems() (out keyedProblems) {
	ring := c.Ring
	if ring.Global > 0 && ring.Personal > ring.Global {
		out.add(Error, fmt.Sprintf("PersonalWindow (%d) is greater than Window (%d)", ring.Personal, ring.Global),
			"lower PersonalWindow or raise Window", "PersonalWindow", "Window")
	}
	limit, name := ring.Personal, "PersonalWindow"
	if limit == 0 {
		limit, name = ring.Global, "Window"
	}
	if limit > 0 && ring.AcceleratedWindow > limit {
		out.add(Error,
			fmt.Sprintf("AcceleratedWindow (%d) is greater than %s (%d)", ring.AcceleratedWindow, name, limit),
			"choose 0 to "+fmt.Sprint(limit), "AcceleratedWindow", name)
	}
	if c.unaccelerated() && ring.Accelerated && c.origins["AcceleratedRing"].Kind > Derived {
		out.add(Warning, "AcceleratedWindow = 0 switches AcceleratedRing off",
			"remove AcceleratedWindow or AcceleratedRing", "AcceleratedWindow")
	}
	return out
}

// unaccelerated reports whether a window of 0 selects the regular ring. AcceleratedRing from a stronger source wins.
func (c *Config) unaccelerated() bool {
	o := c.origins["AcceleratedWindow"]
	return o.Kind != FromDefault && c.Ring.AcceleratedWindow == 0 && c.origins["AcceleratedRing"].Kind <= o.Kind
}

// primaryProblems checks that there are names to count.
func (c *Config) primaryProblems() (out keyedProblems) {
	switch {
	case c.Primary != PrimaryMajority, c.VoterNames != nil:
	case slices.Contains(c.Names(), ""):
		out.add(Error, "PrimaryRule = majority needs the names of all daemons, but a peer has only an address",
			"set --peer NAME=HOST:PORT for each daemon, with the same names on all daemons, or use a file",
			"PrimaryRule", "peer")
	case len(c.Daemons) == 2:
		out.add(Notice, "with two daemons, a majority needs both: if one stops, no daemon is primary",
			"add a third daemon on another host, without clients", "PrimaryRule", "peer")
	}
	return out
}

// problems checks the bounds of sessions against each other.
func (s Sessions) problems() (out keyedProblems) {
	budget := cmp.Or(s.ByteBudget, session.DefaultQueueBytes)
	if s.HardBytes != 0 && s.HardBytes < budget {
		out.add(Error, fmt.Sprintf("client-hard-bytes (%d) is less than client-bytes (%d)", s.HardBytes, budget),
			"raise client-hard-bytes or lower client-bytes", "client-hard-bytes", "client-bytes")
	}
	return out
}

// problems checks timers against each other. All are warnings: such a ring works, but more slowly or less steadily than
// its operator expects.
func (t Timers) problems() (out keyedProblems) {
	atLeast := func(big string, bigValue time.Duration, factor float64, small string, smallValue time.Duration, why string) {
		least := time.Duration(factor * float64(smallValue))
		if bigValue == 0 || smallValue == 0 || bigValue >= least {
			return
		}
		relation := "at least " + map[float64]string{0.5: "half of ", 1: "", 2: "twice "}[factor] + small
		out.add(Warning,
			fmt.Sprintf("%s is %v, but should be %s (%v); otherwise %s", big, bigValue, relation, smallValue, why),
			fmt.Sprintf("raise %s to %d ms or more, or lower %s", big, (least+time.Millisecond-1).Milliseconds(), small),
			big, small)
	}
	atLeast("TokenTimeout", t.TokenTimeout, 2, "HurryTimeout", t.Hurry, "one lost token ends the ring")
	atLeast("GatherTimeout", t.Gather, 2, "JoinTimeout", t.Join, "one lost packet can exclude a daemon")
	// The wide-area values of Spread have exactly this relation (2.5 s to 5 s).
	atLeast("GatherTimeout", t.Gather, 0.5, "TokenTimeout", t.TokenTimeout, "a new ring can exclude daemons that detect the failure later")
	atLeast("LookupTimeout", t.Lookup, 1, "GatherTimeout", t.Gather, "the ring looks for missing daemons without a pause")
	return out
}

// The timers of a file. The membership protocol has no use for idleTimers.
var (
	usedTimers = []string{"TokenTimeout", "HurryTimeout", "JoinTimeout", "GatherTimeout", "FormTimeout", "LookupTimeout"}
	idleTimers = []string{"AliveTimeout", "SegTimeout", "RepTimeout"}
)

// those returns the keys that the file sets, and the place of the first of them.
func (r *reader) those(keys []string) (set []string, first place) {
	for _, k := range keys {
		if pos, ok := r.seen[k]; ok {
			if set = append(set, k); len(set) == 1 || pos.before(first) {
				first = pos
			}
		}
	}
	return set, first
}

func (r *reader) checkTimers() {
	t := &r.cfg.Timers
	for _, p := range t.problems() {
		r.problems = append(r.problems, r.at(p))
	}
	if idle, first := r.those(idleTimers); len(idle) > 0 {
		r.report(Notice, first, "remove these timers, or keep them for the Spread toolkit",
			"Evensong ignores %s", strings.Join(idle, ", "))
	}
	used, first := r.those(usedTimers)
	if len(used) == 0 || t.TokenTimeout > 0 && t.TokenTimeout <= quickDetection {
		return
	}
	detection := ""
	if t.TokenTimeout > 0 {
		detection = fmt.Sprintf("; the daemons detect a failure after %v", t.TokenTimeout)
	}
	r.problems = append(r.problems, r.cfg.placed(Problem{
		Severity: Notice, Text: "the timers in this file replace the defaults" + detection,
		Hint: "remove the timers to use the defaults, which detect a failure faster", OfTimers: true,
	}, first))
}

// decide derives missing settings from the addresses of the first daemons of all segments, as soon as they are known.
// It runs before Facts are computed, and again with the same result after a reload.
func (c *Config) decide() {
	known, wide := true, false
	var common netip.Prefix
	for _, s := range c.Segments {
		d := c.Daemons[s.Daemons[0]]
		a := d.Addr.Addr()
		if only := PreferIPv4(d.Addrs); len(only) == 1 {
			a = only[0]
		}
		if !a.IsValid() && (d.Host == "" || !c.Ranked || c.sought) {
			continue // this daemon without an address of its own, or a name for no host yet, or for several
		}
		if !a.IsValid() {
			known = false
			break
		}
		n := Network(a)
		wide = wide || common.IsValid() && n != common
		common = n
	}
	c.Wide = known && wide
	switch {
	case c.unaccelerated():
		c.Ring.Accelerated = false
		c.origins["AcceleratedRing"] = Origin{Kind: Derived, Where: "AcceleratedWindow = 0"}
	case c.origins["AcceleratedRing"].Kind <= Derived:
		c.Ring.Accelerated = known && !wide && len(c.Segments) > 0
		c.origins["AcceleratedRing"] = Origin{Kind: Derived, Where: derivedFromNetwork}
	}
}

// AutoVariant reports whether the daemons choose the variant of the ring. All rings are accelerated then, and
// Ring.Accelerated is only the value that this daemon announces.
func (c *Config) AutoVariant() bool { return c.origins["AcceleratedRing"].Where == derivedFromNetwork }

// derivedFromNetwork is the origin of a value that decide has derived.
const derivedFromNetwork = "whether all segments are in one network"

// addressProblems checks the known addresses against each other. Resolve calls it again when it has all addresses.
func (c *Config) addressProblems() Problems {
	var out Problems
	add := func(s Severity, pos place, hint, format string, args ...any) {
		if c.Embedded && s == Error {
			s = Warning // a program may collect its peers from several sources, and one good address is enough
		}
		out = append(out, c.placed(Problem{Severity: s, Text: fmt.Sprintf(format, args...), Hint: hint}, pos))
	}
	taken := make(map[netip.AddrPort]int)
	local, remote := -1, -1
	for i, d := range c.Daemons {
		a := c.placeIn(i)
		if !a.IsValid() {
			continue
		}
		old, ok := taken[d.Addr]
		if ok && c.Ranked && a.IsLoopback() {
			add(Warning, c.daemonPlace(i), "remove one of the two daemons, or put each into its own segment with its own port",
				"daemons %q and %q%s have the same loopback address %s, so only one of the two can run", c.label(old), c.label(i), c.placeOf(old), d.Addr)
		} else if ok && (d.IsLookedUp() || c.Daemons[old].IsLookedUp()) {
			add(Warning, c.daemonPlace(i),
				"a DNS record may be outdated; the daemon keeps looking up the names of its peers",
				"daemons %q and %q%s have the same address %s", c.label(old), c.label(i), c.placeOf(old), d.Addr)
		} else if ok {
			add(Error, c.daemonPlace(i), "give each daemon its own address, or put each into its own segment with its own port",
				"daemons %q and %q%s have the same address %s", c.label(old), c.label(i), c.placeOf(old), d.Addr)
		} else if d.Addr.Addr().IsValid() {
			taken[d.Addr] = i
		}
		if a.IsLoopback() && local < 0 {
			local = i
		} else if !a.IsLoopback() && remote < 0 {
			remote = i
		}
		c.checkInterfaces(i, add)
	}
	if local >= 0 && remote >= 0 {
		later, severity := max(local, remote), Error
		hint := "use loopback addresses for all daemons, or for none. Check /etc/hosts: it can map a host name to 127.0.0.1 or 127.0.1.1"
		isAnswer := c.Daemons[local].IsLookedUp() || c.Daemons[remote].IsLookedUp()
		if c.Ranked || isAnswer { // Spread's sample has a line for localhost, which many files keep beside their own
			severity = Warning
		}
		add(severity, c.daemonPlace(later), hint,
			"daemon %q has the loopback address %s but daemon %q%s has %s, and they cannot reach each other",
			c.label(local), c.placeIn(local), c.label(remote), c.placeOf(min(local, remote)), c.placeIn(remote))
	}
	for i, s := range c.Segments {
		if s.Kind = groupKind(c.Daemons, s); s.Kind == Unicast || i >= len(c.where.segments) {
			continue
		}
		for _, n := range s.Daemons {
			d := c.Daemons[n].Addr.Addr()
			if said := local >= 0 && remote >= 0 && d.Is4() == s.Addr.Addr().Is4(); said || s.Reaches(d) {
				continue
			}
			add(Warning, c.where.segments[i], "correct the address of the segment, write unicast, or put the daemon into its own segment",
				"packets to the %s address %s cannot reach daemon %q at %s; other daemons send to it separately", s.Kind, s.Addr.Addr(), c.label(n), d)
			break
		}
	}
	return out
}

// placeIn returns the address by which daemon i is on this machine or on others. If its name stands for several
// addresses, it prefers one of another machine. A peer by name that stands for this machine alone may mean this daemon,
// so it has no place.
func (c *Config) placeIn(i int) netip.Addr {
	d := c.Daemons[i]
	if i == 0 && !c.Ranked && c.Peering.Advertise.IsValid() { // this daemon may be on loopback, behind a proxy
		return c.Peering.Advertise.Addr()
	}
	for _, a := range d.Addrs {
		if !a.IsLoopback() {
			return a
		}
	}
	if len(d.Addrs) > 0 && d.Name != "" {
		return d.Addrs[0]
	}
	return d.Addr.Addr()
}

// checkInterfaces warns of a stanza that leaves the daemon unreachable.
func (c *Config) checkInterfaces(i int, add func(s Severity, pos place, hint, format string, args ...any)) {
	d := c.Daemons[i]
	if len(d.Interfaces) == 0 {
		return
	}
	var client, traffic, reached bool
	for _, in := range d.Interfaces {
		client = client || in.Client
		traffic = traffic || in.DaemonTraffic
		reached = reached || in.DaemonTraffic && (!in.Addr.IsValid() || in.Addr.IsUnspecified() || in.Addr == d.Addr.Addr())
	}
	switch {
	case !traffic && len(c.Daemons) > 1:
		add(Error, c.daemonPlace(i), "write the letter D before one address, or remove its letters", "daemon %q has no interface for other daemons, so it cannot connect to them", c.label(i))
	case traffic && !reached:
		add(Warning, c.daemonPlace(i), "add this address to the interfaces of the daemon", "other daemons send to %s, but the interfaces of daemon %q do not include this address", d.Addr.Addr(), c.label(i))
	}
	if !client {
		add(Warning, c.daemonPlace(i), "", "daemon %q has no interface for clients; they can connect only through its Unix sockets", c.label(i))
	}
}

// placed returns p with its place in the file. Without a file, it has none.
func (c *Config) placed(p Problem, at place) Problem {
	if at.line > 0 {
		p.File, p.Line, p.Col = c.where.file, at.line, at.col
	}
	return p
}

func (c *Config) daemonPlace(i int) place {
	if i < len(c.where.daemons) {
		return c.where.daemons[i]
	}
	return place{}
}

// placeOf returns the place of a daemon in a file, such as " (line 7)".
func (c *Config) placeOf(i int) string {
	if pos := c.daemonPlace(i); pos.line > 0 {
		return fmt.Sprintf(" (line %d)", pos.line)
	}
	return ""
}

// label returns the name of a daemon in messages. For a peer without a name, it is the address.
func (c *Config) label(i int) string {
	d := c.Daemons[i]
	switch {
	case d.Name != "":
		return d.Name
	case d.Host != "":
		return fmt.Sprintf("%s:%d", d.Host, d.Addr.Port())
	}
	return d.Addr.String()
}
