// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"os"
	"sync"
	"sync/atomic"
	"syscall"
)

// Freeing the blocks of a large file can take seconds. All voters remove their old snapshots at about the same time, so
// updates would wait. Linux frees the blocks at the last close, which therefore happens in the background.

const (
	// slowFile is the least size of a file that is freed in the background.
	slowFile = 4 << 20
	// ampleSpace must be free beside twice the file's size. On a fuller disk, the next write may need the blocks.
	ampleSpace = 4 << 30
	// maxFreeing bounds the open files that wait. The caller frees a further one itself.
	maxFreeing = 128
)

var freeing struct {
	files atomic.Int32
	turn  sync.Mutex // one file at a time, so that the disk has time for the log
}

// remove removes the name of a file at once.
func remove(path string) error {
	if freeing.files.Load() >= maxFreeing || !mayFreeLater(path) {
		return os.Remove(path)
	}
	file, err := os.Open(path)
	if err != nil {
		return os.Remove(path)
	}
	err = os.Remove(path)
	freeing.files.Add(1)
	go func() {
		freeing.turn.Lock()
		defer freeing.turn.Unlock()
		_ = file.Close() // it was not written
		freeing.files.Add(-1)
	}()
	return err
}

func mayFreeLater(path string) bool {
	info, err := os.Stat(path)
	if err != nil || info.Size() < slowFile {
		return false
	}
	var disk syscall.Statfs_t
	err = syscall.Statfs(path, &disk)
	return err == nil && disk.Bavail*uint64(disk.Frsize) >= uint64(ampleSpace+2*info.Size())
}
