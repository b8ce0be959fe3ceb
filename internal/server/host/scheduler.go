// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"log/slog"
	"runtime"
	"runtime/metrics"
	"time"

	"evensong/internal/proto/node"
)

// A host inside a program measures how long a goroutine that wakes up waits for Go's scheduler. The loop has the same
// wait, but cannot measure it, because it does not know when a datagram has arrived. See docs/protocol/delay.md.

const (
	// calmSampling is the time between two samples, and crowdedSampling that time after a crowded one.
	calmSampling    = 250 * time.Millisecond
	crowdedSampling = 20 * time.Millisecond
	// crowdedWait is half of the time after which Go preempts a goroutine.
	crowdedWait = 5 * time.Millisecond
	// crowdedSamples in a row raise GOMAXPROCS. A garbage collection or a burst of short goroutines ends sooner.
	crowdedSamples = 3
	// spareProcs are for the loop, the goroutine that applies updates, and the program's callers.
	spareProcs = 4
	// lowerAfter is how long half of GOMAXPROCS must be enough before the host halves it.
	lowerAfter = 5 * time.Second

	// slowAfter is how long the loop must slow the ring before the machine learns it, and slowRepeat the time between
	// two such reports.
	slowAfter  = 3 * time.Second
	slowRepeat = time.Second / 2
	// slowFactor is the factor by which a slow loop lengthens a rotation of the token.
	slowFactor = 10
	// localRotation is about the longest rotation on a local network.
	localRotation = time.Millisecond
)

// A schedulerSample describes one wake-up of a goroutine.
type schedulerSample struct {
	wait   time.Duration
	demand int // goroutines that run or could run, including the one that measures
	procs  int // GOMAXPROCS
}

// isCrowded reports whether other goroutines have caused a long wait. If Go has a free processor, the operating system
// has caused it, and more processors would not help.
func (s schedulerSample) isCrowded() bool { return s.wait >= crowdedWait && s.demand > s.procs }

// sampleScheduler completes the sample of a goroutine whose timer was due at the given time.
func sampleScheduler(due time.Time) schedulerSample {
	runtime.Gosched() // a timer puts its goroutine at the head of a queue, but the network poller does not
	s := schedulerSample{wait: time.Since(due), procs: runtime.GOMAXPROCS(0)}
	counts := []metrics.Sample{
		{Name: "/sched/goroutines/running:goroutines"}, {Name: "/sched/goroutines/runnable:goroutines"},
	}
	metrics.Read(counts)
	for _, c := range counts {
		s.demand += int(c.Value.Uint64())
	}
	return s
}

// A procsPolicy derives GOMAXPROCS from samples.
type procsPolicy struct {
	crowded  int           // samples in a row
	neededAt time.Duration // when the program last needed more than half of GOMAXPROCS
}

// wanted records a sample, and returns the GOMAXPROCS that the program needs.
func (p *procsPolicy) wanted(now time.Duration, s schedulerSample) int {
	if s.isCrowded() {
		p.crowded++
	} else {
		p.crowded = 0
	}
	if s.demand > s.procs/2 {
		p.neededAt = now
	}
	switch {
	case p.crowded >= crowdedSamples:
		return s.demand + s.demand/3 + spareProcs // the garbage collector takes a quarter of the processors
	case now-p.neededAt >= lowerAfter:
		p.neededAt = now
		return s.procs / 2
	}
	return s.procs
}

// A slowStreak is a series of samples with long waits. One short wait does not end it, because Go's scheduler sometimes
// takes a goroutine out of turn. The zero value has no samples.
type slowStreak struct {
	reportAt time.Duration // when the next report is due
	rotation time.Duration // of the token, before the streak
	wasShort bool          // the last wait was short
	isLogged bool
}

// limit returns the shortest wait that is long. It ignores the round trip during a streak, which includes the waits.
func (k *slowStreak) limit(roundTrip time.Duration) time.Duration {
	if k.reportAt == 0 {
		k.rotation = max(roundTrip, localRotation)
	}
	return slowFactor * k.rotation
}

// shouldReport records a sample, and says whether the machine must learn that the loop is slow.
func (k *slowStreak) shouldReport(now time.Duration, isLong bool) bool {
	if !isLong && k.wasShort {
		*k = slowStreak{}
	}
	k.wasShort = !isLong
	if isLong && k.reportAt == 0 {
		k.reportAt = now + slowAfter
	}
	if !isLong || now < k.reportAt {
		return false
	}
	k.reportAt = now + slowRepeat
	return true
}

// watchScheduler takes samples until ctx ends. It adapts GOMAXPROCS if the configuration allows that, and passes the
// remaining waits to the loop.
func (c *core) watchScheduler(ctx context.Context) {
	var policy procsPolicy
	calm := crowdedSamples // samples since the last crowded one
	for {
		pause := calmSampling
		if calm == 0 {
			pause = crowdedSampling
		}
		due := time.Now().Add(pause)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		s := sampleScheduler(due)
		if c.cfg.MaxProcs == AutoProcs {
			c.adaptProcs(s, policy.wanted(time.Since(c.start), s))
		}
		calm = min(calm+1, crowdedSamples)
		if s.isCrowded() {
			calm = 0
		}
		if calm < crowdedSamples { // after that, the streak has ended, and the loop can sleep
			c.mail.post(func() { c.judgeWait(s) })
		}
	}
}

// adaptProcs moves GOMAXPROCS toward wanted, and logs a change. It runs outside the loop.
func (c *core) adaptProcs(s schedulerSample, wanted int) {
	n := moveProcs(s.procs, wanted)
	if n == s.procs {
		return
	}
	text := "GOMAXPROCS is raised, because busy goroutines delay the daemon"
	if n < s.procs {
		text = "GOMAXPROCS is lowered, because fewer goroutines are busy"
	}
	c.mail.post(func() { c.note(slog.LevelInfo, text, slog.Int("from", s.procs), slog.Int("to", n)) })
}

// judgeWait tells the machine while the loop's waits slow the ring.
func (c *core) judgeWait(s schedulerSample) {
	m, isNode := c.m.(*node.Machine)
	if !isNode || c.stopped {
		return
	}
	trip := m.NetworkTrip(c.now)
	isDistant := trip > 2*s.wait // a streak can begin before the first measurement
	isLong := s.isCrowded() && s.wait >= c.slow.limit(trip) && !isDistant
	if !c.slow.shouldReport(c.now, isLong) {
		return
	}
	if !c.slow.isLogged {
		c.slow.isLogged = true
		c.note(slog.LevelWarn, "busy goroutines of this program delay the daemon, so the other daemons may continue "+
			"without it. Limit the goroutines that compute at once, set Config.MaxProcs above their number, or run "+
			"the daemon in a separate process",
			slog.Duration("wait", s.wait.Round(time.Millisecond)), slog.Int("goroutines", s.demand),
			slog.Int("gomaxprocs", s.procs))
	}
	m.HandleSlow(c.now, &c.fx)
	c.perform()
}
