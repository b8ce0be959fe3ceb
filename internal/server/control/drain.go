// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/node"
)

const (
	// drainPoll is how often a drain counts the clients that are still connected.
	drainPoll = 20 * time.Millisecond
	// toldTime is how long the daemon stays after the last client has gone, so that the operator can ask how the drain
	// ended. The answer may take answerTime, because another daemon may pass it on.
	toldTime   = 250 * time.Millisecond
	answerTime = 50 * time.Millisecond
)

// drain is the state of a drain.
type drain struct {
	since, until atomic.Pointer[time.Time] // nil: there is none
	over         chan struct{}             // closed at the end of the drain
	end          api.DrainEnd              // readable once over is closed
	told         chan struct{}             // closed when an operator has learned of the end
	tellOnce     sync.Once                 // closes told
}

// Drain implements admin.Daemon. The daemon accepts no more clients. It leaves the cluster when all clients have
// disconnected, or after wait. Drain returns at once. Another call sets another deadline.
func (c *Control) Drain(_ context.Context, wait time.Duration) error {
	if c.drain.until.Swap(new(time.Now().Add(wait))) != nil {
		return nil
	}
	c.drain.since.Store(new(time.Now()))
	c.host.Refuse()
	c.log().Info("draining: the daemon accepts no new clients, and will stop when all clients have disconnected", "sessions", c.sessions(), "within", wait)
	go c.watchDrain()
	return nil
}

func (c *Control) sessions() int { return int(c.host.Stats().Sessions.Load()) }

// watchDrain waits until the clients have gone or the time is over, and ends the daemon.
func (c *Control) watchDrain() {
	tick := time.NewTicker(drainPoll)
	defer tick.Stop()
	for c.sessions() > 0 && time.Now().Before(*c.drain.until.Load()) {
		select {
		case <-c.host.Over():
			return
		case <-tick.C:
		}
	}
	end := &c.drain.end
	end.Over, end.Names = true, []string{}
	err := c.host.Read(context.Background(), func(m *node.Machine, _ time.Duration) {
		if end.CutOff = c.sessions(); end.CutOff > 0 {
			end.Names = sessionNames(m)
		}
	})
	if err != nil {
		return // the daemon has ended
	}
	c.log().Info("drained; the daemon is stopping", "sessions", end.CutOff, "reason", end.Text())
	close(c.drain.over)
	select {
	case <-c.host.Over():
	case <-c.drain.told:
	case <-time.After(toldTime):
	}
	c.host.LeaveDrained()
}

// namesShown is the number of names in the report about clients that a drain disconnects.
const namesShown = 20

// sessionNames names the first clients.
func sessionNames(m *node.Machine) (names []string) {
	for _, s := range m.SessionPage(0, namesShown) {
		switch {
		case s.Name != "":
			names = append(names, s.Name)
		case s.Peer.IsValid():
			names = append(names, s.Peer.String())
		default:
			names = append(names, fmt.Sprintf("session %d", s.ID))
		}
	}
	return names
}

// draining returns the progress of a drain; nil if there is none.
func (c *Control) draining() *api.DrainState {
	until, since := c.drain.until.Load(), c.drain.since.Load()
	if until == nil || since == nil {
		return nil
	}
	return &api.DrainState{Elapsed: api.Duration(time.Since(*since)), Remaining: api.Duration(max(time.Until(*until), 0)), Sessions: c.sessions()}
}

// Drained implements admin.Daemon.
func (c *Control) Drained(ctx context.Context) (api.DrainEnd, error) {
	select {
	case <-c.drain.over:
		c.drain.tellOnce.Do(func() { time.AfterFunc(answerTime, func() { close(c.drain.told) }) })
		return c.drain.end, nil
	case <-ctx.Done():
	case <-c.host.Over():
	}
	return api.DrainEnd{Names: []string{}}, nil
}
