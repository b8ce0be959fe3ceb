// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// The tests here run in virtual time, so the default limits of seconds and minutes cost nothing.

// TestDialTimeLimit has a daemon that accepts the connection and sends nothing, and a caller without a time limit.
func TestDialTimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		_, err := Dial(context.Background(), "4803@test", silentAfter(t, false))
		if took := time.Since(begin); !errors.Is(err, context.DeadlineExceeded) || took != defaultConnectTimeout {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

// TestCloseTimeLimit has a daemon that neither reads nor ends the session.
func TestCloseTimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, silentAfter(t, true))
		begin := time.Now()
		err := c.Close()
		if took := time.Since(begin); !errors.Is(err, ErrConnectionClosed) || took != defaultCloseTimeout {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

// TestCloseWithoutAnswer has a daemon that reads the disconnect message and keeps its side open. No message is lost, so
// Close returns no error.
func TestCloseWithoutAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, WithCloseTimeout(time.Second), serve(t, func(p *peer) {
			p.accept("#me#d")
			p.drain()
			p.receive()
		}))
		begin := time.Now()
		err := c.Close()
		if took := time.Since(begin); err != nil || took != time.Second {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

// TestIdleSession waits for a day. A session in the Spread protocol has no timers.
func TestIdleSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, serve(t, func(p *peer) {
			p.accept("#me#d")
			p.nc.SetDeadline(time.Time{})
			time.Sleep(24 * time.Hour)
			p.send(regular("#a#d", "g", 1, "good morning"))
			p.drain()
		}))
		if ev, err := c.Next(t.Context()); err != nil || ev.GroupName() != "g" {
			t.Errorf("Next: %v, %v", ev, err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}

// silentAfter plays a daemon that sends nothing after the connect message or after the handshake, until the client
// closes the connection.
func silentAfter(t *testing.T, handshake bool) Option {
	return serve(t, func(p *peer) {
		p.nc.SetDeadline(time.Time{})
		if handshake {
			p.accept("#me#d")
		} else {
			io.ReadFull(p.nc, make([]byte, 5))
		}
		time.Sleep(time.Hour)
	})
}
