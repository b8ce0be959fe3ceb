// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"time"

	"evensong/internal/shared/inproc"
	"evensong/internal/shared/shm"
)

// A client in the daemon's process connects through a pipe in memory. For the machine it is a client at a Unix socket,
// with the user of the process. Both loops move its bytes with the code in this file, and no goroutine is between.

const (
	// pipeReadBytes bounds the input of one pipe in a turn. The rest waits for the next turn.
	pipeReadBytes = 64 << 10
	// pipeSlices bounds one write to a pipe, and pipeWrites the writes in a turn.
	pipeSlices = 256
	pipeWrites = 4
)

// ErrStopping is the error of Connect while the host drains or leaves, and after its end.
var ErrStopping = errors.New("the daemon has stopped taking clients")

// Connect opens a connection in memory.
func (h *Host) Connect(ctx context.Context) (net.Conn, error) {
	c := h.core
	var id uint64 // the client writes only after the loop has set it
	p := inproc.NewPipe(func() { h.mail.postPipe(id) })
	isOpen := false
	err := h.Do(ctx, func(time.Duration) {
		isOpen = !c.draining && !c.leaving
		if isOpen {
			id = c.shell.admitPipe(p)
		}
	})
	switch {
	case isOpen:
		return p.Conn(), nil
	case err != nil && ctx.Err() != nil:
		return nil, ctx.Err()
	}
	return nil, ErrStopping
}

// Page returns the page of latest reads, for a client in this process. It is the page that other programs get: a
// second one would lack the slots of the updates under way.
func (h *Host) Page(ctx context.Context) (page *shm.Reader, err error) {
	c := h.core
	err = h.Do(ctx, func(time.Duration) {
		c.shell.sharePage()
		if c.page == nil {
			c.showPage(shm.NewWriter(make([]byte, shm.Size)))
		}
		page = c.page.Reader()
	})
	return page, err
}

// showPage begins to keep a page up to date.
func (c *core) showPage(page *shm.Writer) {
	c.page = page
	page.Show(shm.Values(c.fx.Page), c.fx.Slots)
}

// piped is the loop's state of a pipe.
type piped struct {
	*inproc.Pipe
	blocked bool // the client does not read at present
}

// pipeLoop implements clientLoop for the connections that have a pipe.
type pipeLoop[C connection] struct {
	*clients[C]
	slices [][]byte
	ids    []uint64 // memory for mailbox.takePipes
}

// joinPipe makes a pipe a session, or refuses it. c is a new connection. The result is zero after a refusal.
func (cs *clients[C]) joinPipe(c C, p *inproc.Pipe) (id uint64) {
	if cs.pipes == nil {
		cs.pipes = &pipeLoop[C]{clients: cs}
	}
	cs.stats.Accepts.Add(1)
	c.common().pipe = &piped{Pipe: p}
	cs.join(c, true, netip.AddrPort{})
	return c.common().id
}

// servePipes serves the pipes whose clients have done something.
func (cs *clients[C]) servePipes() {
	l := cs.pipes
	if l == nil {
		return
	}
	l.ids = cs.mail.takePipes(l.ids)
	for _, id := range l.ids {
		if c, ok := cs.sessions[id]; ok {
			l.serve(c)
			_ = cs.loop.breathe() // the next turn reports errors of the sockets again
		}
	}
}

// closePipes closes all pipes when the loop has ended.
func (cs *clients[C]) closePipes() {
	for _, c := range cs.sessions {
		if k := c.common(); k.pipe != nil {
			k.state = clientGone
			k.pipe.Close()
		}
	}
}

func (l *pipeLoop[C]) serve(c C) {
	k := c.common()
	k.pipe.Rearm()
	k.deaf = k.pipe.IsAbandoned()
	if k.deaf && k.state == clientFlushing {
		l.cut(c)
		return
	}
	if k.pipe.blocked {
		l.block(k, false)
		l.write(c)
	}
	l.read(c)
}

