// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/machines"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/replicated"
)

// older writes the entry of an older program. After crash, the entry stays for a lease.
func (s *studio) older(object, key string, value []byte) (crash func()) {
	s.Helper()
	old, err := &space{}, error(nil)
	old.Space, err = s.daemon.Open(s.Context(), "studio", old.option(machines.Limits{}))
	s.must(err)
	s.Cleanup(func() { _ = old.Close() })
	old.inside.Host().KeepSession()
	w := update.Write{Do: update.WriteEphemeral, Kind: update.Log, Object: object, Key: key, Value: value}
	_, err = old.inside.Host().Transact(s.Context(), nil, []update.Write{w})
	s.must(err)
	time.Sleep(time.Second)
	return func() { time.AfterFunc(update.MinLease, func() { _ = old.Close() }) }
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
			return s.older("m", update.CopyKey+"old", []byte(`{"Version":2,"Large":true,"Answers":true}`))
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
		crash := s.older(s.machine, entry.EntryKey(), entry.Encode())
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
