// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/history"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/sim"
	"evensong/internal/testing/testlong"
)

const (
	// calm is the time before the first fault.
	calm = 3 * time.Second
	// moment is how much earlier a change can come with other faults: daemons give up a stopped ring earlier, and rings
	// look for others every 200 ms.
	moment = 300 * time.Millisecond
	// hop is how long a daemon can keep the token of an idle ring. The order of two faults in this time is unknown.
	hop = 100 * time.Millisecond
)

// simFault is a fault of a simulated cluster, from a time until another one.
type simFault struct {
	cause  string // of package history; CauseReturn: a cut in one direction, which may leave the membership as it is
	daemon string
	other  string // for a cut in one direction
	from   time.Duration
	to     time.Duration
	nap    time.Duration // how long the watchdog takes to notice a pause
}

func (f *simFault) String() string {
	return fmt.Sprintf("%s %s%s %v-%v", f.cause, f.daemon, f.other, f.from.Round(time.Millisecond), f.to.Round(time.Millisecond))
}

// simCluster is three simulated daemons, with the histories that real ones would have.
type simCluster struct {
	t       *testing.T
	s       *sim.Stepper
	logs    map[string]*history.Log
	of      map[string]*recorder // of the running daemons
	stopped map[string]time.Duration
}

var simNames = []string{"a", "b", "c"}

// wall is the time that the clock of a daemon shows.
func (c *simCluster) wall(daemon string) time.Time {
	ahead := map[string]time.Duration{"b": time.Hour, "c": -20 * time.Second}
	return time.Unix(1e9, 0).Add(c.s.Now() + ahead[daemon])
}

func (c *simCluster) do(format string, args ...any) {
	c.t.Helper()
	if err := c.s.Do(fmt.Sprintf(format, args...)); err != nil {
		c.t.Fatal(err)
	}
}

func (c *simCluster) start(daemon string, unclean bool) {
	if c.of[daemon] == nil {
		h := &recorder{log: c.logs[daemon], clock: func() time.Time { return c.wall(daemon) }}
		c.of[daemon] = h
		h.add(&history.Event{Kind: history.Start, Unclean: unclean})
		c.do("start %s", daemon)
	}
}

func (c *simCluster) command(daemon, text string) {
	c.of[daemon].add(&history.Event{Kind: history.Operator, Command: text, Result: "done"})
}

// begin lets a fault begin, and reports whether it could: processes that do not run take no command, and do not stop.
func (c *simCluster) begin(f *simFault) bool {
	h := c.of[f.daemon]
	_, stopped := c.stopped[f.daemon]
	if f.cause != history.CauseLink && f.cause != history.CauseReturn && f.cause != "partition" && (h == nil || stopped && f.cause != history.CauseCrash) {
		return false
	}
	switch f.cause {
	case history.CauseProcess:
		c.do("pause %s", f.daemon)
		c.stopped[f.daemon] = c.s.Now()
	case history.CauseLink, history.CauseReturn:
		c.link("cut", f)
	case history.CauseCrash:
		c.do("crash %s", f.daemon)
		delete(c.of, f.daemon)
		delete(c.stopped, f.daemon)
	case history.CauseOperator:
		c.command(f.daemon, "terminate")
		h.add(&history.Event{Kind: history.Stop, Command: "terminate", Unclean: true})
		c.do("crash %s", f.daemon)
		delete(c.of, f.daemon)
	case history.CauseShutdown:
		h.add(&history.Event{Kind: history.Stop})
		c.do("leave %s", f.daemon)
		delete(c.of, f.daemon)
	case "partition":
		for _, d := range simNames {
			if _, stopped := c.stopped[d]; c.of[d] != nil && !stopped {
				c.command(d, "partition "+f.daemon)
			}
		}
		c.s.Partition(map[string]int{f.daemon: 1}, f.to-f.from)
	}
	return true
}

// end ends a fault.
func (c *simCluster) end(f *simFault) {
	switch f.cause {
	case history.CauseProcess:
		since, ok := c.stopped[f.daemon]
		if !ok {
			return
		}
		delete(c.stopped, f.daemon)
		c.do("resume %s", f.daemon)
		if over := c.s.Now() - since - f.nap; over > 125*time.Millisecond && c.of[f.daemon] != nil {
			c.of[f.daemon].stall(over)
		}
	case history.CauseLink, history.CauseReturn:
		c.link("mend", f)
	case history.CauseCrash:
		c.start(f.daemon, true)
	case history.CauseOperator, history.CauseShutdown:
		c.start(f.daemon, false)
	}
}

