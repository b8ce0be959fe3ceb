// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/admin/history"
	"evensong/internal/server/budget"
)

// ErrBind marks errors of Start about addresses, sockets and their files; ErrConfig those about an impossible Config.
// ErrLeaveTimeout is Err after an orderly exit that took too long and was cut, ErrTerminated after an operator ended it
// without a good-bye.
var (
	ErrBind         = errors.New("cannot bind")
	ErrConfig       = errors.New("configuration")
	ErrLeaveTimeout = errors.New("the graceful shutdown timed out")
	ErrTerminated   = errors.New("terminated by an operator")
)

// PanicError is Err after the machine has violated one of its invariants: a bug of ours. The host has stopped without a
// good-bye, like after a crash.
type PanicError struct {
	Value any
	Stack []byte
}

func (e *PanicError) Error() string { return fmt.Sprintf("internal error: %v", e.Value) }

// Host is a running machine. Its methods may be called concurrently.
type Host struct {
	stats  Stats
	addr   netip.AddrPort
	tcp    []netip.AddrPort
	unix   []string
	mail   mailbox
	core   *core
	budget *budget.Budget
	stop   sync.Once
	quit   chan struct{} // stop at once
	over   chan struct{} // the loop has ended
	done   chan struct{} // everything has ended

	etcdClients EtcdClients

	terminated   atomic.Bool // by an operator
	releaseProcs func()      // reverts Config.MaxProcs

	err error // readable once done is closed
}

// Pause stops the loop until the call of resume, as if the process got no CPU time. It is for demonstrations.
func (h *Host) Pause() (resume func(), err error) {
	held, release := make(chan struct{}), make(chan struct{})
	h.mail.post(func() {
		began := time.Now()
		close(held)
		<-release
		h.core.dog.overslept(time.Since(began))
	})
	select {
	case <-held:
		return sync.OnceFunc(func() { close(release) }), nil
	case <-h.over:
		return nil, net.ErrClosed
	}
}

// Do runs f in the loop, where f may read the machine, and waits for it. It fails if ctx or the host ends before f
// runs. After Do has returned, f does not run, so the caller may use the variables that f writes.
func (h *Host) Do(ctx context.Context, f func(now time.Duration)) error {
	ran := make(chan struct{})
	var taken atomic.Bool // by the loop, which runs f, or by Do, which gives up
	posted := h.mail.post(func() {
		if taken.CompareAndSwap(false, true) {
			f(h.core.now)
			close(ran)
		}
	})
	if !posted {
		return net.ErrClosed
	}
	select {
	case <-ran:
	case <-h.over:
	case <-ctx.Done():
		if taken.CompareAndSwap(false, true) {
			return ctx.Err()
		}
		select { // f runs, or has run
		case <-ran:
		case <-h.over:
		}
	}
	select {
	case <-ran: // perhaps just before the end of the loop
		return nil
	default:
		return net.ErrClosed
	}
}

// Addr returns the address for datagrams.
func (h *Host) Addr() netip.AddrPort { return h.addr }

// ListenAddrs returns the TCP addresses for clients, in the order of Config.Listen.
func (h *Host) ListenAddrs() []netip.AddrPort { return h.tcp }

// Stats may be read at any time.
func (h *Host) Stats() *Stats { return &h.stats }

// Sockets returns the paths of the Unix sockets for clients.
func (h *Host) Sockets() []string { return h.unix }

// Config returns the present configuration. The values that Reconfigure changes belong to the loop.
func (h *Host) Config() *Config { return h.core.cfg }

// Budget returns the memory for the clients of the ports for etcd and HTTP.
func (h *Host) Budget() *budget.Budget { return h.budget }

// History returns the daemon's history of events.
func (h *Host) History() *history.Log { return h.core.history.log }
