// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Each running job has its own copy, so the memory for copies is bounded. Beyond a bound, keepers run without a copy.
const (
	copyShare = 20 // one copy takes at most 1/copyShare of the memory
	freeShare = 4  // 1/freeShare of the memory stays free
)

// copyProgram returns a copy of this program in memory, or nil. Tools such as pidof and killall find a process by its
// executable. A keeper that runs from the copy survives them, and ends the job.
func copyProgram() *os.File {
	if !canHelp() {
		return nil
	}
	original, err := os.Open(ownProgram)
	if err != nil {
		return nil
	}
	defer original.Close()
	info, err := original.Stat()
	if err != nil || !hasRoom(os.DirFS("/"), info.Size()) {
		return nil
	}
	fd, err := unix.MemfdCreate(keeperName, unix.MFD_CLOEXEC|unix.MFD_EXEC)
	if errors.Is(err, unix.EINVAL) { // Linux before 6.3
		fd, err = unix.MemfdCreate(keeperName, unix.MFD_CLOEXEC)
	}
	if err != nil {
		return nil
	}
	program := os.NewFile(uintptr(fd), keeperName)
	if _, err := io.Copy(program, original); err != nil {
		program.Close()
		return nil
	}
	return program
}

// hasRoom reports whether the machine and each control group of this process can spare the memory for a copy.
func hasRoom(root fs.FS, sizeBytes int64) bool {
	fits := func(total, free int64) bool { return sizeBytes <= total/copyShare && free-sizeBytes >= total/freeShare }
	read := func(name ...string) string {
		text, _ := fs.ReadFile(root, path.Join(name...)) // a missing file has no figures
		return string(text)
	}
	machine := read("proc/meminfo")
	if !fits(figure(machine, "MemTotal:")<<10, figure(machine, "MemAvailable:")<<10) {
		return false
	}
	for line := range strings.Lines(read("proc/self/cgroup")) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controller, group, _ := strings.Cut(rest, ":")
		limitFile, anonymous, shared := "memory.max", "anon", "shmem"
		if controller == "memory" { // version 1
			limitFile, anonymous, shared = "memory.limit_in_bytes", "total_rss", "total_shmem"
		} else if controller != "" {
			continue
		}
		top := path.Join("sys/fs/cgroup", controller)
		for dir := path.Join(top, path.Join("/", group)); strings.HasPrefix(dir, top); dir = path.Dir(dir) {
			limit, err := strconv.ParseInt(strings.TrimSpace(read(dir, limitFile)), 10, 64) // "max" is no limit
			used := read(dir, "memory.stat")
			if err == nil && !fits(limit, limit-figure(used, anonymous)-figure(used, shared)) {
				return false
			}
		}
	}
	return true
}

// figure returns the number after a name at the start of a line, or zero.
func figure(text, name string) int64 {
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) > 1 && fields[0] == name {
			n, _ := strconv.ParseInt(fields[1], 10, 64)
			return n
		}
	}
	return 0
}