func (c *simCluster) link(what string, f *simFault) {
	if f.other != "" {
		c.do("%s %s>%s", what, f.daemon, f.other)
		return
	}
	for _, d := range simNames {
		if d != f.daemon {
			c.do("%s %s>%s %s>%s", what, d, f.daemon, f.daemon, d)
		}
	}
}

// histories returns the records of the daemons after some faults and their ends. happened has the faults that the
// others have not prevented.
func histories(t *testing.T, seed uint64, faults ...*simFault) (hs []history.History, happened []*simFault) {
	c := &simCluster{t: t, logs: map[string]*history.Log{}, of: map[string]*recorder{}, stopped: map[string]time.Duration{}}
	c.s = sim.NewStepper(func(daemon string, m *node.Machine, notes []evs.Note) {
		h := c.of[daemon]
		if h == nil {
			return // it is on its way out
		}
		h.changes(m)
		for i := range notes {
			if notes[i].Topic != 0 {
				h.note(c.s.Now(), &notes[i])
			}
		}
	})
	c.do("daemons %s seed=%d", strings.Join(simNames, " "), seed)
	for _, d := range simNames {
		c.logs[d] = history.Open(d, "", slog.New(slog.DiscardHandler))
		go c.logs[d].Run()
		c.start(d, false)
	}
	type step struct {
		at time.Duration
		do func()
	}
	steps := []step{{10 * time.Second, func() {}}}
	for _, f := range faults {
		begin := func() {
			if c.begin(f) {
				happened = append(happened, f)
			}
		}
		end := func() {
			if slices.Contains(happened, f) {
				c.end(f)
			}
		}
		steps = append(steps, step{f.from, begin}, step{f.to, end})
	}
	slices.SortStableFunc(steps, func(a, b step) int { return int(a.at - b.at) })
	c.do("advance %v", calm)
	for begin := c.s.Now(); len(steps) > 0; steps = steps[1:] {
		c.do("advance %v", max(begin+steps[0].at-c.s.Now(), 0))
		steps[0].do()
	}
	for _, d := range simNames {
		c.logs[d].Close()
		p, _ := c.logs[d].Page(history.Query{Limit: 10_000})
		h := history.History{Daemon: d}
		for _, raw := range p.Events {
			var e history.Event
			if err := json.Unmarshal(raw, &e); err != nil {
				t.Fatal(err)
			}
			h.Events = append(h.Events, e)
		}
		hs = append(hs, h)
	}
	return hs, happened
}

// someFaults draws faults that are close together in time.
func someFaults(r *rand.Rand, n int) (faults []*simFault) {
	between := func(lo, hi time.Duration) time.Duration { return lo + time.Duration(r.Int64N(int64(hi-lo))) }
	kinds := []string{history.CauseProcess, history.CauseProcess, history.CauseLink, history.CauseReturn, history.CauseCrash, history.CauseOperator, history.CauseShutdown, "partition"}
	cut := false
	for len(faults) < n {
		f := &simFault{cause: kinds[r.IntN(len(kinds))], daemon: simNames[r.IntN(3)], from: between(0, 600*time.Millisecond), nap: between(0, 125*time.Millisecond)}
		switch f.to = f.from + between(50*time.Millisecond, 600*time.Millisecond); {
		case f.cause == history.CauseShutdown || f.cause == "partition" || r.IntN(2) == 0:
			f.to = f.from + between(600*time.Millisecond, 4*time.Second)
		}
		if f.cause == history.CauseReturn {
			f.other = simNames[(slices.Index(simNames, f.daemon)+1+r.IntN(2))%3]
		}
		if isCut := f.cause == history.CauseLink || f.cause == history.CauseReturn; isCut {
			if cut {
				continue // the end of one would end a part of the other
			}
			cut = true
		}
		faults = append(faults, f)
	}
	return faults
}

// explains reports whether a finding names a fault, or its end.
func (f *simFault) explains(found *history.Finding) bool {
	switch {
	case f.cause == "partition":
		return found.Kind == history.CauseOperator
	case !slices.Contains(found.Daemons, f.daemon):
		return false
	case found.Kind == history.CauseStart:
		return f.cause == history.CauseCrash || f.cause == history.CauseOperator || f.cause == history.CauseShutdown
	}
	return f.cause == found.Kind
}

// isLike reports whether two changes that a daemon has recorded are the same for some daemons, and how much later the
// second one came.
func isLike(a, b *history.Event, about []string) (same bool, later time.Duration) {
	have := func(list []string) func(string) bool { return func(d string) bool { return slices.Contains(list, d) } }
	later = b.Time.Sub(a.Time)
	for _, part := range [][2][]string{{a.Gone, b.Gone}, {a.Joined, b.Joined}} {
		if slices.ContainsFunc(about, have(part[0])) {
			return slices.ContainsFunc(part[1], func(d string) bool { return have(part[0])(d) && have(about)(d) }), later
		}
	}
	// A daemon that names itself has lost all the others, or met them.
	return slices.ContainsFunc(a.Gone, have(b.Gone)) || len(a.Gone) == 0 && (slices.ContainsFunc(a.Joined, have(b.Joined)) || len(a.Joined)+len(b.Gone)+len(b.Joined) == 0), later
}

