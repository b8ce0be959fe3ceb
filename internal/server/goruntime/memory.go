// SPDX-License-Identifier: Apache-2.0

package goruntime

import (
	"io/fs"
	"math"
	"path"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"

	"evensong/internal/proto/shares"
)

// softShare is the runtime's soft limit as a share of a container's limit. The system's socket buffers count in the
// container, too.
const softShare = 0.8

// addressSpace is the memory that Linux usually gives a 32-bit process.
const addressSpace = 3 << 30

// Memory is the memory that a process may use.
type Memory struct {
	Bytes int64  // no limit: math.MaxInt64; zero: unknown
	By    string // source of the limit, for operators; empty: none
}

// softLimit is the soft limit that LimitMemory has set; zero: none.
var softLimit atomic.Int64

// FindMemory returns the memory that this process may use, according to the system, the container and the Go runtime.
func FindMemory() Memory {
	m := Memory{math.MaxInt64, ""}
	m.lower(machineMemory(), "this machine's memory")
	if math.MaxInt == math.MaxInt32 && m.By != "" {
		m.lower(addressSpace, "the address space of a 32-bit program")
	}
	if root := cgroupRoot(); root != nil {
		m.lower(cgroupLimit(root), "the container's memory limit")
	}
	if soft := debug.SetMemoryLimit(-1); soft != softLimit.Load() {
		m.lower(soft, "GOMEMLIMIT")
	}
	return m
}

// lower applies a limit if it is lower. Zero is none.
func (m *Memory) lower(bytes int64, by string) {
	if bytes > 0 && bytes < m.Bytes {
		*m = Memory{bytes, by}
	}
}

// Limited reports whether the shares of native clients are smaller than usual.
func (m Memory) Limited() bool { return shares.Assumed(m.Bytes) < shares.Usual }

// LimitMemory sets the soft memory limit of the Go runtime according to the container's, unless the user has set one.
// It is for a process with only a daemon.
func LimitMemory() {
	root := cgroupRoot()
	if root == nil || debug.SetMemoryLimit(-1) != math.MaxInt64 {
		return
	}
	if limit := cgroupLimit(root); limit > 0 {
		softLimit.Store(int64(softShare * float64(limit)))
		debug.SetMemoryLimit(softLimit.Load())
	}
}

// noLimit is the value from which limits of version 1 mean none: all pages that can be counted.
const noLimit = 1 << 60

// cgroupLimit returns the memory limit of this process's control groups, of version 1 or 2; zero: none. root is the
// root of the file system.
func cgroupLimit(root fs.FS) int64 {
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return 0
	}
	least := int64(0)
	for line := range strings.Lines(string(groups)) {
		// "4:memory:/path" is version 1, "0::/path" version 2.
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) != 3 {
			continue
		}
		// Above memory.high, the system repeatedly stops the process.
		at, files := "sys/fs/cgroup", []string{"memory.max", "memory.high"}
		switch {
		case f[0] == "0" && f[1] == "":
		case strings.Contains(","+f[1]+",", ",memory,"):
			at, files = "sys/fs/cgroup/memory", []string{"memory.limit_in_bytes"}
		default:
			continue
		}
		// The limits of all parent groups apply, too. A container may see its own group as the root, though its path
		// has more.
		for dir := path.Clean("/" + f[2]); ; dir = path.Dir(dir) {
			for _, file := range files {
				b, err := fs.ReadFile(root, path.Join(at, dir, file))
				n, _ := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64) // "max" is none
				if err == nil && n > 0 && n < noLimit && (least == 0 || n < least) {
					least = n
				}
			}
			if dir == "/" {
				break
			}
		}
	}
	return least
}
