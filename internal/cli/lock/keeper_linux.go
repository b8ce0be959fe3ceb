// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// settleTime is the time between the end of a command and SIGTERM for the processes that it leaves. Meanwhile a
	// server can finish detaching, and the holder can report the Ctrl-C that has ended the command.
	settleTime = 100 * time.Millisecond
	// scanTime is the time between two searches for processes that a command has left.
	scanTime = 50 * time.Millisecond
)

// A keeper runs a command, and ends its processes. It has no other descendants.
type keeper struct {
	orders   <-chan message   // from the holder; closed when that has died
	signals  <-chan os.Signal // to this process
	children <-chan os.Signal // SIGCHLD
	expiry   <-chan time.Time // the end of the lease
	killTime time.Duration

	command        int // its process number, which stays reserved while running is true
	group, session int // of the stand-in
	running        bool
	status         int
	childless      bool

	lost        bool                   // the lock is lost, or soon will be
	abandoned   bool                   // the holder has died
	interrupted bool                   // the command did not end by itself
	grace       grace                  // of the signals that may end the command
	asked       map[identity]time.Time // when a signal last asked a process to end
}

// keep is the life of the keeper. It returns the answer for the holder.
func keep(holder *link, args []string, first message) message {
	orders, children := make(chan message), make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)
	k := &keeper{
		orders: orders, signals: catch(), children: children, killTime: first.KillTime,
		group: unix.Getpgrp(), asked: map[identity]time.Time{},
	}
	k.session, _ = unix.Getsid(0) // it cannot fail for this process
	go func() {
		defer close(orders)
		for m, err := holder.receive(); err == nil; m, err = holder.receive() {
			orders <- m
		}
	}()
	start, ok := k.awaitStart()
	if !ok {
		return message{Status: k.status}
	}
	if start.Until != 0 && start.Until <= monotonic() {
		return message{Lost: true}
	}
	k.extend(start.Until)
	c, err := execute(args, func(c *exec.Cmd) {
		c.Env, c.Stdin, c.Stdout, c.Stderr = append(os.Environ(), start.Env...), os.Stdin, os.Stdout, os.Stderr
		c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // init runs on the main thread
	})
	if err != nil {
		return message{Error: err.Error()}
	}
	// A new process group would not do. With a parent in the same session, the command's group would never count as
	// orphaned, and Ctrl-Z would stop it even where no shell can continue it.
	_, _ = unix.Setsid() // it fails only for the leader of a group
	k.command, k.running = c.Process.Pid, true
	k.run()
	return message{Status: k.status, Lost: k.lost}
}

// awaitStart waits until the holder has the lock. It gives up if the holder dies, and at a signal that also ends the
// holder's wait. Other signals of that time are not meant for the command.
func (k *keeper) awaitStart() (start message, ok bool) {
	for orders := k.orders; !ok || len(k.signals) > 0; {
		select {
		case start, ok = <-orders:
			if !ok {
				return start, false
			}
			orders = nil
			signal.Stop(catch()) // returns when the runtime has passed on all earlier signals
		case sig := <-k.signals:
			if mayEnd(sig) {
				k.status = exitSignal + int(sig.(syscall.Signal))
				return start, false
			}
		}
	}
	return start, true
}

// run returns when the command and its processes have ended.
func (k *keeper) run() {
	k.serve(nil, nil, func() bool { return k.lost || !k.running })
	k.interrupted = k.interrupted || k.running
	k.serve(time.After(settleTime), nil, func() bool { return k.lost || k.childless })
	if k.childless {
		return
	}
	var known []process
	if !k.lost {
		known = k.terminate()
		k.serve(time.After(k.killTime), time.Tick(scanTime), func() bool { return k.lost || len(k.left()) == 0 })
	}
	if k.lost && !k.abandoned {
		limit := time.After(lostTime) // the search counts against this time
		known = k.terminate()
		k.serve(limit, nil, func() bool { return k.abandoned || k.childless })
	}
	killDescendants(k.command, known, k.spares, k.ended)
	k.serve(nil, nil, func() bool { return !k.running }) // the command may belong to another user
}

// serve handles events until done returns true, or until the limit. look makes it call done without an event.
func (k *keeper) serve(limit, look <-chan time.Time, done func() bool) {
	for !done() {
		select {
		case <-k.children:
			k.childless = !reap(k.ended)
		case sig := <-k.signals:
			k.forward(sig.(syscall.Signal), false)
		case m, open := <-k.orders:
			switch {
			case !open:
				k.orders, k.lost, k.abandoned = nil, true, true
			case m.Lost:
				k.lost = true
			case m.Signal != 0:
				k.forward(m.Signal, m.ToGroup)
			default:
				k.extend(m.Until)
			}
		case <-k.expiry:
			k.lost = true
		case <-look:
		case <-limit:
			return
		}
	}
}

// extend sets the end of the lease. Zero is never.
func (k *keeper) extend(until time.Duration) {
	if until != 0 {
		k.expiry = time.After(until - monotonic())
	}
}

// ended notes the end of a child.
func (k *keeper) ended(pid int, w syscall.WaitStatus) {
	if k.running && pid == k.command {
		k.running, k.status = false, exitStatus(w)
		k.interrupted = k.interrupted || w.Signaled()
	}
}

// forward sends a signal to the command. Some signals also go to its descendants in the same process group. toGroup
// means that the stand-in's group already has the signal.
func (k *keeper) forward(sig syscall.Signal, toGroup bool) {
	if mayEnd(sig) && !signal.Ignored(sig) {
		k.grace.extend(sig, k.killTime)
	}
	var targets []process
	if spreads(sig) {
		targets = descendants(k.command)
	} else if k.running {
		targets = readProcesses(k.command)
	}
	for _, p := range targets {
		if p.pid != k.command && p.group != k.group && p.group != k.command {
			continue
		}
		if asksToEnd(sig) && !p.ignores(sig) {
			k.asked[p.identity] = time.Now()
		}
		if toGroup && p.group == k.group {
			continue
		}
		p.signal(sig)
		if spreads(sig) && p.stopped {
			p.signal(syscall.SIGCONT)
		}
	}
}

// terminate asks the processes to end, and returns them. It omits those that a signal has just asked: many programs end
// at once with the second one.
func (k *keeper) terminate() []process {
	k.interrupted = k.interrupted || k.grace.lasts()
	left := k.left()
	for _, p := range left {
		if time.Since(k.asked[p.identity]) > k.killTime {
			k.asked[p.identity] = time.Now()
			p.signal(syscall.SIGTERM)
		}
		if p.stopped && !k.lost { // without the lock it must not work again
			p.signal(syscall.SIGCONT)
		}
	}
	return left
}

// left returns the processes that must end.
func (k *keeper) left() (list []process) {
	for _, p := range descendants(k.command) {
		if !k.spares(p) {
			list = append(list, p)
		}
	}
	return list
}

// spares reports whether a process may stay: it has detached with setsid, and the command has ended by itself.
func (k *keeper) spares(p process) bool {
	return !k.interrupted && p.session != k.session && p.session != k.command
}
