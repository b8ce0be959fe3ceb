// SPDX-License-Identifier: Apache-2.0

// Package datalink connects package replicated to the sessions of package client. Frames about replicated data pass
// through it, so package client needs no exported names for them.
package datalink

import (
	"errors"
	"net"
	"slices"

	"evensong/internal/proto/frame"
)

// Conn is a connection in the Evensong protocol, as package client offers it.
type Conn interface {
	// Push appends frames to the send buffer. It never blocks, and the buffer has no limit for it: the caller bounds
	// its frames. stream returns the number of the next body that is sent in pieces. After the end of the session Push
	// does nothing.
	Push(encode func(buf []byte, stream func() uint16) []byte)
	// Overtake is like Push for a short frame. If an earlier body in pieces is not yet written, the frame goes between
	// two of its pieces. It still follows all frames before that body.
	Overtake(encode func(buf []byte) []byte)
	// Extend is like Push, but encode may also change frames that are still in the buffer. sent is the number of bytes
	// of this connection before the buffer. The frames may stay in the buffer until the next Push or Flush.
	Extend(encode func(buf []byte, sent uint64) []byte)
	// Flush begins to send the frames of Extend. It does not wait.
	Flush()
	// TakeFile makes the session take one file that the daemon passes. take gets its descriptor, in the goroutine that
	// reads from the daemon, before the frames that came with it. It returns false if the connection cannot pass files.
	TakeFile(take func(file int)) bool
	// NetConn returns the underlying connection. The caller must not read or write it.
	NetConn() net.Conn
	// ProcessError returns why the connection has passed no handle in spite of [Options.PassProcess], or nil.
	ProcessError() error
	// Heard reports whether bytes have come from the daemon since the last call.
	Heard() bool
	// Break closes the connection, as if it was lost. It does not wait.
	Break()
}

// Handler receives what concerns replicated data in one session. Its methods run one after the other, in the goroutine
// that reads from the daemon.
type Handler interface {
	// Frame receives the frames about data, pongs, and rejects of requests about data. The body is valid during the
	// call only.
	Frame(t frame.NativeType, body []byte) frame.NativeFault
	// End reports that the session has ended. Nothing follows.
	End()
}

// DialErrors has the error of each address, in the order of the attempts.
type DialErrors []error

func (e DialErrors) Error() string { return errors.Join(e...).Error() }

// Unwrap returns the last error first, so that errors.AsType finds it.
func (e DialErrors) Unwrap() []error {
	errs := slices.Clone(e)
	slices.Reverse(errs)
	return errs
}

// Options are the options of package client. That package does not export their type.
type Options interface {
	// UseData makes each connection request the capability for replicated data, and call start before its first frame.
	UseData(start func(Conn) Handler)
	// PassProcess makes each connection pass a handle of this process with its hello, if it can.
	PassProcess()
}

// Option returns an option that calls UseData. O is client.Option, which this package cannot import.
func Option[O ~func(P), P Options](start func(Conn) Handler) O {
	return func(o P) { o.UseData(start) }
}

// ProcessOption returns an option that calls PassProcess.
func ProcessOption[O ~func(P), P Options]() O {
	return func(o P) { o.PassProcess() }
}
