// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"errors"
	"net"
	"sync"
	"time"
)

// An endpoint has the state that each [net.Conn] of the cluster needs. The mutex of the cluster guards it.
type endpoint struct {
	changed       sync.Cond // signaled when Read or Write may continue
	closed        bool      // by its owner
	reads, writes deadline
}

// markClosed ends the deadlines, and wakes the calls that wait.
func (e *endpoint) markClosed() {
	e.closed = true
	e.reads.set(time.Time{}, &e.changed)
	e.writes.set(time.Time{}, &e.changed)
}

// SetDeadline implements [net.Conn].
func (e *endpoint) SetDeadline(t time.Time) error {
	return errors.Join(e.SetReadDeadline(t), e.SetWriteDeadline(t))
}

// SetReadDeadline implements [net.Conn].
func (e *endpoint) SetReadDeadline(t time.Time) error { return e.setDeadline(&e.reads, t) }

// SetWriteDeadline implements [net.Conn].
func (e *endpoint) SetWriteDeadline(t time.Time) error { return e.setDeadline(&e.writes, t) }

func (e *endpoint) setDeadline(d *deadline, t time.Time) error {
	e.changed.L.Lock()
	defer e.changed.L.Unlock()
	if e.closed {
		return net.ErrClosed
	}
	d.set(t, &e.changed)
	return nil
}

// deadline is the end of waiting for Read or Write.
type deadline struct {
	at    time.Time // zero: none
	timer *time.Timer
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

// set replaces the deadline. The caller holds the mutex of changed.
func (d *deadline) set(t time.Time, changed *sync.Cond) {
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

// addr is the address of one end.
type addr struct{ network, text string }

// Network implements [net.Addr].
func (a addr) Network() string { return a.network }

// String implements [net.Addr].
func (a addr) String() string { return a.text }
