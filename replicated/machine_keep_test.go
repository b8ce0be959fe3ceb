// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
	"evensong/replicated"
)

// A meter sums its operations, and panics at a negative one.
type meter struct{ Sum int }

func newMeter() *meter { return &meter{} }

func (m *meter) Apply(_ replicated.Moment, amount int) int {
	if amount < 0 {
		panic("negative amount")
	}
	m.Sum += amount
	return m.Sum
}

func (m *meter) Answer(replicated.Share, string) int { return m.Sum }

type keptMeter = replicated.Object[*meter, int, int]

// add checks the sum after an operation.
func (s *studio) add(o *keptMeter, amount, want int) {
	s.Helper()
	got, err := o.Do(s.Context(), amount)
	peeked := 0
	o.Peek(func(m *meter) { peeked = m.Sum })
	if err != nil || got != want || peeked != want || o.Err() != nil {
		s.Fatalf("KEEP: the sum is %d, and %d by Peek, want %d: %v, %v", got, peeked, want, err, o.Err())
	}
}

func (s *studio) wantProbe(want int) {
	s.Helper()
	w := httptest.NewRecorder()
	s.daemon.MetricsHandler().ServeHTTP(w, httptest.NewRequestWithContext(s.Context(), "GET", "/readyz?machines=true", nil))
	if w.Code != want {
		s.Errorf("KEEP: the probe answers %d, want %d: %s", w.Code, want, w.Body)
	}
}

// wantCallsToFail checks all calls with a context.
func (s *studio) wantCallsToFail(ctx context.Context, o *keptMeter, want error) {
	s.Helper()
	_, errDo := o.Do(ctx, 1)
	_, errAsk := replicated.Ask(ctx, o, "")
	read := func(*meter) { s.Error("KEEP: a read has got a state") }
	for _, err := range []error{errDo, errAsk, o.Read(ctx, read), o.ReadKey(ctx, "k", read), o.Upgrade(ctx)} {
		if !errors.Is(err, want) || errors.Is(err, replicated.ErrUnknown) {
			s.Errorf("KEEP: a call returns %v, want %v", err, want)
		}
	}
}

// The object outlasts both kinds of restores, and a recovery. So does a call of Wait.
func TestKeepReopens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), newTrio(t)
		var reopenings atomic.Int32
		o := replicated.KeepMachine(c.open(), "meter", newMeter, func() { reopenings.Add(1) })
		waited := make(chan error, 1)
		go func() { waited <- o.Wait(ctx, func(m *meter) bool { return m.Sum > 100 }) }()
		c.add(o, 1, 1)
		var backup bytes.Buffer
		c.must(c.daemon.Export(ctx, &backup, daemon.ExportOptions{}))
		c.add(o, 10, 11)
		for _, how := range []daemon.ImportOptions{{Exact: true}, {Replace: true}} {
			c.must(c.daemon.Import(ctx, bytes.NewReader(backup.Bytes()), how))
			synctest.Wait()
			c.add(o, 2, 3)
		}
		c.loseQuorum()
		c.recover()
		time.Sleep(time.Second)
		c.add(o, 100, 103)
		c.must(<-waited)
		c.wantProbe(http.StatusOK)
		if n := reopenings.Load(); n != 3 {
			t.Errorf("KEEP: %d reopenings, want 3", n)
		}
		c.must(c.daemon.Import(ctx, &backup, daemon.ImportOptions{Replace: true}))
		synctest.Wait()
		c.wantProbe(http.StatusServiceUnavailable) // until the pause is over
		c.must(c.daemon.Close())
		<-o.Done()
		c.wantCallsToFail(ctx, o, client.ErrClosed)
	})
}

// A member sets up its object long before the cluster has data.
func TestKeepBeforeQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &studio{T: t}
		s.daemon = testdaemon.New(t).Start(daemon.Config{Join: true, Logger: slog.New(slog.DiscardHandler)})
		began := time.Now()
		space, err := s.daemon.Space("studio")
		s.must(err)
		o := replicated.KeepMachine(space, "meter", newMeter, nil)
		if took := time.Since(began); took > 0 {
			t.Errorf("KEEP: Space and KeepMachine take %v", took)
		}
		time.Sleep(time.Second)
		s.wantProbe(http.StatusServiceUnavailable)
		s.wantCallsToFail(t.Context(), o, replicated.ErrNoMajority)
		short, cancel := context.WithTimeout(t.Context(), 6*time.Second)
		defer cancel()
		s.wantError(o.Wait(short, func(*meter) bool { return true }), "deadline exceeded")

		other, err := s.daemon.Space("other")
		s.must(err)
		closed := replicated.KeepMachine(other, "meter", newMeter, nil)
		s.must(other.Close())
		s.wantCallsToFail(t.Context(), closed, client.ErrClosed)
		s.wantCallsToFail(t.Context(), replicated.KeepMachine(other, "late", newMeter, nil), client.ErrClosed)

		s.must(s.daemon.ForceBootstrap(t.Context()))
		s.add(o, 1, 1)
		s.wantProbe(http.StatusOK)
	})
}

// Neither a deletion, a panic nor a refusal leads to another copy. Only the faults fail the probe.
func TestKeepEnds(t *testing.T) {
	inStudio(t, func(s *studio) {
		ctx := s.Context()
		wantEnd := func(o *keptMeter, text string, probe int) {
			s.Helper()
			time.Sleep(3 * time.Second)
			if o.Err() == nil {
				s.Fatalf("KEEP: the object continues, want %q", text)
			}
			<-o.Done()
			s.wantError(o.Err(), text)
			s.wantCallsToFail(ctx, o, replicated.ErrStopped)
			s.wantError(o.Wait(ctx, func(*meter) bool { return true }), text)
			s.wantProbe(probe)
		}
		o := replicated.KeepMachine(s.space, "meter", newMeter, nil)
		s.add(o, 1, 1)
		s.must(s.space.DeleteMachine(ctx, "meter"))
		wantEnd(o, "deleted", http.StatusOK)
		last := 0
		o.Peek(func(m *meter) { last = m.Sum })
		if last != 1 {
			s.Errorf("KEEP: the last state has the sum %d", last)
		}

		o = replicated.KeepMachine(s.space, "meter", newMeter, nil)
		s.add(o, 2, 2)
		_, err := o.Do(ctx, -1)
		s.wantError(err, "negative amount")
		wantEnd(o, "negative amount", http.StatusServiceUnavailable)

		o = replicated.KeepMachine(s.space, "meter", newMeter, nil)
		wantEnd(o, "negative amount", http.StatusServiceUnavailable)
		o.Peek(func(*meter) { s.Error("KEEP: Peek has a state without a copy") })
	})
}
