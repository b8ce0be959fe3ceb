// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
	"evensong/replicated"
)

func TestDiskBeginsWithAllMembers(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b := s.begin("a", &tape{}), s.begin("b", &tape{})
		s.wantProblem(`start ["c"]`)
		s.wantError(a.outcome(), "deadline exceeded", `needs all its members`)
		s.wantError(b.outcome(), "deadline exceeded")
		s.wantProblem("has stopped")
		a, b, c := s.openAll()
		s.wantProblem("!state machine")
		s.write(a, 50)
		s.wantEqual(50, a, b, c)
		s.stop(a)
		if state := a.tape.state(); state.synced.Mark != state.committed.Mark {
			s.Error("Close has not synced the store")
		}
		s.wantEqual(50, s.open("a", a.tape), b)
	})
}

// Empty members do not begin beside a store with data, whether it starts first or last.
func TestDiskAdoptsContent(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		ctx, none := s.Context(), replicated.AdoptOptions{}
		b := s.begin("b", &tape{})
		a := s.begin("a", tapeOf(reel{replicated.Unmarked, []string{"1", "2"}}))
		s.wantProblem("call AdoptStore")
		s.wantError(s.operator.AdoptStore(ctx, "tape", "b", none), "is empty", `"a" has content without a mark`)
		s.wantError(s.operator.AdoptStore(s.within(time.Second), "tape", "a", none), `["c"] may have newer stores`)
		s.wantError(s.operator.AdoptStore(s.within(time.Second), "tape", "x", none), `0 programs with the name "x"`)
		c := s.begin("c", &tape{})
		s.must(s.operator.AdoptStore(ctx, "tape", "a", none))
		s.must(errors.Join(a.outcome(), b.outcome(), c.outcome()))
		s.write(c, 1)
		s.wantEqual(3, a, b, c)
		s.wantError(s.operator.AdoptStore(ctx, "tape", "b", none), "exists, so nothing has changed")
		s.stop(a)
		s.wantRefusal("a", tapeOf(reel{replicated.Unmarked, []string{"old"}}), "without a mark")
	})
}

// In a move from Raft, only the operator knows which store is the newest.
func TestDiskAdoptionBesideUnmarked(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		for _, name := range []string{"a", "b", "c"} {
			s.begin(name, tapeOf(reel{replicated.Unmarked, []string{name}}))
		}
		time.Sleep(time.Second)
		s.wantError(s.operator.AdoptStore(s.Context(), "tape", "a", replicated.AdoptOptions{}), "may be newer")
	})
}

// After OpenDiskMachine has failed, the program may close its store.
func TestDiskOpeningEndsBesideHang(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, _, c := s.openAll()
		s.stop(c)
		s.write(a, 1)
		block, release := s.hang()
		c.tape.edit(func(t *tapeState) { t.onApply = func(row) error { block(); return nil } })
		s.wantError(s.begin("c", c.tape).outcome(), "operation 1 hangs", "restart the program")
		c.tape.edit(func(t *tapeState) { t.onSync = func() { s.Error("Sync runs after the opening has failed") } })
		release()
		time.Sleep(time.Second)
	})
}

// No operation is acknowledged while only one store has the adopted state.
func TestDiskAdoptionWaitsForCopies(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a := s.begin("a", tapeOf(reel{replicated.Unmarked, []string{"1"}}))
		s.must(s.operator.AdoptStore(s.Context(), "tape", "a", replicated.AdoptOptions{Force: true}))
		s.must(a.outcome())
		_, err := a.Do(s.within(time.Minute), row{})
		s.wantError(err, "fewer than 2 stores have a copy")
		s.wantProblem("too few stores")
		b := s.open("b", &tape{})
		s.write(a, 1)
		s.wantEqual(2, a, b)
		s.wantProblem("!too few stores")
	})
}

