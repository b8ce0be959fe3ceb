// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing/fstest"
	"testing/synctest"
)

// A Snapshot has the content of a directory at one instant.
type Snapshot struct {
	files  fstest.MapFS
	inodes map[string]string // has a hard link to each regular file, by its name
}

// Snapshot copies a directory of the host, which may be in use. It lacks the writes that the daemon has not synced.
func (h *Host) Snapshot(dir string) Snapshot {
	synctest.Wait() // then no goroutine changes a file
	s, links := Snapshot{fstest.MapFS{}, map[string]string{}}, h.rig.t.TempDir()
	h.check(fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			s.files[name] = &fstest.MapFile{Mode: fs.ModeDir}
			return err
		}
		s.files[name] = &fstest.MapFile{}
		s.files[name].Data, err = os.ReadFile(filepath.Join(dir, name))
		s.inodes[name] = filepath.Join(links, strconv.Itoa(len(s.inodes)))
		return errors.Join(err, os.Link(filepath.Join(dir, name), s.inodes[name]))
	}))
	return s
}

// RestoreFiles cuts the power, and replaces a directory as tar does. All files are new, which a daemon notices.
func (h *Host) RestoreFiles(dir string, s Snapshot) {
	h.CutPower()
	old := dir + ".old" // it keeps the old inodes from being used again
	h.check(errors.Join(os.Rename(dir, old), os.CopyFS(dir, s.files), os.RemoveAll(old)))
}

// RestoreDevice cuts the power, and rolls a directory back as a snapshot of its device does. Each file gets its old
// inode and time of birth back. Unlike on a real device, all files get a new time of change.
func (h *Host) RestoreDevice(dir string, s Snapshot) {
	h.CutPower()
	h.check(os.RemoveAll(dir))
	h.check(fs.WalkDir(s.files, ".", func(name string, entry fs.DirEntry, _ error) error {
		if entry.IsDir() {
			return os.MkdirAll(filepath.Join(dir, name), 0o700)
		}
		path := filepath.Join(dir, name)
		return errors.Join(os.Link(s.inodes[name], path), os.WriteFile(path, s.files[name].Data, 0o600))
	}))
}

func (h *Host) check(err error) {
	if err != nil {
		h.rig.t.Fatal(err)
	}
}
