// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// emptyScans is how many searches in a row must find nothing to kill. One search can miss a process whose parent ends
// meanwhile.
const emptyScans = 3

// An identity tells a process from a later one with the same number.
type identity struct {
	pid   int
	began uint64 // clock ticks after the start of the system
}

// A process is an entry of /proc.
type process struct {
	identity
	parent, group, session int
	stopped, dead          bool
	hidden                 bool   // /proc hides it, so began and ignored are unknown
	ignored                uint64 // bit n-1 is signal n
}

// readProcesses returns those of the processes that exist.
func readProcesses(pids ...int) (list []process) {
	for _, pid := range pids {
		stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
		p, ok := parseStat(pid, stat)
		if err != nil {
			p, ok = hiddenChild(pid)
		}
		if ok {
			list = append(list, p)
		}
	}
	return list
}

// hiddenChild describes a child of this process without /proc. With the mount option hidepid, /proc hides setuid
// programs, among others. A child keeps its number until this process reaps it.
func hiddenChild(pid int) (p process, ok bool) {
	is := func(state int) bool {
		var info unix.Siginfo
		err := unix.Waitid(unix.P_PID, pid, &info, state|unix.WNOHANG|unix.WNOWAIT|unix.WALL, nil)
		ok = ok || err == nil
		return info.Signo != 0
	}
	p = process{identity: identity{pid: pid}, parent: os.Getpid(), hidden: true}
	p.dead, p.stopped = is(unix.WEXITED), is(unix.WSTOPPED)
	p.group, _ = unix.Getpgid(pid) // neither call fails for a child
	p.session, _ = unix.Getsid(pid)
	return p, ok
}

// parseStat reads /proc/PID/stat. The fields have the numbers of proc(5).
func parseStat(pid int, stat []byte) (p process, ok bool) {
	const state, parent, group, session, threads, began, ignored = 3, 4, 5, 6, 20, 22, 33
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])) // the name may have any character
	if len(fields) <= ignored-state {
		return p, false
	}
	ok = true
	field := func(n int) uint64 {
		v, err := strconv.ParseUint(fields[n-state], 10, 64)
		ok = ok && err == nil
		return v
	}
	p = process{
		identity: identity{pid, field(began)},
		parent:   int(field(parent)), group: int(field(group)), session: int(field(session)),
		stopped: fields[0] == "T",
		dead:    fields[0] == "Z" && field(threads) <= 1, // other threads can outlive the first one
		ignored: field(ignored),
	}
	return p, ok
}

func (p process) ignores(sig syscall.Signal) bool { return p.ignored&(1<<(sig-1)) != 0 }

// signal reports whether it has sent the signal. It does not reach a later process with the same number: the handle
// stays with the process that had the number before the check.
func (p process) signal(sig syscall.Signal) bool {
	handle, err := os.FindProcess(p.pid)
	if err != nil {
		return false
	}
	defer func() { _ = handle.Release() }()
	now := readProcesses(p.pid)
	return len(now) == 1 && (now[0].identity == p.identity || now[0].hidden) && handle.Signal(sig) == nil
}

// descendants returns the living descendants of this process, parents first. It finds a hidden process only as a child
// of this one. The caller names the command, or zero, because some kernels do not list children.
func descendants(command int) []process {
	proc, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer proc.Close()
	// ReadDir also examines entries, and can fail at a process that is ending.
	names, _ := proc.Readdirnames(0)
	lists, _ := filepath.Glob("/proc/self/task/*/children")
	for _, list := range lists {
		children, _ := os.ReadFile(list) // the thread may have ended
		names = append(names, strings.Fields(string(children))...)
	}
	pids := []int{command}
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err == nil {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	return below(os.Getpid(), readProcesses(slices.Compact(pids)...))
}

// below returns the living descendants of root among all processes.
func below(root int, all []process) (living []process) {
	children := map[int][]process{}
	var queue []process
	for _, p := range all {
		if p.pid == root {
			queue = append(queue, p)
		} else {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		for _, p := range children[queue[0].pid] {
			if p.began < queue[0].began && !p.hidden {
				continue // its parent was an earlier process with that number
			}
			queue = append(queue, p)
			if !p.dead {
				living = append(living, p)
			}
		}
	}
	return living
}

// reap calls ended for each child that has ended, and reports whether children are left.
func reap(ended func(pid int, w syscall.WaitStatus)) (left bool) {
	for {
		var w syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &w, syscall.WNOHANG|syscall.WALL, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case pid <= 0:
			return err == nil
		default:
			ended(pid, w)
		}
	}
}

// killDescendants kills the descendants of this process, which must adopt orphans, and waits for their end. It begins
// with the known ones, because a search takes time. Spared processes stay, and so do those that it may not signal.
func killDescendants(command int, known []process, spares func(process) bool, ended func(int, syscall.WaitStatus)) {
	for _, p := range known {
		p.signal(syscall.SIGKILL)
	}
	for empty := 0; empty < emptyScans; time.Sleep(lookTime) {
		empty++
		for _, p := range descendants(command) {
			if !spares(p) && p.signal(syscall.SIGKILL) {
				empty = 0
			}
		}
		left := reap(func(pid int, w syscall.WaitStatus) {
			empty = 0 // it may have started another process
			ended(pid, w)
		})
		if !left {
			return
		}
	}
}
