// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
	"evensong/internal/server/wal"
)

// A log that cannot be compared stays readable in a copy, which has a notice. Without room, only the notice stays.
func TestUncomparedCopy(t *testing.T) {
	state := t.TempDir()
	data := filepath.Join(state, DataDir)
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	var kept []string
	volume := &StateDir{Path: state, Copies: OpenCopies(state)}
	volume.Kept = func(_ CopyKind, path string) { kept = append(kept, path) }
	w, _, err := Open(Config{Files: wal.Folder(data), Volume: volume, ID: 1, Durable: true, Slack: persist.Slack})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Log().Close()
	for i, entry := range []string{"\x00old", "\x00new"} {
		entries := slices.Values([][]byte{[]byte(entry)})
		change := &replica.Change{Epoch: 2, Whole: true, Uncompared: i > 0, Entries: entries}
		if r := w.Write(0, &persist.Write{Change: change, Version: uint64(i + 1)}); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	if len(kept) != 1 || len(volume.Copies.Notices()) != 1 {
		t.Fatalf("the copies are %v, with the notices %v", kept, volume.Copies.Notices())
	}
	old, err := wal.Read(wal.Folder(kept[0]))
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := replica.New(replica.Config{}, old).Entry(0); string(got) != "old" {
		t.Errorf("the copy has the update %q", got)
	}

	change := &replica.Change{Epoch: 2, Whole: true, Uncompared: true, Entries: slices.Values([][]byte{{0}})}
	r := w.Write(0, &persist.Write{Change: change, Version: 3, Discard: true, NoCopy: true})
	notices := OpenCopies(state).Notices()
	if r.Err != nil || len(notices) != 2 || len(logFiles(notices[1].Path)) > 0 {
		t.Errorf("want a second notice, without a log: %v, %v", notices, r.Err)
	}
}
