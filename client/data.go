// SPDX-License-Identifier: Apache-2.0

package client

import (
	"net"

	"evensong/internal/proto/frame"
	"evensong/internal/shared/datalink"
)

// UseData implements [datalink.Options].
func (o *options) UseData(start func(datalink.Conn) datalink.Handler) { o.data = start }

// PassProcess implements [datalink.Options].
func (o *options) PassProcess() { o.passProcess = true }

// dataConn is a connection as package replicated uses it.
type dataConn struct{ c *Conn }

// Push implements [datalink.Conn].
func (s dataConn) Push(encode func(buf []byte, stream func() uint16) []byte) {
	s.c.out.push(func(buf []byte) []byte {
		before := len(buf)
		buf = encode(buf, s.c.native.nextStream)
		s.c.out.noteGaps(buf[before:])
		return buf
	})
}

// Overtake implements [datalink.Conn].
func (s dataConn) Overtake(encode func(buf []byte) []byte) { s.c.out.overtake(encode) }

// Extend implements [datalink.Conn].
func (s dataConn) Extend(encode func(buf []byte, sent uint64) []byte) { s.c.out.extend(encode) }

// Flush implements [datalink.Conn].
func (s dataConn) Flush() { s.c.out.push(func(buf []byte) []byte { return buf }) }

// TakeFile implements [datalink.Conn].
func (s dataConn) TakeFile(take func(file int)) bool {
	if _, local := s.c.nc.(*net.UnixConn); !local || !takesFiles {
		return false
	}
	s.c.takeFile.Store(&take)
	return true
}

// NetConn implements [datalink.Conn].
func (s dataConn) NetConn() net.Conn { return s.c.nc }

// ProcessError implements [datalink.Conn].
func (s dataConn) ProcessError() error { return s.c.native.processErr }

// Heard implements [datalink.Conn].
func (s dataConn) Heard() bool { return s.c.heard.Swap(false) }

// Break implements [datalink.Conn].
func (s dataConn) Break() { s.c.nc.Close() }

// dataFrame passes a frame to package replicated.
func (c *Conn) dataFrame(t frame.NativeType, body []byte) frame.NativeFault {
	if c.data == nil {
		return frame.NativeFaultType // the session did not request it
	}
	return c.data.Frame(t, body)
}
