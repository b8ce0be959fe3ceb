// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/testing/testcluster"
)

// The promised times for five daemons with default timers, from the fault to the last client.
const (
	barFailure = 500 * time.Millisecond // crash, stopped process, pulled cable: view, and Agreed messages again
	barMerge   = time.Second            // two idle halves, from the moment they are connected again
	barLeave   = 100 * time.Millisecond // orderly stop
	barStart   = time.Second            // five daemons started at once
)

// slowRepair is what makes a return to the ring worth an explanation; no bar.
const slowRepair = 2 * time.Second

// explain shows the daemons' logs and stalls if a time exceeds its bar. The median may still pass, but each case needs
// an explanation.
func (c *cluster) explain(begin time.Time, took, bar time.Duration) {
	c.t.Helper()
	if took < bar {
		return
	}
	var cpu []string
	if p := c.probe.Load(); p != nil && len(p.before) == len(c.daemons) {
		for i, d := range c.daemons {
			if ran, waited := d.processor(); ran > p.before[i][0] {
				cpu = append(cpu, fmt.Sprintf("%s %v/%v", d.name, (ran-p.before[i][0]).Round(time.Millisecond), (waited-p.before[i][1]).Round(time.Millisecond)))
			}
		}
	}
	c.t.Logf("%v is slow, from %s; stalls: %v; ran/waited for a processor: %v", took, begin.UTC().Format("15:04:05.000000"), c.stalls(begin), cpu)
	c.logTails()
}

// but returns all clients except those of daemon i.
func (c *cluster) but(i int) []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m.d == c.daemons[i] })
}

// failure measures the effects on the clients of the other daemons when a fault hits one of five, and repairs it.
func failure(t *testing.T, c *cluster, what string, bar time.Duration, fault, repair func(i int)) {
	t.Helper()
	c.started()
	var back samples
	measured(t, []string{what + ": view", what + ": messages again"}, []time.Duration{bar, bar}, func(run int) []time.Duration {
		i := run % len(c.daemons)
		c.settled(20 * time.Second)
		// Do not always begin at the same point of an idle ring's rhythm.
		time.Sleep(time.Duration(50+37*run%200) * time.Millisecond)
		p := c.newProbe(c.but(i))
		begin := time.Now()
		fault(i)
		view, flow := p.wait(c, begin, 20*time.Second)
		c.explain(begin, view, bar)
		begin = time.Now()
		repair(i)
		c.settled(20 * time.Second)
		back = append(back, time.Since(begin))
		c.explain(begin, time.Since(begin), slowRepair)
		return []time.Duration{view, flow}
	})
	back.report(t, what+": all together again after its end", 0)
	c.judge(20 * time.Second)
}

func TestCrash(t *testing.T) {
	c := newCluster(t, 5)
	failure(t, c, "kill -9 of one of five", barFailure, func(i int) { c.daemons[i].kill() }, func(i int) { c.daemons[i].start() })
}

func TestStoppedProcess(t *testing.T) {
	c := newCluster(t, 5)
	failure(t, c, "SIGSTOP of one of five", barFailure, func(i int) { c.daemons[i].hold() }, func(i int) {
		time.Sleep(time.Second) // long enough to fill its buffers with the missed messages
		c.daemons[i].resume()
	})
}

func TestPulledCable(t *testing.T) {
	cables(t)
	c := newCluster(t, 5)
	failure(t, c, "cable of one of five", barFailure, func(i int) { c.net.cable(i, false) }, func(i int) { c.net.cable(i, true) })
}

func TestOrderlyStop(t *testing.T) {
	c := newCluster(t, 5)
	failure(t, c, "SIGTERM of one of five", barLeave, func(i int) { c.daemons[i].signal(syscall.SIGTERM) }, func(i int) {
		c.daemons[i].await()
		c.daemons[i].start()
	})
}

