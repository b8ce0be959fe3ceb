// SPDX-License-Identifier: Apache-2.0

package shm

import (
	"errors"
	"runtime"
	"syscall"
)

const (
	getSeals   = 1024 + 10 // F_GET_SEALS
	sealShrink = 2         // F_SEAL_SHRINK
)

// Open maps the page that a daemon has passed, and closes the descriptor.
func Open(file int) (*Reader, error) {
	defer syscall.Close(file)
	// If the file could shrink, a read after its end would crash the program.
	seals, _, errno := syscall.Syscall(syscall.SYS_FCNTL, uintptr(file), getSeals, 0)
	if errno != 0 || seals&sealShrink == 0 {
		return nil, errors.New("the file may shrink")
	}
	var info syscall.Stat_t
	if err := syscall.Fstat(file, &info); err != nil {
		return nil, err
	}
	if info.Size < Size {
		return nil, errors.New("the file is too short")
	}
	memory, err := syscall.Mmap(file, 0, Size, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	r := &Reader{words: wordsOf(memory), table: tableOf(memory)}
	runtime.AddCleanup(r, func(memory []byte) { _ = syscall.Munmap(memory) }, memory)
	if r.words.format.Load() != format {
		return nil, errors.New("another release has written the page")
	}
	return r, nil
}