// read passes the input of a pipe to the machine. Refused input stays in the pipe.
func (l *pipeLoop[C]) read(c C) {
	k := c.common()
	if k.state != clientOpen || k.paused {
		return
	}
	b := k.pipe.Input()
	if len(b) == 0 {
		if k.deaf {
			l.lost(c)
		}
		return
	}
	b = b[:min(len(b), pipeReadBytes)]
	l.tick() // a latest read must not use a lease that has ended during a pause of this process
	used := l.m.HandleInput(l.now, k.id, b, &l.fx)
	k.pipe.Discard(used)
	l.stats.ClientBytesIn.Add(uint64(used))
	switch {
	case used < len(b):
		k.paused = true
		l.stats.ClientsPaused.Add(1)
	case k.deaf || len(k.pipe.Input()) > 0:
		k.pipe.Notify()
	}
	l.perform()
}

// user implements clientLoop.
func (l *pipeLoop[C]) user(C) (uid uint32, ok bool) { return uint32(os.Geteuid()), true }

// refuse implements clientLoop.
func (l *pipeLoop[C]) refuse(c C) {
	c.common().pipe.Write([][]byte{rejectQuota})
	l.forget(c)
}

// write implements clientLoop.
func (l *pipeLoop[C]) write(c C) {
	k := c.common()
	if k.state > clientFlushing || k.pipe.blocked || k.deaf {
		return
	}
	for range pipeWrites {
		l.slices = l.m.Output(k.id, l.slices[:0], pipeSlices)
		if len(l.slices) == 0 {
			if k.state == clientFlushing {
				l.forget(c)
			}
			return
		}
		n, full := k.pipe.Write(l.slices)
		clear(l.slices)
		if n > 0 {
			l.wrotePipe = true
			l.stats.ClientBytesOut.Add(uint64(n))
			l.m.HandleWritten(l.now, k.id, n, &l.fx)
			l.performOne()
		}
		if full {
			l.block(k, true)
			return
		}
	}
	l.markOutput(k.id)
}

// block notes whether the client's side of a pipe is full.
func (l *pipeLoop[C]) block(k *life, blocked bool) {
	switch {
	case blocked && !k.pipe.blocked:
		l.stats.ClientsBlocked.Add(1)
	case !blocked && k.pipe.blocked:
		l.stats.ClientsBlocked.Add(-1)
	}
	k.pipe.blocked = blocked
}

// resume implements clientLoop.
func (l *pipeLoop[C]) resume(c C) {
	if c.common().paused {
		l.stopInput(c)
		l.read(c)
	}
}

// stopInput implements clientLoop. The state of the connection decides whether the loop reads again.
func (l *pipeLoop[C]) stopInput(c C) {
	if k := c.common(); k.paused {
		k.paused = false
		l.stats.ClientsPaused.Add(-1)
	}
}

// lost implements clientLoop.
func (l *pipeLoop[C]) lost(c C) {
	l.forget(c)
	l.m.HandleClosed(l.now, c.common().id, &l.fx)
	l.perform()
}

// cut implements clientLoop.
func (l *pipeLoop[C]) cut(c C) {
	l.stats.ClosesCut.Add(1)
	l.lost(c)
}

// breathe implements clientLoop.
func (l *pipeLoop[C]) breathe() error { return l.loop.breathe() }

// forget closes a pipe, and removes the loop's state of it. The client can still read the last bytes, so the pipe need
// not linger as a socket does.
func (l *pipeLoop[C]) forget(c C) {
	k := c.common()
	l.stopInput(c)
	l.block(k, false)
	if k.state == clientFlushing {
		l.stats.Closing.Add(-1)
	}
	if k.id != 0 {
		delete(l.sessions, k.id)
		l.stats.Sessions.Add(-1)
	}
	k.state = clientGone
	k.pipe.Close()
	l.count--
}
