// SPDX-License-Identifier: Apache-2.0

package snapstream

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
)

// connect opens a connection to a peer, and checks its certificate. The caller closes the watchdog.
func (e *Endpoint) connect(ctx context.Context, p Peer, isAlive func() bool) (*tls.Conn, *watchdog, error) {
	limited, cancel := context.WithTimeout(ctx, briefIdleTime)
	defer cancel()
	raw, err := e.dial(limited, p.Address)
	if err != nil {
		return nil, nil, err
	}
	var isSecure atomic.Bool
	w := watch(ctx, raw, func() bool { return isSecure.Load() && isAlive() })
	conn := tls.Client(raw, e.secure(func(k Key) bool { return k == p.Key }))
	err = w.await(conn.Handshake)
	if err != nil {
		w.close()
		return nil, nil, err
	}
	isSecure.Store(true)
	return conn, w, nil
}

// Answers reports whether the run that has published a peer is alive at its address.
func (e *Endpoint) Answers(ctx context.Context, p Peer) bool {
	_, w, err := e.connect(ctx, p, func() bool { return false })
	if err == nil {
		w.close()
	}
	return err == nil
}

// A Snapshot is the receiver's end of a transfer. Read returns [io.EOF] only after the whole snapshot.
type Snapshot struct {
	Mark string // of the donor's state

	dog   *watchdog
	in    *bufio.Reader
	acks  io.Writer
	left  int // bytes of the present chunk
	err   error
	bytes atomic.Uint64
}

// Fetch asks a donor for a snapshot with at least so many operations. isAlive reports whether the donor still has its
// entry. The transfer ends with ctx, or with Close.
func (e *Endpoint) Fetch(ctx context.Context, donor Peer, least uint64, isAlive func() bool) (*Snapshot, error) {
	conn, w, err := e.connect(ctx, donor, isAlive)
	if err != nil {
		return nil, err
	}
	s := &Snapshot{dog: w, in: bufio.NewReader(conn), acks: conn}
	err = w.await(func() (err error) {
		_, err = conn.Write(appendRequest(nil, &donor.Secret, least))
		if err == nil {
			s.Mark, err = readAnswer(s.in)
		}
		return err
	})
	if err != nil {
		w.close()
		return nil, err
	}
	return s, nil
}

// readAnswer returns the donor's mark, or its refusal.
func readAnswer(r io.Reader) (mark string, err error) {
	var head [2]byte
	_, err = io.ReadFull(r, head[:])
	text := make([]byte, head[1])
	if err == nil {
		_, err = io.ReadFull(r, text)
	}
	switch {
	case err != nil:
		return "", broken(err)
	case head[0] != 1:
		return "", fmt.Errorf("the donor refuses: %q", text)
	}
	return string(text), nil
}

var errTruncated = errors.New("the donor has closed the connection; see its log")

// broken replaces the errors that a store could take for the end of the snapshot.
func broken(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errTruncated
	}
	return err
}

// Read implements [io.Reader].
func (s *Snapshot) Read(b []byte) (n int, err error) {
	if s.err != nil || len(b) == 0 {
		return 0, s.err
	}
	isEnd := false
	s.err = broken(s.dog.await(func() (err error) {
		n, isEnd, err = s.read(b)
		return err
	}))
	if isEnd {
		s.err = io.EOF
	}
	s.bytes.Add(uint64(n))
	return n, s.err
}

// read reads from the present chunk or the next one, and acknowledges the end of a chunk.
func (s *Snapshot) read(b []byte) (n int, isEnd bool, err error) {
	if s.left == 0 {
		var length [lengthBytes]byte
		_, err = io.ReadFull(s.in, length[:])
		if err != nil {
			return 0, false, err
		}
		size := binary.BigEndian.Uint32(length[:])
		if size > maxChunkBytes {
			return 0, false, fmt.Errorf("the donor has sent a chunk of %d bytes", size)
		}
		s.left, isEnd = int(size), size == 0
	}
	if !isEnd {
		n, err = s.in.Read(b[:min(len(b), s.left)])
		s.left -= n
	}
	if s.left == 0 {
		_, _ = s.acks.Write([]byte{0}) // the next read notices a broken connection
	}
	return n, isEnd, err
}

// Bytes returns how many bytes Read has returned. It may be called beside Read.
func (s *Snapshot) Bytes() uint64 { return s.bytes.Load() }

// Close ends the transfer.
func (s *Snapshot) Close() { s.dog.close() }
