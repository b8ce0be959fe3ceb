// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"log/slog"
	"time"

	"evensong/internal/server/goruntime"
)

const (
	// slowAfter is how long the loop must slow the ring before the machine learns it, and slowRepeat the time between
	// two such reports.
	slowAfter  = 3 * time.Second
	slowRepeat = time.Second / 2
	// slowFactor is the factor by which a slow loop lengthens a rotation of the token.
	slowFactor = 10
	// localRotation is about the longest rotation on a local network.
	localRotation = time.Millisecond
)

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

// watchScheduler measures the waits for Go's scheduler until ctx ends. It adapts GOMAXPROCS if the configuration allows
// that, and passes the remaining waits to the loop. See docs/protocol/delay.md.
func (c *core) watchScheduler(ctx context.Context) {
	goruntime.WatchScheduler(ctx, goruntime.SchedulerWatch{
		AdaptProcs:   c.cfg.MaxProcs == goruntime.AutoProcs,
		ProcsChanged: c.noteProcs,
		Sampled:      func(s goruntime.SchedulerSample) { c.mail.post(func() { c.judgeWait(s) }) },
	})
}

// noteProcs logs a change of GOMAXPROCS. It runs outside the loop.
func (c *core) noteProcs(from, to int) {
	text := "GOMAXPROCS is raised, because busy goroutines delay the daemon"
	if to < from {
		text = "GOMAXPROCS is lowered, because fewer goroutines are busy"
	}
	c.mail.post(func() { c.note(slog.LevelInfo, text, slog.Int("from", from), slog.Int("to", to)) })
}

// judgeWait tells the machine while the loop's waits slow the ring.
func (c *core) judgeWait(s goruntime.SchedulerSample) {
	if c.stopped {
		return
	}
	trip := c.node.NetworkTrip(c.now)
	isDistant := trip > 2*s.Wait // a streak can begin before the first measurement
	isLong := s.IsCrowded() && s.Wait >= c.slow.limit(trip) && !isDistant
	if !c.slow.shouldReport(c.now, isLong) {
		return
	}
	if !c.slow.isLogged {
		c.slow.isLogged = true
		c.note(slog.LevelWarn, "busy goroutines of this program delay the daemon, so the other daemons may continue "+
			"without it. Limit the goroutines that compute at once, set Config.MaxProcs above their number, or run "+
			"the daemon in a separate process",
			slog.Duration("wait", s.Wait.Round(time.Millisecond)), slog.Int("goroutines", s.Demand),
			slog.Int("gomaxprocs", s.Procs))
	}
	c.node.HandleSlow(c.now, &c.fx)
	c.perform()
}
