// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"sync"
	"time"

	"evensong/internal/shared/inproc"
	"evensong/internal/shared/shm"
)

// maxInstantReads bounds the lease reads of a connection at one instant. Further reads ask the daemon.
const maxInstantReads = 100

// sharedPage is a connection's access to the page of its daemon. It has its own mutex, because a space uses it while
// it holds its lock.
type sharedPage struct {
	reader *shm.Reader // nil: the connection is no Unix socket

	mu      sync.Mutex
	instant time.Time // of the last lease read
	reads   int       // at that instant
}

var _ inproc.VirtualConn = (*conn)(nil)

// Page implements [inproc.VirtualConn].
func (cn *conn) Page() *shm.Reader { return cn.page.reader }

// AdmitRead implements [inproc.VirtualConn].
func (cn *conn) AdmitRead() bool {
	p := &cn.page
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.After(p.instant) {
		p.instant = now
		p.reads = 0
	}
	p.reads++
	return p.reads <= maxInstantReads
}
