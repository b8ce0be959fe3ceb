// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/frame"
)

const watched = "#r#d"

// moodyDaemon accepts one session. Its fields say how it treats that session, and later handshakes.
type moodyDaemon struct {
	session, handshakes string
	dials, probes       atomic.Int32
}

func (d *moodyDaemon) option(t *testing.T) Option {
	t.Helper()
	return WithDialFunc(func(context.Context, string, string) (net.Conn, error) {
		isFirst := d.dials.Add(1) == 1
		if !isFirst && d.handshakes == "fail" {
			return nil, fs.ErrNotExist
		}
		ours, theirs := net.Pipe()
		p := &peer{t, theirs}
		if isFirst {
			go d.serve(p)
		} else {
			go d.greet(p)
		}
		return ours, nil
	})
}

func (d *moodyDaemon) greet(p *peer) {
	_, _ = p.nc.Read(make([]byte, frame.MaxConnect))
	switch d.handshakes {
	case "work":
		p.send([]byte("\x05NULL "))
	case "refuse":
		p.send([]byte{ErrQuota.Byte()})
	}
}

func (d *moodyDaemon) serve(p *peer) {
	p.accept(watched)
	switch d.session {
	case "stalls":
		return
	case "sends":
		p.send(regular("#s#d", "g", 0, "unread"))
	}
	for m := p.receive(); m != nil; m = p.receive() {
		d.probes.Add(1)
		if d.session == "denies" {
			p.send(frame.AppendRejectMessage(nil, m.Type, watched, m.Hint, m.Groups, m.Data))
		} else {
			p.send(regular(watched, watched, m.Hint.MessType(), string(m.Data)))
		}
	}
}

// TestWatchdog: a Roamer leaves only a daemon that answers nothing, and its program sees no probe.
func TestWatchdog(t *testing.T) {
	for _, row := range []struct {
		name, session, handshakes string
		options                   []Option
		isLost                    bool
	}{
		{"hung daemon", "stalls", "hang", nil, true},
		{"unreachable host", "stalls", "fail", nil, true},
		{"pings off", "stalls", "hang", []Option{WithPing(0)}, false},
		{"healthy daemon", "works", "hang", nil, false},
		{"long membership change", "stalls", "work", nil, false},
		{"the same at a full daemon", "stalls", "refuse", nil, false},
		{"refused probe", "denies", "work", nil, false},
		{"refused probe, deleted socket", "denies", "fail", nil, false},
		{"no reader", "sends", "work", []Option{WithReceiveQueue(1)}, false},
		{"no reader, deleted socket", "sends", "fail", []Option{WithReceiveQueue(1)}, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &moodyDaemon{session: row.session, handshakes: row.handshakes}
				r, err := Roam(t.Context(), []string{"d:1"}, append(row.options, d.option(t))...)
				if err != nil {
					t.Fatal(err)
				}
				defer r.Close()
				if row.session == "sends" {
					time.Sleep(5 * time.Minute)
					next[*Message](t, r.Conn())
				}
				began := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
				defer cancel()
				ev, err := r.Next(ctx)
				_, isLost := ev.(*Lost)
				isInTime := isLost && time.Since(began) <= 35*time.Second
				if isInTime != row.isLost || (ev != nil && !isInTime) {
					t.Errorf("after %v: %v, %v", time.Since(began), ev, err)
				}
				if row.name == "refused probe" && d.probes.Load() != 1 {
					t.Errorf("the daemon has refused %d probes, want 1", d.probes.Load())
				}
			})
		})
	}
}

// TestRoamerLossIsNoClose: calls that still use the lost session return ErrLost, whether they were blocked or not.
func TestRoamerLossIsNoClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, d := testContext(t), &moodyDaemon{session: "stalls"}
		r, err := Roam(ctx, []string{"d:1"}, d.option(t))
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		old, blocked := r.Conn(), make(chan error, 1)
		go func() {
			var err error
			for err == nil {
				err = r.Send(ctx, "g", make([]byte, 100_000))
			}
			blocked <- err
		}()
		_, err = r.Next(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for _, err := range []error{<-blocked, old.Send(ctx, "g", nil), old.Join(ctx, "g"), old.Leave(ctx, "g")} {
			if !errors.Is(err, ErrLost) || errors.Is(err, ErrClosed) {
				t.Error(err)
			}
		}
	})
}
