// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing/fstest"
	"testing/synctest"
)

// A Snapshot has the content of a directory at one instant.
type Snapshot struct{ files fstest.MapFS }

// Snapshot copies a directory of the host, which may be in use. It lacks the writes that the daemon has not synced.
func (h *Host) Snapshot(dir string) Snapshot {
	synctest.Wait() // then no goroutine changes a file
	s := Snapshot{fstest.MapFS{}}
	h.check(fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			s.files[name] = &fstest.MapFile{Mode: fs.ModeDir}
			return err
		}
		s.files[name] = &fstest.MapFile{}
		s.files[name].Data, err = os.ReadFile(filepath.Join(dir, name))
		return err
	}))
	return s
}

// RestoreFiles cuts the power, and replaces a directory as tar does. All files are new, which a daemon can notice.
func (h *Host) RestoreFiles(dir string, s Snapshot) {
	h.CutPower()
	old := dir + ".old" // it keeps the old inodes from being used again
	h.check(errors.Join(os.Rename(dir, old), os.CopyFS(dir, s.files), os.RemoveAll(old)))
}

// RestoreDevice cuts the power, and rolls a directory back as a snapshot of its device does. Each file that still
// exists keeps its inode and its time of birth. Unlike on a real device, all files get a new time of change, and those
// that the daemon has removed get new inodes.
func (h *Host) RestoreDevice(dir string, s Snapshot) {
	h.CutPower()
	for name := range h.Snapshot(dir).files {
		if s.files[name] == nil {
			h.check(os.RemoveAll(filepath.Join(dir, name)))
		}
	}
	h.check(fs.WalkDir(s.files, ".", func(name string, entry fs.DirEntry, _ error) error {
		if entry.IsDir() {
			return os.MkdirAll(filepath.Join(dir, name), 0o700)
		}
		return os.WriteFile(filepath.Join(dir, name), s.files[name].Data, 0o600)
	}))
}

func (h *Host) check(err error) {
	if err != nil {
		h.rig.t.Fatal(err)
	}
}
