// SPDX-License-Identifier: Apache-2.0

// Package datalink connects package replicated to the sessions of package client. Frames about replicated data pass
// through it, so package client needs no exported names for them.
package datalink

import "evensong/internal/proto/frame"

// Conn is a connection in the Evensong protocol, as package client offers it.
type Conn interface {
	// Push appends frames to the send buffer. It never blocks, and the buffer has no limit for it: the caller bounds
	// its frames. stream returns the number of the next body that is sent in pieces. After the end of the session Push
	// does nothing.
	Push(encode func(buf []byte, stream func() uint16) []byte)
	// TakeFile makes the session take one file that the daemon passes. take gets its descriptor, in the goroutine that
	// reads from the daemon, before the frames that came with it. It returns false if the connection cannot pass files.
	TakeFile(take func(file int)) bool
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

// Option returns a client.Option. Each session with it requests the capability for replicated data, and calls start
// before its first frame. Package client sets this variable.
var Option func(start func(Conn) Handler) any
