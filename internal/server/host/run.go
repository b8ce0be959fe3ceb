// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"
)

// run starts the goroutines and ensures that they all end.
func (h *Host) run(l loop) {
	c := h.core
	c.start = time.Now()
	var side sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	c.dog = newWatchdog(func() time.Duration { return time.Duration(c.stall.Load()) }, &h.stats, func(d time.Duration) {
		h.mail.post(func() {
			c.history.stall(d)
			c.note(slog.LevelWarn, "the daemon got no CPU time",
				slog.Duration("for", d), slog.String("reason", stallReason))
		})
	})
	side.Go(func() { c.dog.run(ctx.Done()) })
	if c.cfg.BesideProgram {
		side.Go(func() { c.watchScheduler(ctx) })
	}
	for _, f := range c.cfg.Background {
		side.Go(func() { f(ctx) })
	}
	c.history.begin()
	if why := h.DataDamage(); why != "" {
		c.history.damage(why)
	}
	for _, n := range h.DataNotices() {
		c.history.loss(n)
	}
	go c.history.log.Run()
	if c.stateDir != nil {
		go c.stateDir.Run()
	}
	go c.data.run()
	if c.disk != nil {
		go c.disk.run()
	}
	go func() {
		defer close(h.done)
		h.err = protect(l.run)
		h.mail.close()
		close(h.over)
		cancel()
		if h.err == nil && h.terminated.Load() {
			h.err = ErrTerminated
		}
		c.history.end(h.err, c.stopped, c.drained)
		c.closePort()
		l.release()
		c.data.close()
		writers := []<-chan struct{}{c.history.log.Done()}
		if c.disk != nil {
			c.disk.close(h.err == nil && c.stopped, h.quit)
			writers = append(writers, c.disk.done)
		}
		if c.stateDir != nil {
			c.stateDir.Close(writers...) // its lock keeps the next daemon away from the last writes
		}
		c.logins.close()
		side.Wait()
		h.releaseProcs()
		if h.err != nil {
			c.note(slog.LevelError, "stopped because of an error", slog.String("reason", h.err.Error()))
		}
		c.notes.close()
	}()
}

// protect turns a panic of the machine into an error. Then the host only releases its resources, and does not continue.
func protect(run func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = &PanicError{Value: v, Stack: debug.Stack()}
		}
	}()
	return run()
}

// Refuse makes the host refuse new clients. Connected ones stay.
func (h *Host) Refuse() {
	h.core.postInput(func(c *core) {
		c.draining = true
		c.turnAway()
		c.m.SetListeners(c.now, nil, &c.fx) // the other daemons stop sending clients here
	})
}

// Leave begins an orderly exit and returns at once: the host informs the cluster and the clients, and then ends.
func (h *Host) Leave() { h.mail.post(h.core.leave) }

// LeaveDrained is Leave at the end of a drain.
func (h *Host) LeaveDrained() {
	h.mail.post(func() {
		h.core.drained = true
		h.core.leave()
	})
}

// Stop ends the host at once and returns without waiting for it.
func (h *Host) Stop() {
	h.stop.Do(func() { close(h.quit) })
	h.mail.post(func() {}) // wakes the loop
}

// Terminate ends the host at once for an operator: Err returns ErrTerminated.
func (h *Host) Terminate() {
	h.terminated.Store(true)
	h.Stop()
}

// Close makes an orderly exit and waits for it, a few seconds at most, or longer while other daemons need its data. It
// returns the result of Err, and may be called again.
func (h *Host) Close() error {
	h.Leave()
	<-h.done
	return h.err
}

// Closing is closed once the host takes no new clients, because it drains or leaves.
func (h *Host) Closing() <-chan struct{} { return h.core.closing }

// Over is closed once the loop has ended.
func (h *Host) Over() <-chan struct{} { return h.over }

// Done is closed when the host has ended. Only a write that hangs can keep the state directory locked after that.
func (h *Host) Done() <-chan struct{} { return h.done }

// Err is nil while the host runs and after an orderly exit, otherwise the error that ended it.
func (h *Host) Err() error {
	select {
	case <-h.done:
		return h.err
	default:
		return nil
	}
}