// Two halves that have nothing to say find each other.
func TestMerge(t *testing.T) {
	cables(t)
	c := newCluster(t, 5)
	c.started()
	measured(t, []string{"merge of two idle halves: view", "merge of two idle halves: messages"}, []time.Duration{barMerge, 0}, func(run int) []time.Duration {
		other := []int{run % 5, (run + 2) % 5}
		left := slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return slices.Contains(other, m.d.i) })
		p := c.newProbe(left)
		begin := time.Now()
		c.net.split(other...)
		p.wait(c, begin, 20*time.Second)
		time.Sleep(time.Duration(1500+73*run%200) * time.Millisecond)
		p = c.newProbe(c.members)
		begin = time.Now()
		c.net.split()
		view, flow := p.wait(c, begin, 20*time.Second)
		c.explain(begin, view, barMerge)
		c.settled(20 * time.Second)
		return []time.Duration{view, flow}
	})
	c.judge(20 * time.Second)
}

// Five daemons are started at once; their clients connect as soon as they can.
func TestColdStart(t *testing.T) {
	measured(t, []string{"cold start of five: view", "cold start of five: messages"}, []time.Duration{barStart, 0}, func(run int) []time.Duration {
		c := newCluster(t, 5)
		defer c.end()
		var want []string
		for i, d := range c.daemons {
			user := "c" + strconv.Itoa(i+1)
			c.addMember(d, user, room)
			want = append(want, "#"+user+"#"+d.name)
		}
		p := c.probeFor(c.members)
		p.want = want
		c.probe.Store(p)
		begin := time.Now()
		c.start(c.daemons...)
		view, flow := p.wait(c, begin, 20*time.Second)
		c.judge(20 * time.Second)
		return []time.Duration{view, flow}
	})
}

// Beside as many busy loops as there are processors no daemon may be taken for dead. If the system did not let one run
// for longer than half the token timeout this proves nothing, and is tried again.
func TestCalmBesideBusyLoops(t *testing.T) {
	c := newCluster(t, 5)
	span := 20 * time.Second
	if s := os.Getenv("EVENSONG_E2E_CALM"); s != "" {
		var err error
		if span, err = time.ParseDuration(s); err != nil {
			t.Fatal(err)
		}
	}
	c.started()
	var loops []*testcluster.Process
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for range runtime.NumCPU() {
		loop := testcluster.Command([]string{self}, "EVENSONG_E2E_SPIN=1")
		loops = append(loops, testcluster.Launch(t, loop))
	}
	const attempts = 3
	for attempt := range attempts {
		c.settled(time.Minute)
		since := time.Now()
		before := make([]int64, len(c.members))
		for i, m := range c.members {
			before[i] = m.views.Load()
		}
		var latency samples
		for k := 0; time.Since(since) < span; k++ {
			c.members[k%len(c.members)].multicast(client.Safe, 0, 200, room)
			if k%50 == 0 {
				// After a false view it may not arrive anywhere; the test looks for that, and finds it below.
				begin := time.Now()
				if c.send(c.members).missing(5*time.Second) == "" {
					latency = append(latency, time.Since(begin))
				}
			}
			time.Sleep(20 * time.Millisecond)
		}
		var changed []string
		for i, m := range c.members {
			if n := m.views.Load() - before[i]; n > 0 {
				changed = append(changed, m.user+" saw "+strconv.FormatInt(n, 10))
			}
		}
		stalls := c.stalls(since)
		if len(stalls) > 0 {
			t.Logf("not scheduled for more than %v: %s", tokenTimeout/2, strings.Join(stalls, "; "))
		}
		latency.report(t, "five Agreed messages beside "+strconv.Itoa(len(loops))+" busy loops", 0)
		verdict := "none"
		if len(changed) > 0 {
			verdict = strings.Join(changed, ", ")
		}
		figures.add("false views in "+span.String()+" beside busy loops", "1", verdict, "stalls:", strconv.Itoa(len(stalls)), "none")
		if len(changed) == 0 {
			break
		}
		switch {
		case len(stalls) == 0:
			c.logTails()
			t.Errorf("false views: %s", verdict)
		case attempt < attempts-1:
			t.Logf("false views (%s), but daemons had not been scheduled: once more", verdict)
			continue
		default:
			t.Errorf("PROVES NOTHING: in each of %d attempts daemons were not scheduled for more than half the token timeout; this machine is too busy", attempts)
		}
		break
	}
	for _, l := range loops {
		l.Kill()
	}
	c.judge(20 * time.Second)
}
