// SPDX-License-Identifier: Apache-2.0

package admission

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"evensong/internal/testing/testmutant"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestOverloadKeepsTheThroughput") }

const (
	ms        = time.Millisecond
	usualTime = 10 * time.Second
)

// A model has callers that call again at once, behind one queue.
type model struct {
	programs, callers int
	service           time.Duration // of a call in the queue
	path              time.Duration // the least latency after it; the most is half as long again
	batch             time.Duration // answers leave at multiples of this time, as after a sync
	pause             time.Duration // of the queue, in the middle of the run
	other             time.Duration // that another load adds from the third second on
	newcomers         int           // further callers, which begin in the tenth second
	timeout           time.Duration
	length            time.Duration // of the run; zero: usualTime
	patience          time.Duration // after which the daemon gives up a call, which stays in the queue; zero: never
	isFastAtFirst     bool          // the queue serves three times as fast in the first second
	slowdown          int           // divides the throughput in the fourth and fifth tenth of the run; zero: no change
	bytes             int
	isOpen            bool // there is no gate
}

type modelCall struct {
	Call[*modelCall]
	program  int
	answerAt time.Duration
	hasEnded bool
}

func (m model) runTime() time.Duration { return cmp.Or(m.length, usualTime) }

// play returns how many calls succeed and fail.
func (m model) play() (succeeded, failed int) {
	runTime := m.runTime()
	rnd, epoch := rand.New(rand.NewPCG(1, 1)), time.Unix(1, 0)
	gates := make([]Gate[*modelCall], m.programs)
	var now, freeAt, lastAt time.Duration
	var open, flight, watched []*modelCall
	send := func(c *modelCall) {
		freeAt = max(freeAt, now) + m.service
		if m.isFastAtFirst && freeAt < time.Second {
			freeAt -= m.service * 2 / 3
		}
		if m.slowdown > 0 && freeAt >= runTime*3/10 && freeAt < runTime/2 {
			freeAt += m.service * time.Duration(m.slowdown-1)
		}
		if freeAt >= runTime/2 && freeAt < runTime/2+m.pause {
			freeAt = runTime/2 + m.pause
		}
		at := freeAt + m.path + time.Duration(rnd.Int64N(int64(m.path/2)))
		if now > 2*time.Second {
			at += m.other
		}
		lastAt = max(lastAt, (at + m.batch).Truncate(m.batch))
		c.answerAt, flight = lastAt, append(flight, c)
		if m.patience > 0 {
			watched = append(watched, c)
		}
	}
	advance := func(g *Gate[*modelCall]) {
		for c := g.Next(epoch.Add(now), true); c != nil; c = g.Next(epoch.Add(now), true) {
			send(c.Owner)
		}
	}
	begin := func(program int) {
		c := &modelCall{program: program}
		c.Call = Call[*modelCall]{Owner: c, Bytes: cmp.Or(m.bytes, 16000), Timeout: m.patience}
		c.Deadline, open = epoch.Add(now+m.timeout), append(open, c)
		if m.isOpen {
			send(c)
			return
		}
		gates[program].Add(epoch.Add(now), &c.Call)
		advance(&gates[program])
	}
	for i := range gates {
		gates[i].Prime(epoch, m.path)
	}
	for i := range m.callers {
		begin(i % m.programs)
	}
	for ; now < runTime; now += ms {
		for i := 0; now == 9*time.Second && i < m.newcomers; i++ {
			begin(i % m.programs)
		}
		for ; len(flight) > 0 && flight[0].answerAt <= now; flight = flight[1:] {
			c := flight[0]
			gates[c.program].Answer(epoch.Add(now), &c.Call)
			advance(&gates[c.program])
			if !c.hasEnded {
				c.hasEnded = true
				succeeded++
				begin(c.program)
			}
		}
		for ; len(watched) > 0 && !watched[0].sentAt.Add(m.patience).After(epoch.Add(now)); watched = watched[1:] {
			if c := watched[0]; !c.hasEnded {
				c.hasEnded = true
				failed++
				gates[c.program].TimeOut(&c.Call)
				begin(c.program)
			}
		}
		for ; open[0].hasEnded || !open[0].Deadline.After(epoch.Add(now)); open = open[1:] {
			if c := open[0]; !c.hasEnded {
				c.hasEnded = true
				failed++
				if !slices.Contains(flight, c) {
					gates[c.program].Drop(&c.Call)
				}
				begin(c.program)
			}
		}
	}
	return succeeded, failed
}

