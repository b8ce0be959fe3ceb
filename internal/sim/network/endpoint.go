// SPDX-License-Identifier: Apache-2.0

package network

import (
	"errors"
	"net"
	"sync"
	"time"
)

// An Endpoint has the state that each [net.Conn] in the network needs.
type Endpoint struct {
	Changed       sync.Cond // signaled when Read or Write may continue. Its L is the network
	Closed        bool      // by its owner
	Reads, Writes Deadline
}

// MarkClosed ends the deadlines, and wakes the calls that wait.
func (e *Endpoint) MarkClosed() {
	e.Closed = true
	e.Reads.set(time.Time{}, &e.Changed)
	e.Writes.set(time.Time{}, &e.Changed)
}

// SetDeadline implements [net.Conn].
func (e *Endpoint) SetDeadline(t time.Time) error {
	return errors.Join(e.SetReadDeadline(t), e.SetWriteDeadline(t))
}

// SetReadDeadline implements [net.Conn].
func (e *Endpoint) SetReadDeadline(t time.Time) error { return e.setDeadline(&e.Reads, t) }

// SetWriteDeadline implements [net.Conn].
func (e *Endpoint) SetWriteDeadline(t time.Time) error { return e.setDeadline(&e.Writes, t) }

func (e *Endpoint) setDeadline(d *Deadline, t time.Time) error {
	e.Changed.L.Lock()
	defer e.Changed.L.Unlock()
	if e.Closed {
		return net.ErrClosed
	}
	d.set(t, &e.Changed)
	return nil
}

// A Deadline is the end of waiting for Read or Write.
type Deadline struct {
	at    time.Time // zero: none
	timer *time.Timer
}

// Passed reports whether the time is over.
func (d *Deadline) Passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

// set replaces the deadline. The caller holds the mutex of changed.
func (d *Deadline) set(t time.Time, changed *sync.Cond) {
	if d.timer != nil {
		d.timer.Stop()
	}
	d.at, d.timer = t, nil
	if !t.IsZero() {
		d.timer = time.AfterFunc(time.Until(t), func() {
			changed.L.Lock()
			defer changed.L.Unlock()
			changed.Broadcast()
		})
	}
	changed.Broadcast()
}

// Addr is the address of one end.
type Addr struct{ Kind, Text string }

// Network implements [net.Addr].
func (a Addr) Network() string { return a.Kind }

// String implements [net.Addr].
func (a Addr) String() string { return a.Text }
