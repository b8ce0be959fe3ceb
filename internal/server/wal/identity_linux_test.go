// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"evensong/internal/proto/replica"
)

// Only the files that the killed process has written are above doubt. A copy of them is not, even in their place.
func TestCopyOfKilledLog(t *testing.T) {
	dir := Folder(t.TempDir())
	l, _, err := Open(dir, 7)
	s := &state{epoch: 1, log: []string{"\x00", string(make([]byte, 2*pageBytes))}}
	if err != nil || l.Write((&state{epoch: 1, log: s.log[:1]}).whole(0)) != nil || l.Write(s.since(1)) != nil {
		t.Fatal("cannot write the log: ", err)
	}
	l.Close()
	segment := l.segments[0].name()
	must(t, os.Truncate(dir.path(segment), pageBytes))
	want := func(dir Folder, health replica.Health, what string) {
		t.Helper()
		_, mem, err := Open(dir, 7)
		if err != nil || healthOf(mem) != health {
			t.Errorf("%s: the log is %v, want %v: %v", what, healthOf(mem), health, err)
		}
	}
	if dir.Identity(segment, boundsFile) == "" {
		want(dir, replica.Doubtful, "a mount without identity")
		return
	}
	want(dir, replica.Sound, "the same files")
	backup := Folder(filepath.Join(t.TempDir(), "copy"))
	must(t, os.CopyFS(string(backup), os.DirFS(string(dir))))
	want(backup, replica.Doubtful, "a copy")
	want(dir, replica.Sound, "the same files after a second start")

	time.Sleep(20 * time.Millisecond) // the times of files may advance only with each tick of the kernel
	names, _ := backup.Names()
	for _, name := range names {
		b, _ := backup.Read(name)
		must(t, os.WriteFile(dir.path(name), b, 0o600))
	}
	want(dir, replica.Doubtful, "a copy that was restored into the same inodes")
}
