// SPDX-License-Identifier: Apache-2.0

package host

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"evensong/internal/proto/replica"
	"evensong/internal/server/disk"
	"evensong/internal/server/wal"
)

// TestKeepData: a copy of the data does not change while the daemon continues with other data. The newest copies are
// kept, and those with a notice.
func TestKeepData(t *testing.T) {
	k := &keeper{t: t, dir: t.TempDir()}
	k.run("disk")
	k.update()
	k.commits(2)
	k.host.Close()
	var copies []string
	for i := range 6 {
		c := disk.OpenCopies(k.dir)
		for again := range 2 {
			path, fresh, err := c.Keep(disk.ReplacedCopy, time.UnixMilli(int64(2*i+again)))
			if err != nil || fresh != (again == 0) {
				t.Fatal(fresh, err)
			}
			copies = append(copies[:i], path)
		}
		if i != 1 { // the second copy keeps its notice
			os.Remove(filepath.Join(copies[i], noticeFile))
		}
		k.run("disk")
		k.update()
		k.commits(uint64(3 + i))
		k.host.Close()
	}
	for i, path := range copies {
		if _, err := os.Stat(path); (err == nil) != (i == 1 || i >= 3) {
			t.Errorf("copy %d: %v", i, err)
		} else if err == nil {
			mem, err := wal.Read(wal.Folder(path))
			if r := replica.New(replica.Config{}, mem); err != nil || counted(r, r.Len()) != uint64(2+i) {
				t.Errorf("copy %d: %d entries, %v", i, r.Len(), err)
			}
		}
	}
	if _, err := os.Stat(filepath.Join(k.dir, disk.DataDir+".copy")); err == nil {
		t.Error("a temporary directory is left")
	}
}