// trial is what would have happened without some of the faults.
type trial struct {
	t      *testing.T
	seed   uint64
	faults []*simFault
	known  map[string][]history.History
}

// comes reports whether a daemon records the same change, at most so much later, where only some faults happen. Daemons
// that join sooner join for another reason.
func (x *trial) comes(me string, change *history.Event, about []string, most time.Duration, faults ...*simFault) bool {
	key := fmt.Sprint(faults)
	if x.known[key] == nil {
		x.known[key], _ = histories(x.t, x.seed, faults...)
	}
	i := slices.IndexFunc(x.known[key], func(h history.History) bool { return h.Daemon == me })
	return slices.ContainsFunc(x.known[key][i].Events, func(e history.Event) bool {
		same, later := isLike(change, &e, about)
		return same && later <= most && later > -5*time.Second && (later >= -moment || len(change.Joined) == 0)
	})
}

// isCause reports whether a finding names a fault that brings the change about: it does so alone, or the others do not.
// If an earlier fault of the daemon that left still lasted, and was enough, that is the cause.
func (x *trial) isCause(me string, change *history.Event, found *history.Finding) bool {
	for i, f := range x.faults {
		others := slices.Delete(slices.Clone(x.faults), i, i+1)
		if !f.explains(found) || !x.comes(me, change, found.Daemons, moment, f) && x.comes(me, change, found.Daemons, moment, others...) {
			continue
		}
		most := moment
		if f.cause == history.CauseShutdown {
			most = 0 // its good-bye changes the membership at once, while the others still wait for the token
		}
		if !slices.Contains(change.Gone, f.daemon) || !slices.ContainsFunc(others, func(g *simFault) bool {
			return g.from < f.from-hop && x.lasts(g, f.from) && g.daemon == f.daemon && !g.explains(found) && x.comes(me, change, found.Daemons, most, g)
		}) {
			return true
		}
	}
	return false
}

// lasts reports whether a fault lasts until a time. A partition also ends when an operator sets another one.
func (x *trial) lasts(f *simFault, until time.Duration) bool {
	return f.to > until && !slices.ContainsFunc(x.faults, func(g *simFault) bool {
		return f.cause == "partition" && g.cause == "partition" && f.from < g.from && g.from <= until
	})
}

// Random faults, close together: no cause is called certain unless it is one.
func TestNoWrongCauseIsCertain(t *testing.T) {
	testlong.Test(t, "many random runs")
	t.Parallel()
	const usual = "100"
	runs, _ := strconv.ParseUint(cmp.Or(os.Getenv("EVENSONG_CAUSES_RUNS"), usual), 10, 64)
	certain, judged := map[string]int{}, map[string]int{}
	for seed := uint64(1); seed <= runs; seed++ {
		r := rand.New(rand.NewPCG(seed, 0xca05e))
		hs, faults := histories(t, seed, someFaults(r, 1+r.IntN(3))...)
		missing := ""
		if r.IntN(4) == 0 {
			missing = simNames[r.IntN(3)] // does not answer
			hs = slices.DeleteFunc(hs, func(h history.History) bool { return h.Daemon == missing })
		}
		x := trial{t, seed, faults, map[string][]history.History{}}
		for _, h := range hs {
			began := h.Events[0].Time.Add(calm)
			for _, change := range h.Events {
				if change.Kind != history.Membership || change.Time.Before(began) {
					continue
				}
				for _, found := range history.Causes(hs, h.Daemon, &change) {
					judged[found.Kind]++
					if !found.Certain || found.Kind == history.CauseReturn {
						continue
					}
					certain[found.Kind]++
					if !x.isCause(h.Daemon, &change, &found) {
						t.Errorf("seed %d, faults %v, %q missing: %s at %v: %s\ncertain, but wrong: %s", seed, faults, missing, h.Daemon, change.Time.Sub(began), change.Text, found.Text)
					}
				}
			}
		}
	}
	t.Logf("findings: %v; certain: %v", judged, certain)
	for _, kind := range []string{history.CauseProcess, history.CauseOperator, history.CauseShutdown, history.CauseStart} {
		if certain[kind] < judged[kind]/4 {
			t.Errorf("%s: %d of %d findings are certain", kind, certain[kind], judged[kind])
		}
	}
}
