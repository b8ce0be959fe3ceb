// SPDX-License-Identifier: Apache-2.0

package testwire

import (
	"bufio"
	"encoding/binary"
	"io"
	"iter"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// A Frame is a frame of the Evensong protocol. Its body is whole, also if it travels in pieces.
type Frame struct {
	Type frame.NativeType
	Body []byte
}

// Decode returns the frame that a function of package frame has written. It must have one piece.
func Decode(b []byte) Frame {
	h, _ := frame.ParseNativeHeader(b)
	return Frame{h.Type, b[frame.NativeHeaderSize:]}
}

func (f Frame) append(b []byte) []byte {
	at := len(b)
	b = frame.AppendNativeUpdate(b, 1, f.Body) // it adds only the headers, which are alike for all types
	h, _ := frame.ParseNativeHeader(b[at:])
	h.Type = f.Type
	h.Append(b[:at])
	return b
}

// frames yields the frames of a connection until it ends.
func (c *Cluster) frames(in io.Reader) iter.Seq[Frame] {
	return func(yield func(Frame) bool) {
		pieces := frame.NativeAssembly{Limit: frame.MaxNativeBody}
		for head := make([]byte, frame.NativeHeaderSize); ; {
			if _, err := io.ReadFull(in, head); err != nil {
				return
			}
			h, badHeader := frame.ParseNativeHeader(head)
			body := make([]byte, h.Length)
			if _, err := io.ReadFull(in, body); err != nil {
				return
			}
			t, whole, isWhole, badPiece := pieces.Add(h, body)
			if badHeader != frame.NativeFine || badPiece != frame.NativeFine {
				c.t.Errorf("%v: %v, %v", t, badHeader, badPiece)
				return
			}
			if isWhole && !yield(Frame{t, whole}) {
				return
			}
		}
	}
}

// A wire is between a client and its daemon. The lock of the cluster guards it.
type wire struct {
	c        *Cluster
	d        *Daemon
	up, down lane
	work     sync.WaitGroup

	isOpen bool   // the client has received more than the handshake
	report []byte // the body of the daemon's last DATA frame
	epoch  uint64 // in that frame
}

// A lane is one direction of a wire.
type lane struct {
	to      net.Conn
	held    []Frame
	out     []byte
	isEnded bool // no bytes follow those in out
	filled  sync.Cond
}

// connect returns the client's end of a new wire to far.
func (c *Cluster) connect(d *Daemon, far net.Conn) net.Conn {
	theirs, near := net.Pipe()
	w := &wire{c: c, d: d, up: lane{to: far}, down: lane{to: near}}
	w.up.filled.L, w.down.filled.L = &c.mu, &c.mu
	c.mu.Lock()
	defer c.mu.Unlock()
	d.wires[w] = true
	w.work.Go(func() { w.readClient(bufio.NewReaderSize(near, 16<<10)) })
	w.work.Go(func() { w.read(bufio.NewReader(far), &w.down) })
	w.work.Go(func() { w.write(&w.up) })
	w.work.Go(func() {
		w.write(&w.down)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(d.wires, w)
	})
	return theirs
}

func (w *wire) close() {
	w.up.to.Close()
	w.down.to.Close()
}

// readClient passes the hello, which is no frame, and then the frames.
func (w *wire) readClient(in *bufio.Reader) {
	if head, err := in.Peek(frame.NativeHelloHeader); err == nil {
		size := frame.NativeHelloHeader + binary.LittleEndian.Uint32(head[4:])
		_, _ = io.CopyN(w.up.to, in, int64(size)) // after an error, read ends at once
	}
	w.read(in, &w.up)
}

func (w *wire) read(in io.Reader, l *lane) {
	c := w.c
	for f := range c.frames(in) {
		if l == &w.up && f.Type != frame.NativeChoice && f.Type != frame.NativeBye {
			c.travel()
		}
		c.mu.Lock()
		passing := []Frame{f}
		if c.Filter != nil {
			passing = c.Filter(f)
		}
		for _, f := range passing {
			w.pass(f, l)
		}
		c.mu.Unlock()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	l.isEnded = true
	l.filled.Signal()
}

// pass lets the faults drop or change a frame, and queues it.
func (w *wire) pass(f Frame, l *lane) {
	if f.Type == frame.NativeUpdate && w.c.Drop > 0 && update.IsShared(f.Body) { // each operation can get lost
		for operation := range update.Split(nil, f.Body) {
			w.c.counts.Shared++
			w.pass(Frame{f.Type, slices.Clone(operation)}, l)
		}
		return
	}
	passes := w.fromClient
	if l == &w.down {
		passes = w.fromDaemon
	}
	if passes(&f) {
		l.held = append(l.held, f)
		l.release(w.d.Holds)
	}
}

// release queues the frames that need not wait.
func (l *lane) release(holds []frame.NativeType) {
	l.held = slices.DeleteFunc(l.held, func(f Frame) bool {
		if slices.Contains(holds, f.Type) {
			return false
		}
		l.out = f.append(l.out)
		l.filled.Signal()
		return true
	})
}

// fromClient reports whether a frame reaches the daemon.
func (w *wire) fromClient(f *Frame) bool {
	c, hasOutage := w.c, w.c.Outage || w.d.Alone
	switch f.Type {
	case frame.NativeChoice, frame.NativeBye:
		return true
	case frame.NativeUpdate:
		return !hasOutage && !w.d.Silent && c.passUpdate(f.Body)
	case frame.NativeRead, frame.NativeKeep:
		return !hasOutage && !w.d.Silent
	case frame.NativeOpen:
		if o, _ := frame.ParseNativeOpen(f.Body); c.Epoch != 0 && o.Epoch == uint64(c.Epoch) {
			o.Epoch = w.epoch
			*f = Decode(frame.AppendNativeOpen(nil, &o))
		}
	}
	return !w.d.Silent
}

// passUpdate counts an update, and reports whether it reaches the daemon.
func (c *Cluster) passUpdate(encoded []byte) bool {
	const remembered = 200
	u, err := update.Inspect(encoded)
	if err != nil {
		c.t.Errorf("a client has sent a malformed update: %v", err)
	}
	c.counts.Shared += u.Shared
	if c.Drop > 0 {
		c.Drop--
		return false
	}
	c.counts.Updates++
	if len(encoded) <= update.MaxSmallValue/64 {
		c.updates = append(c.updates[max(len(c.updates)-remembered, 0):], encoded)
	}
	return true
}

// fromDaemon reports whether a frame reaches the client.
func (w *wire) fromDaemon(f *Frame) bool {
	c := w.c
	switch f.Type {
	case frame.NativeReject:
		c.counts.Refused++
	case frame.NativeData:
		d, _ := frame.ParseNativeData(f.Body)
		w.report, w.epoch = f.Body, d.Epoch
		if c.Outage || w.d.Alone {
			d.Flags &^= frame.NativeDataCommits
		}
		if c.Advice != "" {
			d.Sentence = c.Advice
		}
		if c.Epoch != 0 {
			d.Epoch, d.IDs = uint64(c.Epoch), c.IDs
		}
		*f = Decode(frame.AppendNativeData(nil, &d))
	case frame.NativeCopy:
		if c.Epoch != 0 {
			binary.LittleEndian.PutUint64(f.Body[8:], uint64(c.Epoch)) // see frame.NativeCopyPart
		}
	}
	return f.Type != frame.NativePing || !w.d.Silent
}

// write writes the bytes of a lane until it ends. A client gets them late, and cut anywhere.
func (w *wire) write(l *lane) {
	c := w.c
	defer l.to.Close()
	for {
		c.mu.Lock()
		for len(l.out) == 0 && !l.isEnded {
			l.filled.Wait()
		}
		b, isEnded, hasReport := l.out, l.isEnded, w.report != nil
		l.out = nil
		c.mu.Unlock()
		if l == &w.down {
			c.travel()
			n := rand.IntN(len(b) + 1)
			_, _ = l.to.Write(b[:n]) // the next write has the same error
			b = b[n:]
			c.travel()
		}
		if _, err := l.to.Write(b); err != nil || isEnded {
			return
		}
		c.mu.Lock()
		w.isOpen = w.isOpen || (hasReport && l == &w.down)
		c.mu.Unlock()
	}
}

// travel passes the time that a frame travels.
func (c *Cluster) travel() {
	c.mu.Lock()
	longest := c.Delay
	c.mu.Unlock()
	if longest > 0 {
		time.Sleep(rand.N(longest))
	}
}
