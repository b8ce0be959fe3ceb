// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/replicated"
)

// older writes the entry of an older program. After crash, the entry stays for a lease.
func (s *studio) older(kind update.Kind, object, key string, value []byte) (crash func()) {
	s.Helper()
	crash, err := replicated.Enter(s.Context(), s.space(), kind, object, key, value)
	s.must(err)
	time.Sleep(time.Second)
	return crash
}

// wantUnsupported checks that a call fails within three leases, and names the older program.
func (s *studio) wantUnsupported(name string, call func() error) {
	s.Helper()
	began := time.Now()
	err := call()
	s.wantError(err, name, "rebuild or stop that program")
	if !errors.Is(err, errors.ErrUnsupported) || time.Since(began) > 3*update.MinLease {
		s.Errorf("after %v: %v", time.Since(began), err)
	}
}

func TestMachineBesideOlderProgram(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		do := openOdd(s, "m", false)
		count := func() error {
			_, err := do(s.Context(), "count")
			return err
		}
		open := func(ctx context.Context) error {
			_, err := replicated.OpenMachine(ctx, s.space(), "m", func() *oddState { return new(oddState) })
			return err
		}
		enter := func() func() {
			return s.older(update.Log, "m", update.CopyKey+"old", []byte(`{"Version":2,"Large":true,"Answers":true}`))
		}
		enter()()
		s.must(count())
		enter()()
		s.must(open(s.Context()))

		crash := enter()
		s.wantError(open(s.within(time.Second)), "deadline exceeded", "program old")
		s.wantUnsupported("program old", count)
		s.wantUnsupported("program old", func() error { return open(s.Context()) })
		crash()
		time.Sleep(2 * update.MinLease)
		s.must(count())
	})
}

func TestDiskMachineBesideOlderProgram(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll()
		file := s.backUp(a)
		s.stop(c)
		entry := disklog.Store{ID: 1, Name: "old"}
		crash := s.older(update.Log, s.machine, entry.EntryKey(), entry.Encode())
		s.wantError(a.Restore(s.Context(), bytes.NewReader(file)), `"old" has Evensong 0.7.0`)
		s.wantUnsupported("program old", func() error {
			_, err := a.Do(s.Context(), row{"refused"})
			return err
		})
		s.wantUnsupported("program old", func() error { return s.begin("c", c.tape).outcome() })
		crash()
		c = s.open("c", c.tape)
		s.write(a, 1)
		s.wantEqual(1, a, b, c)
	})
}

// A worker gives up its share beside an older one. It resumes if that one has crashed, and otherwise fails.
func TestSplitBesideOlderProgram(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		var works atomic.Bool
		outcome := inBackground(func() error {
			return s.space().Split(s.Context(), "x", func(ctx context.Context, _ replicated.Share) error {
				works.Store(true)
				<-ctx.Done()
				works.Store(false)
				return nil
			})
		})
		enter := func() func() { return s.older(update.Map, update.SplitPrefix+"x", "old", []byte(`"0123"`)) }
		crash := enter()
		if works.Load() {
			s.Error("OVERLAP: a worker keeps its share beside an older one")
		}
		crash()
		time.Sleep(time.Minute)
		if !works.Load() {
			s.Error("the worker has not resumed")
		}
		enter()
		s.wantUnsupported(`entry "old"`, func() error { return <-outcome })
	})
}
