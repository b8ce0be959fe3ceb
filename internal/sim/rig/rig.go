// SPDX-License-Identifier: Apache-2.0

// Package rig runs real daemons in virtual time, on the machines of package network. Each daemon has the event loop,
// the goroutines and the files of the product. The rig replaces its sockets, and can crash and pause it.
//
//	rig.go     hosts, and the life of their daemons    socket.go  datagrams
//	volume.go  the disk and its faults                 client.go  connections of programs
//	log.go     the daemons' log                        snapshot.go  copies and restores of directories
//
// The seed chooses the delays, and the random numbers of the protocols. Goroutines that are ready at one instant run in
// any order, so two runs of a seed can differ.
//
// The package imports neither daemon nor replicated, so that their own tests can use it.
package rig

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/sim/network"
)

// A Rig has the hosts of a test. The mutex of Net guards the state of all hosts, and the methods take it.
type Rig struct {
	Net *network.Network

	t     testing.TB
	hosts map[netip.AddrPort]*Host
}

// A Host is a machine with at most one daemon.
type Host struct {
	*network.Machine
	rig *Rig

	process *process // nil: no daemon has started since the last crash
	boots   int      // counts power failures and restores: see volume.Identity
}

// A process is one run of a daemon.
type process struct {
	daemon *host.Host // nil: it has not bound its addresses
	socket *socket
	volume *volume
	dead   chan struct{} // closed by a crash
}

// New returns a rig without hosts. Call it in synctest.Test. Its daemons crash at the end of the test.
func New(t testing.TB, seed uint64) *Rig {
	r := &Rig{Net: network.New(seed), t: t, hosts: map[netip.AddrPort]*Host{}}
	t.Cleanup(func() {
		for _, h := range r.hosts {
			h.Crash()
		}
		r.Net.Stop()
		time.Sleep(time.Second) // the clock stops with the test, and the budget's sweep may still sleep then
	})
	return r
}

// Host returns the host whose daemon has an address. It adds one with this name if there is none.
func (r *Rig) Host(name string, addr netip.AddrPort) *Host {
	r.Net.Lock()
	defer r.Net.Unlock()
	if r.hosts[addr] == nil {
		m := r.Net.Add(name, addr)
		m.Rand = rand.New(rand.NewPCG(r.Net.Rand.Uint64(), 0))
		r.hosts[addr] = &Host{Machine: m, rig: r}
	}
	return r.hosts[addr]
}

// Attach changes the assembled settings of a daemon, so that it runs on this host. An earlier daemon must have ended.
func (h *Host) Attach(c *setup.Config) {
	if h.IsRunning() {
		h.rig.t.Fatalf("a daemon runs at %v already", h.Addr)
	}
	h.Crash()
	h.Net.Lock()
	defer h.Net.Unlock()
	p := &process{dead: make(chan struct{})}
	p.socket, p.volume = newSocket(h), &volume{host: h, dead: p.dead, boot: h.boots}
	h.process = p
	c.Conn, c.EditDisk = p.socket, p.volume.attach
	if c.Streams.Listener == nil {
		l := h.listen(h.Addr.Port())
		c.Streams.Listener, c.Streams.Dial = l, l.DialAsDaemon
	}
	c.Rand = rand.New(rand.NewPCG(h.Rand.Uint64(), h.Rand.Uint64()))
	// Neither a computation nor Go's scheduler takes virtual time.
	c.MaxProcs, c.BesideProgram, c.ProcessCPU = 0, false, func() time.Duration { return 0 }
	c.Open = func(daemon *host.Host) error {
		h.Locked(func() { p.daemon = daemon })
		return nil
	}
}

func (h *Host) listen(port uint16) *network.Listener {
	l, err := h.ListenForDaemon(port)
	if err != nil {
		panic("rig: a program has the daemon's port")
	}
	return l
}

// Locked calls a function with the mutex of the network, so that it may change the host's Part and Faults.
func (h *Host) Locked(do func()) {
	h.Net.Lock()
	defer h.Net.Unlock()
	do()
}

// SetPart moves the host to a part of the network. All hosts begin in part 0.
func (h *Host) SetPart(part int) { h.Locked(func() { h.Part = part }) }

// Daemon returns the daemon of the host, or nil if none runs.
func (h *Host) Daemon() (daemon *host.Host) {
	h.Net.Lock()
	defer h.Net.Unlock()
	if h.process == nil || isClosed(h.process.socket.closed) {
		return nil
	}
	return h.process.daemon
}

// IsRunning reports whether the host has a daemon, which may be paused.
func (h *Host) IsRunning() bool { return h.Daemon() != nil }

// Ask calls a function in the daemon's loop. It reports false if the daemon is paused or does not run.
func (h *Host) Ask(ask func(m *node.Machine, now time.Duration)) bool {
	daemon, isPaused := h.Daemon(), false
	h.Locked(func() { isPaused = h.Paused })
	return daemon != nil && !isPaused && daemon.Read(context.Background(), ask) == nil
}

// Crash kills the daemon, and returns when it has ended. Its files keep all that it has written.
func (h *Host) Crash() { h.end(false) }

// CutPower is Crash, but the log loses a random part of the writes that are not synced. The host boots at once, so it
// resets connections. For a silent host, also change its Part.
func (h *Host) CutPower() { h.end(true) }

func (h *Host) end(losesPower bool) {
	daemon := h.Daemon()
	h.Net.Lock()
	p := h.process
	h.process = nil
	if losesPower {
		h.boots++
	}
	if p != nil {
		if daemon != nil {
			daemon.Stop()
		}
		close(p.dead)
		p.volume.end(losesPower)
		h.EndDaemon()
	}
	h.Net.Unlock()
	if daemon != nil {
		<-daemon.Done()
	}
}

// Pause stops the daemon's loop and its connections until Resume, as SIGSTOP does.
func (h *Host) Pause() {
	daemon := h.Daemon()
	h.Net.Lock()
	defer h.Net.Unlock()
	if daemon == nil || h.Paused {
		return
	}
	h.Paused = true
	resumed, dead := make(chan struct{}), h.process.dead
	h.Run(func() { close(resumed) })
	go func() {
		_ = daemon.Do(context.Background(), func(time.Duration) { // it fails only if the daemon has ended
			select {
			case <-resumed:
			case <-dead:
			}
		})
	}()
}

// Resume ends a pause.
func (h *Host) Resume() {
	h.Locked(func() {
		if h.Paused {
			h.Machine.Resume()
		}
	})
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
