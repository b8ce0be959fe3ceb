// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/server/wal"
)

// Before a daemon replaces files that may have the only trace of updates, it keeps a copy of them in the state
// directory. If acknowledged updates may be lost, the copy has a notice for the operator: the empty file noticeFile.

const (
	noticeFile = "unacknowledged"
	// copiesKept is the number of copies of each kind to keep, beside those with a notice. The oldest is removed.
	copiesKept = 3
	copyTime   = "20060102T150405.000Z"
)

// CopyKind is a reason for a copy.
type CopyKind struct {
	prefix string // of its name, before the time
	text   string // of its notice; empty: it has none
}

// The kinds of copies.
var (
	ReplacedCopy = CopyKind{DataDir + ".replaced-", "the daemon has given up its data for that of the cluster, " +
		"after a damaged or restored disk, a start alone or without the state directories, or an operator's choice"}
	UnconfirmedCopy = CopyKind{DataDir + ".unconfirmed-", "the only voter has dropped an incomplete record at the end " +
		"of its log. After a loss of power that is harmless, but a damaged disk may have lost acknowledged updates"}
	RestoredCopy = CopyKind{DataDir + ".restored-", "the files of the state directory are copies, and too few other " +
		"voters have confirmed their data. After a move of a stopped daemon that is harmless, but a restored backup " +
		"lacks all later updates"}
	DamagedCopy    = CopyKind{prefix: DataDir + ".damaged-"}
	UncomparedCopy = CopyKind{DataDir + ".uncompared-", uncomparedText}
	// OmittedCopy has only a notice.
	OmittedCopy = CopyKind{DataDir + ".uncopied-", uncomparedText + ". The disk had no room for a copy, so this " +
		"directory has nothing to export"}
)

const uncomparedText = "the daemon has replaced data that was too old to compare with the cluster's, and does not " +
	"know whether updates are lost. They can be only if a state directory was restored, or a disk has lost writes"

// Notice tells the operator that acknowledged updates may be lost. It lasts until Copies.Acknowledge.
type Notice struct {
	Time time.Time
	Path string // of the copy of the old data
	Text string // what has happened
}

// Notice returns the notice of a copy of this kind.
func (k CopyKind) Notice(path string) Notice {
	at, _ := time.Parse(copyTime, strings.TrimPrefix(filepath.Base(path), k.prefix)) // zero after a renaming
	return Notice{Time: at, Path: path, Text: k.text}
}

// Copies are the copies in a state directory. Methods may be called concurrently.
type Copies struct {
	state   string
	mu      sync.Mutex // held while the files change
	notices atomic.Pointer[[]Notice]
}

// OpenCopies reads the notices of a state directory.
func OpenCopies(state string) *Copies {
	if full, err := filepath.Abs(state); err == nil {
		state = full
	}
	c := &Copies{state: state}
	c.readNotices()
	return c
}

// Notices returns the open notices, the oldest first. It does not wait for the disk.
func (c *Copies) Notices() []Notice { return slices.Clone(*c.notices.Load()) }

// paths returns the copies of a kind, the oldest first.
func (c *Copies) paths(kind CopyKind) (paths []string) {
	list, _ := os.ReadDir(c.state) // sorted, and the names are dates
	for _, e := range list {
		if e.IsDir() && strings.HasPrefix(e.Name(), kind.prefix) {
			paths = append(paths, filepath.Join(c.state, e.Name()))
		}
	}
	return paths
}

func hasNotice(path string) bool {
	_, err := os.Stat(filepath.Join(path, noticeFile))
	return !errors.Is(err, fs.ErrNotExist)
}

func (c *Copies) readNotices() {
	var notices []Notice
	for _, kind := range []CopyKind{ReplacedCopy, UnconfirmedCopy, RestoredCopy, UncomparedCopy, OmittedCopy} {
		for _, path := range c.paths(kind) {
			if hasNotice(path) {
				notices = append(notices, kind.Notice(path))
			}
		}
	}
	slices.SortStableFunc(notices, func(a, b Notice) int { return a.Time.Compare(b.Time) })
	c.notices.Store(&notices)
}

