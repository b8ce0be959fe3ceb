// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/admin/history"
	"evensong/internal/proto/packet"
	"evensong/internal/server/setup"
	"evensong/internal/server/transport"
	"evensong/internal/testing/testlong"
)

// A faultyConn stalls its daemon, or delays or drops the datagrams that the daemon sends.
type faultyConn struct {
	transport.Conn
	fault     history.Kind
	isOn      atomic.Bool
	random    *rand.Rand
	resumedAt time.Time
}

func (c *faultyConn) Send(sends []packet.Send) {
	for _, s := range sends {
		s.To = slices.Clone(s.To)
		s.Bytes = slices.Clone(s.Bytes)
		send := func() { c.Conn.Send([]packet.Send{s}) }
		switch {
		case !c.isOn.Load():
		case c.fault == history.Late:
			time.AfterFunc(2*time.Second, send)
			continue
		case c.fault == history.Lossy && c.random.IntN(2) == 0:
			continue
		case c.fault == history.Flapping && time.Since(c.resumedAt) > 500*time.Millisecond:
			time.Sleep(time.Second)
			c.resumedAt = time.Now()
		}
		send()
	}
}

// startFaulty starts voter c of three, with a fault that is off.
func (s *service) startFaulty(fault history.Kind) *faultyConn {
	conn := &faultyConn{fault: fault, random: rand.New(rand.NewPCG(1, 1))}
	s.startWith("c", "abc", func(*Config) {}, func(c *setup.Config) {
		conn.Conn = c.Conn
		c.Conn = conn
	})
	return conn
}

func (s *service) historyOf(name string) history.History {
	h := must(s.members[name].AdminHandler(testToken))
	body := wantAnswer(s.t, h, testToken, "GET /v1/events?limit=1000", 200, "")
	var page history.Page
	s.check(json.Unmarshal([]byte(body), &page))
	return history.History{Daemon: name, Events: page.Events}
}

// nextEvent waits for the next matching event of a member.
func (s *service) nextEvent(name string, match func(*history.Event) bool) *history.Event {
	s.t.Helper()
	for start := time.Now(); time.Since(start) < 5*time.Minute; {
		time.Sleep(time.Second)
		for _, e := range s.historyOf(name).Events {
			if !e.Time.Before(start) && match(&e) {
				return &e
			}
		}
	}
	s.t.Fatal("the event does not come at ", name)
	return nil
}

// A member that stays out returns when its fault ends, or when the quorum needs it. "evensong explain" says why.
func TestReturnIsExplained(t *testing.T) {
	for _, row := range []struct {
		fault    history.Kind
		isNeeded bool
		want     string
	}{
		{history.Flapping, false, "is steady again"},
		{history.Flapping, true, "need it"},
		{history.Lossy, false, "is steady again"},
		{history.Lossy, true, "need it"},
		{history.Late, false, "was late"},
		{history.Late, true, "need it"},
	} {
		t.Run(string(row.fault)+", "+row.want, func(t *testing.T) {
			testlong.Case(t, !row.isNeeded, "a long simulation")
			synctest.Test(t, func(t *testing.T) {
				s := newService(t, "")
				s.start("a", "abc")
				s.start("b", "abc")
				conn := s.startFaulty(row.fault)
				s.add("a", 1, 1)
				time.Sleep(5 * time.Second)

				conn.isOn.Store(true)
				s.nextEvent("c", func(e *history.Event) bool { return e.Kind == row.fault })
				time.Sleep(3 * time.Second) // the score decays
				conn.isOn.Store(row.isNeeded)
				if row.isNeeded {
					go s.members["b"].Close()
				}
				merge := s.nextEvent("a", func(e *history.Event) bool { return slices.Contains(e.Joined, "c") })
				time.Sleep(3 * time.Second)
				conn.isOn.Store(false)

				got := history.Causes([]history.History{s.historyOf("a"), s.historyOf("c")}, "a", merge)
				isExplained := slices.ContainsFunc(got, func(f history.Finding) bool {
					return strings.Contains(f.Text, "c had stayed out") && strings.Contains(f.Text, row.want)
				})
				if !isExplained {
					t.Errorf("got %+v", got)
				}
			})
		})
	}
}
