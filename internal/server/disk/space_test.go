// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"path/filepath"
	"testing"

	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
	"evensong/internal/server/wal"
)

// sized is a state directory whose free space a test sets.
type sized struct {
	StateDir
	free int64
}

func (s *sized) Space() (free, size int64) { return s.free, 100 << 30 }

// Another program fills the disk for less than a second. Only a write sees that, and the machine must learn of the end.
func TestRefillAfterShortFill(t *testing.T) {
	volume := &sized{StateDir: StateDir{Path: t.TempDir()}, free: 50 << 30}
	err := volume.MakeDir()
	if err != nil {
		t.Fatal(err)
	}
	files := wal.Folder(filepath.Join(volume.Path, DataDir))
	w, _, err := Open(Config{Files: files, Volume: volume, ID: 1, Durable: true, Slack: persist.Slack})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Log().Close()
	w.Refill()
	if w.Refill() || volume.Reserve() != 4<<20 {
		t.Fatalf("an idle disk with much space wakes the daemon, or has a reserve of %d bytes", volume.Reserve())
	}
	volume.free = 0
	result := w.Write(RefillPause, &persist.Write{Change: replica.Nothing()})
	if result.Err != nil || w.Space().Free != 0 {
		t.Fatalf("after a write, the disk has %+v: %v", w.Space(), result.Err)
	}
	volume.free = 50 << 30
	if !w.Refill() || w.Space().Starved {
		t.Errorf("the machine does not learn of %+v", w.Space())
	}
	if w.Refill() {
		t.Error("the daemon does not go back to sleep")
	}
}
