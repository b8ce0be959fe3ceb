// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"errors"
	"testing"
	"testing/synctest"

	"evensong/client"
	"evensong/internal/proto/update"
)

// A copy stops when an import has replaced its state machine. A call that is under way must not reach the new one.
func TestStoppedCopyKeepsItsCondition(t *testing.T) {
	f := &machineCopy{replay: &replay{}}
	start := func(born uint64) error {
		return f.advance(&logEntry{start: true, first: []logEntry{{key: update.BornKey, at: born}}})
	}
	if err := start(7); err != nil {
		t.Fatal(err)
	}
	if err := start(9); !errors.Is(err, ErrStopped) || !errors.Is(err, errRestored) {
		t.Fatalf("RESTORED: the copy gets %v", err)
	}
	if version := f.same()[0].Version; version != 7 {
		t.Errorf("its operations go to the state machine of position %d", version)
	}
}

// An operation can be refused before the copy knows what has become of its state machine. Its error has the reason.
func TestLateOperationHasReason(t *testing.T) {
	for _, want := range []error{errDeleted, errRestored} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1)
			s, cable := c.open(), &Cable{To: c.dial}
			away, err := Open(t.Context(), "a:1", "test", WithClient(client.WithDialFunc(cable.Dial)))
			if err != nil {
				t.Fatal(err)
			}
			defer away.Close()
			o := openNotes(t, away)
			cable.Pull()
			late := make(chan error)
			go func() {
				_, err := o.Do(t.Context(), note{})
				late <- err
			}()
			synctest.Wait()
			err = s.DeleteMachine(t.Context(), "notes")
			if err != nil {
				t.Fatal(err)
			}
			if errors.Is(want, errRestored) {
				openNotes(t, s)
			}
			cable.Plug()
			err = <-late
			if !errors.Is(err, want) || !errors.Is(o.Err(), want) {
				t.Errorf("REASON: the operation gets %v, and the copy %v, want %v", err, o.Err(), want)
			}
		})
	}
}