func TestDiskRollsBackToBackup(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		ctx := s.Context()
		a, b, c := s.openAll()
		s.write(a, 3)
		backup := a.tape.state().committed
		s.write(a, 3)
		s.wantEqual(6, a, b, c)
		s.must(s.operator.DeleteMachine(ctx, "tape"))
		for _, p := range []*player{a, b, c} {
			<-p.Done()
			s.wantError(p.Err(), "deleted")
		}
		a, newer := s.begin("a", tapeOf(backup)), s.begin("b", b.tape)
		c = s.begin("c", &tape{})
		time.Sleep(time.Second)
		s.wantError(s.operator.AdoptStore(ctx, "tape", "a", replicated.AdoptOptions{}),
			`"b" may be newer`, `"a" has index 3`, `"b" has index 6`, `"c" is empty`)
		s.must(s.operator.AdoptStore(ctx, "tape", "a", replicated.AdoptOptions{Force: true}))
		s.wantError(newer.outcome(), "has begun without this store")
		s.must(errors.Join(a.outcome(), c.outcome()))
		s.write(a, 50)
		s.wantRefusal("b", b.tape, "has begun without this store")
		s.wantEqual(53, a, c, s.open("b", &tape{}))
	})
}

func (s *studio) export() []byte {
	s.Helper()
	var b bytes.Buffer
	s.must(s.daemon.Export(s.Context(), &b, daemon.ExportOptions{WithoutDiskMachines: true}))
	return b.Bytes()
}

// After an import of an old log, no older store serves while a member has a newer one. That one stays refused after the
// log has passed it, also without its notes.
func TestDiskAfterImport(t *testing.T) {
	for name, o := range map[string]daemon.ImportOptions{"exact": {Exact: true}, "replace": {Replace: true}} {
		t.Run(name, func(t *testing.T) {
			inStudio(t, daemon.Config{}, func(s *studio) {
				a, b, c := s.openAll()
				s.write(a, 40)
				s.wantEqual(40, a, b, c)
				s.stop(b, c)
				export := s.export()
				s.write(a, 1)
				s.must(s.operator.DeleteMachine(s.Context(), "tape"))
				s.must(s.daemon.Import(s.Context(), bytes.NewReader(export), o))
				<-a.Done()
				s.wantError(a.Err(), "open it again")

				b, c = s.begin("b", b.tape), s.begin("c", c.tape)
				s.wantRefusal("a", a.tape, "has 41 operations, but the daemons' log ends at 40")
				s.wantProblem(`members ["a"] may have newer stores`)
				empty := s.open("a", &tape{})
				s.must(errors.Join(b.outcome(), c.outcome()))
				s.stop(empty)
				s.write(b, 1)
				s.wantRefusal("a", a.tape, "log has lost")
				s.write(b, 60)
				s.must(os.RemoveAll(filepath.Join(s.dir, "a")))
				s.wantRefusal("a", a.tape, "log has lost")
				s.wantEqual(101, b, c, s.open("a", empty.tape))
				if n := b.tape.state().restores + c.tape.state().restores; n != 0 {
					s.Errorf("current stores have needed %d transfers", n)
				}
			})
		})
	}
}

// An import keeps the log of a machine that exists, and its copies continue to serve.
func TestDiskOutlastsImport(t *testing.T) {
	modes := map[string]daemon.ImportOptions{"exact": {Exact: true}, "replace": {Replace: true}, "plain": {}}
	for name, o := range modes {
		t.Run(name, func(t *testing.T) {
			inStudio(t, daemon.Config{}, func(s *studio) {
				a, b, c := s.openAll()
				s.write(a, 40)
				export := s.export()
				s.write(a, 41)
				s.must(s.daemon.Import(s.Context(), bytes.NewReader(export), o))
				s.write(b, 40)
				s.wantEqual(121, a, b, c)
			})
		})
	}
}

// Members that wait for a lost log continue when an import brings it back.
func TestDiskWaitsForImport(t *testing.T) {
	for name, o := range map[string]daemon.ImportOptions{"exact": {Exact: true}, "plain": {}} {
		t.Run(name, func(t *testing.T) {
			inStudio(t, daemon.Config{}, func(s *studio) {
				a, b, c := s.openAll()
				s.write(a, 40)
				s.stop(a, b, c)
				export := s.export()
				s.must(s.operator.DeleteMachine(s.Context(), "tape"))
				a, b = s.begin("a", a.tape), s.begin("b", b.tape)
				c = s.begin("c", c.tape)
				s.wantProblem("the daemons have no log")
				s.must(s.daemon.Import(s.Context(), bytes.NewReader(export), o))
				s.must(errors.Join(a.outcome(), b.outcome(), c.outcome()))
				s.write(c, 1)
				s.wantEqual(41, a, b, c)
			})
		})
	}
}

