// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"evensong/internal/proto/slots"
	"evensong/internal/proto/update"
	"evensong/internal/shared/shm"
)

// A program asks its daemon in each case in which the page does not show that its copy is new enough.
func TestIsLatest(t *testing.T) {
	const ahead, data, position = time.Hour, 7, 100 // of the daemon's clock, and of the copy
	for _, c := range []struct {
		name string
		left time.Duration // of the lease
		page shm.Values
		old  bool // the copy does not follow
		want bool
	}{
		{"as new", time.Minute, shm.Values{Epoch: data, Position: position}, false, true},
		{"newer", time.Minute, shm.Values{Epoch: data, Position: position - 1}, false, true},
		{"older", time.Minute, shm.Values{Epoch: data, Position: position + 1}, false, false},
		{"an update is under way", time.Minute, shm.Values{Epoch: data, Position: 1<<64 - 1}, false, false},
		{"other data", time.Minute, shm.Values{Epoch: data + 1, Position: 1}, false, false},
		{"not whole", time.Minute, shm.Values{Epoch: data, Position: position}, true, false},
		{"the lease has ended, and the daemon is paused", -time.Nanosecond, shm.Values{Epoch: data, Position: position}, false, false},
		{"no lease", -clock() - ahead, shm.Values{}, false, false},
	} {
		w := shm.NewWriter(make([]byte, shm.Size))
		n := &nearby{page: w.Reader()}
		n.glance.Store(&glance{until: -1})
		n.counts.Store(shm.CountsTicks())
		n.epoch.Store(data)
		n.shown.Store(position)
		n.ahead.Store(unknownClock)
		s, o := &Space{}, &object{}
		s.leased = true
		s.nearby.Store(n)
		o.follows.Store(true)
		w.Show(shm.Values{Until: clock() + ahead + time.Minute, Epoch: data, Position: position}, slots.Effects{})
		if s.isLatest(o, "k") {
			t.Errorf("%s: the program does not know the daemon's clock", c.name)
		}
		n.ahead.Store(int64(ahead))
		if !s.isLatest(o, "k") {
			t.Errorf("%s: not before either", c.name)
		}
		o.follows.Store(!c.old)
		c.page.Until = clock() + ahead + c.left
		w.Show(c.page, slots.Effects{})
		if got := s.isLatest(o, "k"); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

// updateLog is a log for a slots.Marker.
type updateLog [][]byte

func (l updateLog) Len() update.Position            { return update.Position(len(l)) }
func (l updateLog) Update(p update.Position) []byte { return l[p] }

// While a put is under way, only the reads of its key and of its whole map ask the daemon.
func TestIsLatestBySlots(t *testing.T) {
	var marker slots.Marker
	var fx slots.Effects
	secret := marker.AddReader(1, "shop", rand.New(rand.NewPCG(1, 2)))
	put := update.Operation{Client: 1, Number: 1, Space: "shop", Object: "m"}
	log := updateLog{nil, put.AppendPut(nil, "a", nil)}
	marker.Follow(log[:0], 0, &fx)
	marker.Follow(log, 0, &fx)
	w := shm.NewWriter(make([]byte, shm.Size))
	w.Show(shm.Values{Until: clock() + time.Hour, Position: 2}, fx)
	n := &nearby{page: w.Reader()}
	n.glance.Store(&glance{until: -1})
	n.shown.Store(1)
	s := &Space{name: "shop"}
	s.leased = true
	s.nearby.Store(n)
	m := &object{kind: update.Map, name: "m"}
	m.follows.Store(true)
	transaction := func(keys ...string) bool {
		tx := &Tx{space: s, reads: map[place]read{}}
		for _, key := range keys {
			tx.reads[place{"m", key}] = read{object: m}
		}
		return tx.isLatest()
	}
	for _, c := range []struct {
		secret slots.Secret
		want   string
	}{
		{slots.Secret{1, 1}, "true true true true true true"}, // no daemon would leave the floor so low for it
		{secret, "false true false true false true"},
		{slots.Secret{}, "false false false false false false"},
	} {
		s.handleSecret(c.secret)
		counter := &object{kind: update.Counter, name: "n"}
		got := fmt.Sprint(s.isLatest(m, "a"), s.isLatest(m, "b"), s.isLatest(m, ""), s.isLatest(counter, ""),
			transaction("b", "a", "c"), transaction("b", "c"))
		if got != c.want {
			t.Errorf("DATA-10: with the secret %v: got %s, want %s", c.secret, got, c.want)
		}
	}
}
