// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path/filepath"
	"testing"
	"time"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/proto/disklog"
	"evensong/internal/shared/storedir"
	"evensong/replicated"
)

func (s *studio) backUp(p *player) []byte {
	s.Helper()
	var file bytes.Buffer
	s.must(p.Backup(s.Context(), &file))
	return file.Bytes()
}

// A hungStream blocks in each call.
type hungStream func()

func (h hungStream) Read([]byte) (int, error) {
	h()
	return 0, io.EOF
}

func (h hungStream) Write(b []byte) (int, error) {
	h()
	return len(b), nil
}

func inBackground(call func() error) <-chan error {
	outcome := make(chan error, 1)
	go func() { outcome <- call() }()
	time.Sleep(time.Second)
	return outcome
}

func TestDiskBackupOutlivesItsCluster(t *testing.T) {
	var file []byte
	var marks []disklog.Mark
	for range 2 {
		inStudio(t, daemon.Config{}, func(s *studio) {
			a, b, c := s.openAll()
			if file == nil {
				s.write(a, 30)
				file = s.backUp(b)
			}
			s.write(a, 5)
			s.must(c.Restore(s.Context(), bytes.NewReader(file)))
			s.write(b, 1)
			s.wantEqual(31, a, b, c)
			marks = append(marks, disklog.ParseMark(a.tape.state().committed.Mark))
		})
	}
	if marks[0].ID == marks[1].ID {
		t.Errorf("FOREIGN: the stores of both clusters have the ID %x", marks[0].ID)
	}
}

func TestDiskWritesContinueBesideHungBackup(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll()
		block, release := s.hang()
		outcome := inBackground(func() error { return a.Backup(s.Context(), hungStream(block)) })
		s.write(a, 50)
		s.wantEqual(50, a, b, c)
		s.must(a.Backup(s.within(3*time.Minute), io.Discard))
		release()
		s.wantError(<-outcome, "two minutes without data")
	})
}

// A stream that hangs holds neither the store nor the other members.
func TestDiskUploadHangs(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll()
		file := s.backUp(a)
		block, release := s.hang()
		upload := func(ctx context.Context) <-chan error {
			return inBackground(func() error { return a.Restore(ctx, io.MultiReader(bytes.NewReader(file), hungStream(block))) })
		}
		silent := upload(s.Context())
		s.write(b, 50)
		s.wantError(a.Latest(s.within(time.Second)), "it receives a backup")
		s.wantEqual(50, a, b, c)
		late := upload(s.within(1500 * time.Millisecond)) // ends half a second before Close
		s.must(a.Latest(s.within(2 * time.Second)))
		closed := upload(s.Context())
		s.stop(a)
		release()
		s.wantError(<-silent, "two minutes without data")
		if errLate, errClosed := <-late, <-closed; !errors.Is(errLate, context.DeadlineExceeded) ||
			!errors.Is(errClosed, client.ErrClosed) {
			t.Errorf("Restore returns %v after its deadline, and %v after Close", errLate, errClosed)
		}
		s.wantEqual(50, s.open("a", a.tape), b, c)
	})
}

func TestDiskRestoreWaitsForCopies(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll()
		file := s.backUp(a)
		s.write(a, 5)
		s.stop(b, c)
		err := a.Restore(s.within(time.Minute), bytes.NewReader(file))
		s.wantError(err, "fewer than 2 stores have it yet")
		if !errors.Is(err, replicated.ErrUnknown) {
			t.Errorf("the error is no ErrUnknown: %v", err)
		}
		b = s.open("b", b.tape)
		s.write(a, 1)
		s.wantEqual(1, a, b)
	})
}