// A refusal also lasts if nothing in the log shows the loss, as after a restore of all daemons' directories.
func TestDiskRemembersRefusal(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll()
		s.write(a, 1)
		s.wantEqual(1, a, b, c)
		s.stop(c)
		ahead := c.tape.state().committed
		fields := bytes.Fields([]byte(ahead.Mark))
		fields[3] = []byte("5") // the index
		ahead.Mark = string(bytes.Join(fields, []byte(" ")))
		s.wantRefusal("c", tapeOf(ahead), "log ends at 1")
		s.write(a, 60)
		s.wantRefusal("c", tapeOf(ahead), "log has lost")
	})
}

func TestDiskCountsStoreOnce(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, _ := s.openAll()
		twin := s.config("b", "elsewhere")
		twin.Dir = filepath.Join(s.dir, "a")
		s.wantError(s.beginWith(twin, &tape{}).outcome(), "has the identity of this store", `"a"`)
		s.write(a, 1)
		s.wantEqual(1, a, b)
		stores, err := s.operator.Stores(s.Context(), "tape")
		if err != nil || len(stores) != 3 || stores[0].State != "ready" {
			s.Errorf("the stores are %+v, %v", stores, err)
		}
	})
}

func TestDiskAndMemoryRefuseEachOther(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		s.openAll()
		fresh := zero[plainSum]
		_, err := replicated.OpenMachine(s.Context(), s.space(), "tape", fresh)
		s.wantError(err, "open it with OpenDiskMachine")
		s.machine = "tally"
		_, err = replicated.OpenMachine(s.Context(), s.space(), "tally", fresh)
		s.must(err)
		s.wantError(s.begin("a", &tape{}).outcome(), "open it with OpenMachine")
	})
}

func TestDiskChecksConfiguration(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		file := filepath.Join(s.dir, "file")
		s.must(os.WriteFile(file, nil, 0o600))
		for want, edit := range map[string]func(*replicated.DiskConfig){
			"name is empty":          func(c *replicated.DiskConfig) { c.Name = "" },
			`lacks the Name "d"`:     func(c *replicated.DiskConfig) { c.Name = "d" },
			"a name twice":           func(c *replicated.DiskConfig) { c.Members[1] = "a" },
			"Copies is 4":            func(c *replicated.DiskConfig) { c.Copies = 4 },
			"LogBytes is 64":         func(c *replicated.DiskConfig) { c.LogBytes = 64 },
			"set DiskConfig.Dir":     func(c *replicated.DiskConfig) { c.Dir = "" },
			"DiskConfig.Dir: ":       func(c *replicated.DiskConfig) { c.Dir = file },
			"set Members to create":  func(c *replicated.DiskConfig) { c.Members = nil },
			"set DiskConfig.Streams": func(c *replicated.DiskConfig) { _, c.Streams = c.Streams.Close(), nil },
			"the first result of DiskConfig.ListMembers": func(c *replicated.DiskConfig) {
				c.Members, c.ListMembers = nil, func(ctx context.Context) ([]string, error) {
					<-ctx.Done()
					return nil, ctx.Err()
				}
			},
		} {
			cfg := s.config("a", "a")
			streams := cfg.Streams
			edit(&cfg)
			s.wantError(s.beginWith(cfg, &tape{}).outcome(), want)
			_, err := streams.Accept() // it would block if the streams were open
			s.wantError(err, "closed")
		}
	})
}

func TestDiskNeedsDurableVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &studio{T: t, dir: t.TempDir(), machine: "tape", fixture: testdaemon.New(t)}
		s.daemon = s.fixture.Start(daemon.Config{Voters: []string{"d"}})
		s.wantError(s.begin("a", &tape{}).outcome(), "set StateDir")
	})
}

func TestDiskOpensOnce(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		open := func(ctx context.Context) error {
			cfg := s.config("a", "a")
			cfg.Members = cfg.Members[:1]
			_, err := replicated.OpenDiskMachine(ctx, s.operator, "tape", &tape{}, cfg)
			return err
		}
		s.must(open(s.Context()))
		s.wantError(open(s.Context()), "has it open")
	})
}