func TestOverloadKeepsTheThroughput(t *testing.T) {
	for name, m := range map[string]model{
		"one program":   {programs: 1, service: 3 * ms, path: 2 * ms},
		"three":         {programs: 3, service: 3 * ms, path: 2 * ms},
		"thirty":        {programs: 30, service: 3 * ms, path: 2 * ms},
		"slow disk":     {programs: 3, service: 3 * ms, path: 2 * ms, batch: 100 * ms},
		"40 ms":         {programs: 3, service: 3 * ms, path: 60 * ms},
		"150 ms":        {programs: 3, service: 3 * ms, path: 220 * ms},
		"large updates": {programs: 1, service: 200 * ms, path: 2 * ms, bytes: 1 << 20},
		"with a pause":  {programs: 3, service: 3 * ms, path: 2 * ms, pause: time.Second},
		"slower disk":   {programs: 1, service: 2 * ms, path: 2 * ms, batch: 250 * ms},
		"another load":  {programs: 1, service: 2 * ms, path: 2 * ms, other: 300 * ms},
		"long deadline": {programs: 1, service: 3 * ms, path: 2 * ms, timeout: time.Minute, patience: time.Second},
		"slowdown": {
			programs: 1, service: 3 * ms, path: 2 * ms, timeout: time.Minute, patience: time.Second, isFastAtFirst: true,
		},
	} {
		m.callers, m.timeout = 900, cmp.Or(m.timeout, time.Second)
		got, failed := m.play()
		share := float64(got) / float64((m.runTime()-m.pause)/m.service)
		t.Logf("%s: %.2f of the capacity; %d calls fail", name, share, failed)
		if share < 0.6 {
			t.Errorf("GOODPUT: %s: calls succeed at %.2f of the capacity", name, share)
		}
	}
}

// The calls in flight still get their answers when the throughput falls, and another load does not shrink the window.
func TestGateFollowsTheThroughput(t *testing.T) {
	for name, m := range map[string]model{
		"catch-up":             {callers: 900, timeout: 5 * time.Second, slowdown: 6},
		"catch-up at a port":   {callers: 900, timeout: time.Hour, patience: 5 * time.Second, slowdown: 6},
		"nearly too busy":      {callers: 250, timeout: 5 * time.Second, slowdown: 4},
		"overload by catch-up": {callers: 1200, timeout: 30 * time.Second, slowdown: 4, length: 200 * time.Second},
		"burst, then catch-up": {
			callers: 1, newcomers: 249, timeout: 5 * time.Second, slowdown: 4, length: 50 * time.Second,
		},
		"another load":       {callers: 900, timeout: 5 * time.Second, other: 700 * ms},
		"another heavy load": {callers: 900, timeout: 5 * time.Second, other: 1500 * ms},
	} {
		m.programs, m.service, m.path, m.length = 1, 15*ms, 2*ms, cmp.Or(m.length, 100*time.Second)
		got, _ := m.play()
		m.isOpen, m.timeout, m.patience = true, time.Hour, 0
		capacity, _ := m.play()
		t.Logf("%s: %d of %d calls succeed", name, got, capacity)
		percent := 98
		if m.other > 0 { // the window needs some round trips to grow with the latency
			percent = 90
		}
		if got < capacity*percent/100 {
			t.Errorf("GOODPUT: %s: %d calls succeed, but the ring carries %d", name, got, capacity)
		}
	}
}

func TestGateFailsNoCallWithoutOverload(t *testing.T) {
	for name, m := range map[string]model{
		"busy link":           {callers: 60, service: 3 * ms, path: 2 * ms},
		"nearly too busy":     {callers: 200, service: 3 * ms, path: 2 * ms},
		"distant burst":       {callers: 900, service: ms / 100, path: 300 * ms},
		"very distant":        {callers: 900, service: ms / 100, path: 450 * ms},
		"short pause":         {callers: 60, service: ms, path: 2 * ms, pause: 800 * ms},
		"long pause":          {callers: 60, service: ms, path: 2 * ms, pause: 2500 * ms},
		"distant short pause": {callers: 300, service: ms / 100, path: 200 * ms, pause: 600 * ms},
		"distant long pause":  {callers: 300, service: ms / 100, path: 200 * ms, pause: 2500 * ms},
		"another load":        {callers: 100, service: ms, path: 2 * ms, other: 400 * ms},
		"another heavy load":  {callers: 100, service: ms, path: 2 * ms, other: 700 * ms},
		"long queue":          {callers: 1500, service: 15 * ms, path: 2 * ms, timeout: 30 * time.Second, length: 2 * time.Minute},
		"very heavy load": {
			callers: 100, service: ms, path: 2 * ms, other: 3 * time.Second, timeout: 10 * time.Second, length: 2 * time.Minute,
		},
	} {
		m.programs, m.timeout = 3, cmp.Or(m.timeout, time.Second)
		got, failed := m.play()
		m.isOpen = true
		want, inevitable := m.play()
		t.Logf("%s: %d succeed and %d fail; without a gate %d and %d", name, got, failed, want, inevitable)
		if failed > inevitable || got < want*9/10 {
			t.Errorf("HARMLESS: %s: %d succeed and %d fail, but without a gate %d and %d",
				name, got, failed, want, inevitable)
		}
	}
}

