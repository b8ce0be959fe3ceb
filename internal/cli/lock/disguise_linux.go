// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Tools such as pidof and killall find a process by its executable. The keeper must survive them, so another file
// becomes its executable, which only loads this program:
//
//   - A program with shared libraries names a loader, which takes the program as an argument.
//   - A static program in pure Go, with 64 bits, can be the loader of a stub in memory, which has no code.
//
// Any other program runs from a copy in memory.

// ownFiles is the directory of the descriptors of a process.
const ownFiles = "/proc/self/fd/"

// disguise lets a helper run with another executable. The caller must close the result after the start.
func disguise(c *exec.Cmd) (*os.File, error) {
	own, err := os.Open(ownProgram)
	if err != nil {
		return nil, err
	}
	var loader string
	headers, err := elf.NewFile(own)
	if err == nil {
		loader, err = loaderOf(headers)
	}
	if err == nil && loader != "" {
		c.Path, c.Args = loader, []string{c.Args[0], fmt.Sprint(ownFiles, own.Fd()), c.Args[0]}
		_, err = unix.FcntlInt(own.Fd(), unix.F_SETFD, 0) // the loader opens it
		return own, err
	}
	defer own.Close()
	if err != nil {
		return nil, err
	}
	other, err := newExecutable()
	if err != nil {
		return nil, err
	}
	c.Path = fmt.Sprint(ownFiles, other.Fd())
	if canLoadStub(headers) {
		return other, writeStub(other, own)
	}
	_, err = io.Copy(other, own)
	return other, err
}

// undisguise returns the arguments of a helper without the one for its loader, whose descriptor it closes.
func undisguise(args []string) []string {
	var fd int
	if len(args) != 3 || args[1] != keeperName {
		return args
	}
	if _, err := fmt.Sscanf(args[0], ownFiles+"%d", &fd); err != nil {
		return args
	}
	_ = unix.Close(fd) // the command must not inherit it
	return args[1:]
}

// loaderOf returns the path of the loader that a program names, or nothing.
func loaderOf(program *elf.File) (string, error) {
	for _, p := range program.Progs {
		if p.Type == elf.PT_INTERP {
			path, err := io.ReadAll(p.Open())
			return strings.TrimRight(string(path), "\x00"), err
		}
	}
	return "", nil
}

// canLoadStub reports whether a static program works as the loader of the stub. A C library would look for its
// thread-local variables in the headers of the stub, and crash.
func canLoadStub(program *elf.File) bool {
	hasC := slices.ContainsFunc(program.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_TLS })
	return program.Class == elf.ELFCLASS64 && !hasC
}

// writeStub writes an executable that names this program as its loader.
func writeStub(w io.Writer, program io.Reader) error {
	var stub struct {
		Header       elf.Header64
		Loader, Body elf.Prog64
		Path         [len(ownProgram) + 1]byte
	}
	h := &stub.Header
	if err := binary.Read(program, binary.NativeEndian, h); err != nil {
		return err
	}
	size, pathSize := uint64(binary.Size(stub)), uint64(len(stub.Path))
	h.Type, h.Entry, h.Phoff, h.Phnum = uint16(elf.ET_DYN), 0, uint64(h.Ehsize), 2
	h.Shoff, h.Shnum, h.Shstrndx = 0, 0, 0
	stub.Loader = elf.Prog64{Type: uint32(elf.PT_INTERP), Off: size - pathSize, Filesz: pathSize}
	stub.Body = elf.Prog64{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R), Filesz: size, Memsz: size}
	copy(stub.Path[:], ownProgram)
	return binary.Write(w, binary.NativeEndian, &stub)
}

// newExecutable returns an empty file in memory.
func newExecutable() (*os.File, error) {
	fd, err := unix.MemfdCreate(keeperName, unix.MFD_CLOEXEC|unix.MFD_EXEC)
	if errors.Is(err, unix.EINVAL) { // Linux before 6.3
		fd, err = unix.MemfdCreate(keeperName, unix.MFD_CLOEXEC)
	}
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), keeperName), nil
}