// Acknowledge ends the open notices, and returns those that it has ended.
func (c *Copies) Acknowledge() (ended []Notice, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.readNotices()
	for _, n := range c.Notices() {
		if err = os.Remove(filepath.Join(n.Path, noticeFile)); err == nil {
			err = syncDir(n.Path)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the operator may have removed the copy
			return ended, fmt.Errorf("acknowledge the notice: %w", err)
		}
		ended = append(ended, n)
	}
	return ended, nil
}

// Keep copies the replicated data, and returns the path of the copy. fresh is false if there already was a copy of this
// log, so that restarts and failed writes do not push out older copies. The log must not write to its old files
// afterwards, because the copy shares them.
func (c *Copies) Keep(kind CopyKind, now time.Time) (path string, fresh bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.readNotices()
	from, older := filepath.Join(c.state, DataDir), c.paths(kind)
	isSame := func(path string) bool { return sameLog(from, path) }
	switch kind {
	case OmittedCopy:
		isSame = hasNotice
	case RestoredCopy: // a second restore of one backup is another loss
		isSame = func(path string) bool { return hasNotice(path) && sameLog(from, path) }
	}
	if i := slices.IndexFunc(older, isSame); i >= 0 {
		return older[i], false, syncDir(c.state)
	}
	temporary := filepath.Join(c.state, DataDir+".copy")
	path = filepath.Join(c.state, kind.prefix+now.UTC().Format(copyTime))
	if err = copyFiles(from, temporary, kind); err == nil {
		err = wal.Folder(c.state).Rename(filepath.Base(temporary), filepath.Base(path))
	}
	if err == nil {
		err = syncDir(c.state)
	}
	if err != nil {
		return "", false, errors.Join(fmt.Errorf("keep a copy of the old data: %w", err), os.RemoveAll(temporary))
	}
	for _, old := range older[:max(len(older)+1-copiesKept, 0)] {
		if !hasNotice(old) {
			os.RemoveAll(old) // if it stays, it takes space, and does no other harm
		}
	}
	return path, true, nil
}

// copyFiles makes a directory with the files of another one.
func copyFiles(from, to string, kind CopyKind) error {
	if err := os.RemoveAll(to); err != nil { // from a failed attempt
		return err
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	files, err := os.ReadDir(from)
	for _, f := range files {
		if err == nil && kind != OmittedCopy && f.Type().IsRegular() && f.Name() != noticeFile {
			err = share(filepath.Join(from, f.Name()), filepath.Join(to, f.Name()))
		}
	}
	if err == nil && kind.text != "" {
		err = os.WriteFile(filepath.Join(to, noticeFile), nil, 0o600)
	}
	if err != nil {
		return err
	}
	return syncDir(to)
}

// share gives a file a second name. File systems without hard links get a copy.
func share(from, to string) error {
	if os.Link(from, to) == nil {
		return nil
	}
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}

// sameLog reports whether two directories have the same segments and bounds. Only a write that has reached the disk
// changes those.
func sameLog(a, b string) bool {
	names := logFiles(a)
	return slices.Equal(names, logFiles(b)) && !slices.ContainsFunc(names, func(name string) bool {
		return !sameFile(filepath.Join(a, name), filepath.Join(b, name))
	})
}

// logFiles returns the names of the segments and bounds in a directory; without any, those of the snapshots.
func logFiles(dir string) (names []string) {
	var snapshots []string
	list, _ := os.ReadDir(dir)
	for _, e := range list {
		if name := e.Name(); name == "bounds" || strings.HasPrefix(name, "log-") {
			names = append(names, name)
		} else if strings.HasPrefix(name, "snapshot-") {
			snapshots = append(snapshots, name)
		}
	}
	if names == nil {
		return snapshots
	}
	return names
}

func sameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	if errX != nil || errY != nil || x.Size() != y.Size() {
		return false
	}
	if os.SameFile(x, y) {
		return true
	}
	p, errX := os.ReadFile(a)
	q, errY := os.ReadFile(b)
	return errX == nil && errY == nil && bytes.Equal(p, q)
}