// The window follows further callers after the latency has risen, whether it is above or below that of a short queue.
func TestWindowGrowsAfterTheLatency(t *testing.T) {
	for name, m := range map[string]model{
		"above the bound":  {callers: 10, newcomers: 40, other: 700 * ms, timeout: 5 * time.Second},
		"far above":        {callers: 10, newcomers: 10, other: 1500 * ms, timeout: 5 * time.Second},
		"just below":       {callers: 4, newcomers: 16, other: 560 * ms, timeout: 5 * time.Second},
		"few newcomers":    {callers: 10, newcomers: 3, other: 700 * ms, timeout: 5 * time.Second},
		"at a port":        {callers: 10, newcomers: 40, other: 700 * ms, timeout: time.Hour, patience: 5 * time.Second},
		"a short deadline": {callers: 10, newcomers: 20, other: 450 * ms, timeout: 2 * time.Second},
	} {
		m.programs, m.service, m.path, m.bytes, m.length = 1, ms/100, 20*ms, 100, 200*time.Second
		got, failed := m.play()
		m.isOpen, m.patience = true, 0
		want, _ := m.play()
		t.Logf("%s: %d succeed and %d fail; without a gate %d succeed", name, got, failed, want)
		if got < want*9/10 {
			t.Errorf("GOODPUT: %s: %d calls succeed, but the ring carries %d", name, got, want)
		}
	}
}

// A change of the ring releases no call that waits, and only a window of the calls that come after it.
func TestResetKeepsAWindow(t *testing.T) {
	now := time.Unix(1, 0)
	for before, want := range map[int]int{0: resetBytes, 1000: startBytes} {
		var g Gate[int]
		g.Prime(now, ms)
		add := func(calls int) {
			for range calls {
				g.Add(now, &Call[int]{Bytes: 1 << 10, Deadline: now.Add(5 * time.Second)})
			}
			for g.Next(now, true) != nil {
			}
		}
		add(before)
		g.Reset()
		add(1000)
		if g.bytes != want {
			t.Errorf("GOODPUT: with %d calls before the change, %d bytes are in flight, want %d", before, g.bytes, want)
		}
	}
}

// Calls that wait only because of their timeout enter in their order, whatever their deadlines.
func TestTimeoutPassesNoCallOver(t *testing.T) {
	var g Gate[int]
	now := time.Unix(1, 0)
	for i := range 100 {
		c := &Call[int]{Owner: i, Bytes: maxCounted, Timeout: time.Second}
		if i%2 == 0 {
			c.Deadline = now.Add(time.Duration(1+i) * time.Hour)
		}
		g.Add(now, c)
	}
	for want := range 100 {
		c := g.Next(now, true)
		if c == nil || c.Owner != want || g.Next(now, true) != nil {
			t.Fatalf("HARMLESS: %+v enters, want only call %d", c, want)
		}
		now = now.Add(500 * ms)
		g.Answer(now, c)
	}
}

// After a timeout, the ring may still carry the call, so the gate starts again with its smallest window.
func TestTimeoutShrinksTheWindow(t *testing.T) {
	var g Gate[int]
	now := time.Unix(1, 0)
	for range 1000 {
		g.Add(now, &Call[int]{Bytes: startBytes / 4, Timeout: 5 * time.Second})
	}
	var flight []*Call[int]
	admit := func() {
		for c := g.Next(now, true); c != nil; c = g.Next(now, true) {
			flight = append(flight, c)
		}
	}
	for admit(); g.bytes < 4*startBytes; admit() {
		now = now.Add(ms)
		g.Answer(now, flight[0])
		flight = flight[1:]
	}
	now = now.Add(5 * time.Second)
	for _, c := range flight {
		g.TimeOut(c)
	}
	admit()
	if g.bytes != startBytes {
		t.Errorf("GOODPUT: after the timeouts, %d bytes are in flight, want %d", g.bytes, startBytes)
	}
}