func TestDiskRestoreKeepsTheVersionOfItsBackup(t *testing.T) {
	var file []byte
	inStudio(t, daemon.Config{}, func(s *studio) {
		next := func() *tape { return &tape{tapeState: tapeState{version: 2}} }
		a, _, _ := s.openAll(next(), next(), next())
		s.write(a, 1)
		file = s.backUp(a)
	})
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll(&tape{tapeState: tapeState{version: 2}})
		s.wantError(a.Restore(s.Context(), bytes.NewReader(file)), "the backup has version 2 of the rules")
		s.stop(b, c)
		b.tape.edit(func(t *tapeState) { t.version = 2 })
		b = s.open("b", b.tape)
		s.must(a.Restore(s.Context(), bytes.NewReader(file)))
		s.wantError(s.begin("c", c.tape).outcome(), "the programs follow version 2")
		s.wantEqual(1, a, b)
	})
}

// If the log has lost operations that a backup has replaced at its host, that backup must not be overwritten.
func TestDiskBackupBesideShorterLogIsRefused(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, _, _ := s.openAll()
		s.write(a, 3)
		s.stop(a)
		dir, mark := filepath.Join(s.dir, "a"), a.tape.state().committed.Mark
		notes, err := storedir.Load(dir, "studio", s.machine)
		s.must(err)
		replaced := disklog.ParseMark(mark)
		replaced.Index++
		notes.SetRestore(&storedir.Restore{Token: 1, Mark: mark, Replaced: replaced.String()})
		s.must(notes.Save(dir))
		s.wantRefusal("a", a.tape, "the daemons' log ends at 3")
	})
}

func TestDiskRestoreAfterTheLossOfAllStores(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll()
		s.write(a, 50)
		file := s.backUp(a)
		s.stop(a, b, c)
		s.must(s.operator.DeleteMachine(s.Context(), s.machine))
		a, b, c = s.openAll()
		s.must(a.Restore(s.Context(), bytes.NewReader(file)))
		s.wantEqual(50, a, b, c)
	})
}

// A host keeps its entry while its store is slow after the record, and removes it when it closes.
func TestDiskRestoreKnowsItsHost(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, _ := s.openAll()
		file := s.backUp(a)
		block, release := s.hang()
		a.tape.edit(func(t *tapeState) {
			t.onRestore = func(r io.Reader) error {
				_, err := io.Copy(io.Discard, r)
				block()
				return errors.Join(err, io.ErrShortWrite)
			}
		})
		outcome := inBackground(func() error { return a.Restore(s.Context(), bytes.NewReader(file)) })
		time.Sleep(time.Minute)
		s.wantProblem(`a restore is under way at "a"`)
		inBackground(func() error {
			return a.space.Lock(s.Context(), "keeps the session", func(ctx context.Context, _ replicated.Token) error {
				<-ctx.Done()
				return nil
			})
		})
		closed := inBackground(a.Close)
		release()
		s.must(<-closed)
		if err := <-outcome; !errors.Is(err, replicated.ErrUnknown) {
			t.Errorf("UNDONE: the record stays, but Restore returns %v", err)
		}
		s.wantProblem("has lost its host")
		s.must(b.Restore(s.Context(), bytes.NewReader(file)))
	})
}

func TestDiskBackupDoesNotTakeACauseForItsEnd(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, _, _ := s.openAll()
		ctx, cancel := context.WithCancelCause(s.Context())
		err := a.Backup(ctx, hungStream(func() {
			cancel(io.EOF)
			time.Sleep(time.Second)
		}))
		s.wantError(err, "EOF")
	})
}

// A store that ignores the error of its upload stops, also if another restore has caused that error.
func TestDiskRestoreStopsAFaultyStore(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, _ := s.openAll()
		file, frozen := s.backUp(a), a.tape.state().committed
		a.tape.edit(func(t *tapeState) {
			t.onRestore = func(r io.Reader) error {
				a.tape.edit(func(t *tapeState) { t.committed = frozen })
				_, err := io.Copy(io.Discard, r)
				return err
			}
		})
		block, release := s.hang()
		outcome := inBackground(func() error {
			return a.Restore(s.Context(), io.MultiReader(bytes.NewReader(file), hungStream(block)))
		})
		s.must(b.Restore(s.Context(), bytes.NewReader(file)))
		release()
		s.wantError(<-outcome, "state machine")
		<-a.Done()
		s.wantError(a.Err(), "let it read until io.EOF first")
	})
}
