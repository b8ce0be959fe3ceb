// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// A client on this host can pass a handle of its own process. The host checks and keeps the handle, and the node tells
// the host which registration belongs to the process. When the kernel reports the end of the process, that registration
// ends at once. The end of a connection has no such effect: the client may be alive, and count on its lease.

// A Binding says that a registration ends with the process of a connection. It replaces earlier ones of the connection.
type Binding struct {
	Session uint64
	Client  update.Registration
	HasLeft bool // the client has ended the registration itself, so it needs no handle
}

// process describes the process of a connection.
type process struct {
	isWatched bool                // the host has its handle
	refusal   string              // why the host has refused the handle
	isBinding bool                // the client has asked for the release on exit, and the process is watched
	client    update.Registration // of the last Binding
}

// noHandle is the refusal if the client has passed no handle.
const noHandle = "the release on exit needs Linux 5.4, and a direct connection to the Unix socket of a daemon in " +
	"another process; otherwise ask for a short lease"

// HandleProcess notes that a connection has passed the handle of a process. With an empty refusal, the host watches
// that process. Call it before the connection's first HandleInput.
func (m *Machine) HandleProcess(id uint64, refusal string) {
	if c := m.conns[id]; c != nil {
		c.process = process{isWatched: refusal == "", refusal: refusal}
	}
}

// HandleExit ends the registration of a Binding. Call it only if the kernel has proved that the process has ended.
func (m *Machine) HandleExit(now time.Duration, client update.Registration, fx *Effects) {
	m.begin()
	if m.data.fault == dataserver.NoFault {
		m.enqueue(dataserver.Input{Kind: dataserver.InputExit, Client: client})
	}
	m.finish(now, fx)
}

// takeTerms grants or refuses the release on exit, and returns the terms for package dataserver.
func (p *process) takeTerms(asked frame.NativeTermsInfo) *dataserver.Terms {
	p.isBinding = asked.OnExit && p.isWatched
	terms := &dataserver.Terms{Lease: time.Duration(asked.LeaseMillis) * time.Millisecond, OnExit: p.isBinding}
	if asked.OnExit && !p.isWatched {
		terms.Refusal = cmp.Or(p.refusal, noHandle)
	}
	return terms
}

// bind tells the host the registration of a KEEP, if it is to end with the process.
func (p *process) bind(session uint64, client update.Registration, fx *Effects) {
	if p.isBinding && client != p.client {
		p.client = client
		fx.Bindings = append(fx.Bindings, Binding{Session: session, Client: client})
	}
}

// unbind tells the host that the client has ended a registration. If that update is lost, the lease ends the session.
func (p *process) unbind(session uint64, client update.Registration, fx *Effects) {
	if p.isBinding {
		p.client = 0
		fx.Bindings = append(fx.Bindings, Binding{Session: session, Client: client, HasLeft: true})
	}
}
