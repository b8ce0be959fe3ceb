// SPDX-License-Identifier: Apache-2.0

package snapstream

import (
	"bufio"
	"context"
	"crypto/subtle"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/proto/binfmt"
)

// maxHandshakes bounds the connections that have not authenticated. A further one closes the oldest.
const maxHandshakes = 64

// A Donor is the store that an endpoint serves. Its methods may be called concurrently.
type Donor interface {
	// Knows reports whether a running store has published a key.
	Knows(Key) bool
	// Donate calls send once with the mark and the snapshot of a state with at least so many operations. If it returns
	// without that call, its error tells the receiver why.
	Donate(least uint64, send func(mark string, write func(io.Writer) error) error) error
}

// Serve answers receivers until ctx ends, and returns when no transfer uses the donor.
func (e *Endpoint) Serve(ctx context.Context, d Donor) {
	var work sync.WaitGroup
	defer work.Wait()
	var recent [maxHandshakes]*request
	for i := 0; ; i = (i + 1) % len(recent) {
		select {
		case conn := <-e.accepted:
			if old := recent[i]; old != nil && old.key.Load() == nil {
				old.cancel(net.ErrClosed)
			}
			r := &request{donor: d}
			r.watchdog = watch(ctx, conn, r.isKnown)
			recent[i] = r
			work.Go(func() { r.serve(e, conn) })
		case <-ctx.Done():
			return
		}
	}
}

// A request is the donor's end of a connection.
type request struct {
	*watchdog
	donor Donor
	conn  *tls.Conn
	key   atomic.Pointer[Key] // of the receiver; nil: it has not authenticated
}

func (r *request) isKnown() bool {
	key := r.key.Load()
	return key != nil && r.donor.Knows(*key)
}

func (r *request) serve(e *Endpoint, raw net.Conn) {
	defer r.close()
	var key Key
	r.conn = tls.Server(raw, e.secure(func(k Key) bool {
		key = k
		return r.donor.Knows(k)
	}))
	var least uint64
	err := r.await(func() (err error) {
		least, err = readRequest(r.conn, &e.Secret)
		return err
	})
	if err != nil {
		return
	}
	r.key.Store(&key)
	hasBegun := false
	err = r.donor.Donate(least, func(mark string, write func(io.Writer) error) error {
		hasBegun = true
		return r.send(mark, write)
	})
	if !hasBegun {
		_ = r.write(appendAnswer(nil, false, err.Error()))
	}
}

var errRequest = errors.New("the request is malformed, or lacks the secret")

func appendRequest(b []byte, secret *[secretBytes]byte, least uint64) []byte {
	return binary.BigEndian.AppendUint64(append(append(b, magic...), secret[:]...), least)
}

func readRequest(r io.Reader, secret *[secretBytes]byte) (least uint64, err error) {
	const head = len(magic) + secretBytes
	var got [head + 8]byte
	_, err = io.ReadFull(r, got[:])
	if err != nil {
		return 0, err
	}
	if subtle.ConstantTimeCompare(got[:head], appendRequest(nil, secret, 0)[:head]) != 1 {
		return 0, errRequest
	}
	return binary.BigEndian.Uint64(got[head:]), nil
}

func appendAnswer(b []byte, isMark bool, text string) []byte {
	kind := byte(0)
	if isMark {
		kind = 1
	}
	return binfmt.AppendName(append(b, kind), text[:min(len(text), math.MaxUint8)])
}

func (r *request) write(b []byte) error {
	return r.await(func() error {
		_, err := r.conn.Write(b)
		return err
	})
}

// send sends a snapshot, and waits until the receiver has read it. It calls write exactly once.
func (r *request) send(mark string, write func(io.Writer) error) error {
	s := &sender{request: r, window: newWindow(), began: time.Now(), acks: make(chan time.Duration, maxChunks)}
	s.chunk = make([]byte, lengthBytes, lengthBytes+maxChunkBytes)
	s.err = r.write(appendAnswer(nil, true, mark))
	r.work.Go(s.readAcks)
	err := write(s)
	if err != nil {
		return err
	}
	if len(s.chunk) > lengthBytes {
		s.flush()
	}
	s.flush() // the empty chunk
	for s.err == nil && !s.window.isEmpty() {
		s.awaitAck() // closing earlier could reset the connection, and so drop the last chunks
	}
	return s.err
}

// lengthBytes is the size of the length before a chunk.
const lengthBytes = 4

// A sender cuts a snapshot into chunks. It keeps its first error.
type sender struct {
	*request
	window window
	began  time.Time
	acks   chan time.Duration // their times of arrival; closed when the connection has failed
	chunk  []byte             // the next one, after the bytes for its length
	err    error
}

func (s *sender) now() time.Duration { return time.Since(s.began) }

func (s *sender) readAcks() {
	defer close(s.acks)
	r := bufio.NewReader(s.conn)
	for {
		_, err := r.ReadByte()
		if err != nil {
			return
		}
		select {
		case s.acks <- s.now():
		case <-s.ctx.Done():
			return
		}
	}
}

// Write implements [io.Writer].
func (s *sender) Write(b []byte) (written int, err error) {
	for written < len(b) && s.err == nil {
		full := lengthBytes + s.window.chunkBytes()
		n := min(len(b)-written, full-len(s.chunk))
		s.chunk = append(s.chunk, b[written:written+n]...)
		written += n
		if len(s.chunk) == full {
			s.flush()
		}
	}
	return written, s.err
}

// flush sends the chunk as soon as the window and the pace allow it.
func (s *sender) flush() {
	for s.err == nil && (len(s.acks) > 0 || s.window.isFull()) {
		s.awaitAck()
	}
	if s.err != nil {
		return
	}
	time.Sleep(s.window.pause(s.now()))
	binary.BigEndian.PutUint32(s.chunk, uint32(len(s.chunk)-lengthBytes))
	s.window.sent(s.now(), len(s.chunk))
	s.err = s.write(s.chunk)
	s.chunk = s.chunk[:lengthBytes]
}

var errGone = errors.New("the receiver has closed the connection")

func (s *sender) awaitAck() {
	s.err = s.await(func() error {
		at, ok := <-s.acks
		if !ok {
			return errGone
		}
		s.window.acknowledged(at)
		return nil
	})
}
