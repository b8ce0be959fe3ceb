// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/shared/errno"
)

// Dial opens a session with a daemon. The address has one of these forms:
//
//	""                     the same as "4803"
//	"4803"                 the daemon on this machine at port 4803, over the socket /tmp/4803 (on Windows over TCP)
//	"4803@host"            TCP; the host is a name or an IP address
//	"host:4803"            the same; an IPv6 address needs brackets: "[::1]:4803"
//	"unix:/path"           a Unix socket
//	"evensong://ADDRESS"   any address above, with the Evensong protocol; "host" alone means port 4803
//	"evensongs://ADDRESS" a TCP address above, with the Evensong protocol over TLS
//
// Without options, the daemon chooses the session's name, and the session receives views. The context and
// [WithConnectTimeout] limit how long Dial takes. They have no effect on the open session.
//
// The error is an [*Error]. Test it with errors.Is:
//
//   - [ErrCouldNotConnect]: no daemon listens at the address.
//   - [ErrNotUnique]: the name is in use. Choose another one, or try again: a name is free shortly after its session
//     ends.
//   - [ErrAuth]: authentication failed, or one side rejected the other's certificate.
//   - [ErrQuota]: the daemon accepts no more sessions. Dial another daemon.
func Dial(ctx context.Context, addr string, opts ...Option) (*Conn, error) {
	op := "dial " + cmp.Or(addr, DefaultAddress)
	where, native := strings.CutPrefix(addr, scheme)
	secure := false
	if !native {
		where, secure = strings.CutPrefix(addr, secureScheme)
		native = secure
	}
	o, err := newOptions(opts, native)
	if err != nil {
		return nil, wrap(op, err)
	}
	o.secure = o.secure || secure
	ep, err := parseAddress(strings.TrimSuffix(addr, where), where, runtime.GOOS)
	if err != nil {
		e := &Error{Op: op, Code: ErrIllegalAddress, Err: err}
		_, isBadPort := errors.AsType[portError](err)
		if isBadPort {
			e.Reason = "port"
		}
		return nil, e
	}
	if o.secure && ep.network == "unix" {
		return nil, &Error{Op: op, Code: ErrIllegalAddress, Detail: "TLS does not work over the Unix socket " + ep.address + "; dial host:port, or do not use TLS"}
	}
	if o.connectTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.connectTimeout)
		defer cancel()
	}
	nc, err := o.dial(ctx, ep.network, ep.address)
	if err != nil {
		e := &Error{Op: op, Code: ErrCouldNotConnect, Err: err}
		if _, ok := errors.AsType[*net.DNSError](err); ok && ctx.Err() == nil {
			e.Code = ErrIllegalAddress
		} else if errno.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist) {
			e.Detail = "start a daemon at this address, or choose another address" // the usual mistake of a new user
		}
		return nil, e
	}
	if o.data != nil {
		limitUnsent(nc)
	}
	// The end of ctx becomes a deadline in the past, which ends every read and write at once.
	stop := context.AfterFunc(ctx, func() { nc.SetDeadline(time.Unix(1, 0)) })
	var c *Conn
	name, _, _ := net.SplitHostPort(ep.address)
	talk := nc
	if o.secure {
		talk, err = startTLS(nc, o.tls, name)
	}
	if err != nil {
		// startTLS has failed.
	} else if native {
		c, err = dialNative(talk, o)
	} else {
		o.watchdog = newWatchdog(&o, nc, ep)
		hs := handshake{nc: talk}
		if err = hs.run(&o); err == nil {
			c = newConn(talk, o, hs.private, Version(hs.daemon), hs.pending, nil)
		}
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && o.secure && e.Op == "remote error" {
		err = tlsError(e, name)
	}
	if !stop() {
		late := &Error{Code: ErrLost, Err: ctx.Err()}
		if errors.Is(late.Err, context.DeadlineExceeded) {
			late.Detail = "the daemon did not answer in time"
		}
		if c != nil {
			c.Abort()
		}
		err = late
	}
	if err != nil {
		nc.Close()
		return nil, wrap(op, err)
	}
	return c, nil
}

// handshake opens a session in the Spread protocol (client-protocol 2). A Spread daemon reads each block with one read.
// So dial sends each block in one write, and only after the answer to the previous one.
type handshake struct {
	nc net.Conn
	// pending was read and not yet interpreted.
	pending []byte

	daemon  frame.Version
	private string
}

func (h *handshake) run(o *options) error {
	connect := frame.Connect{Version: frame.Ours, User: o.name}
	if o.membership {
		connect.Flags |= frame.FlagMembership
	}
	if err := h.write(connect.Append(nil)); err != nil {
		return err
	}
	var offered []string
	err := h.expect(func(b []byte) (n int, code frame.Code) {
		offered, n, code = frame.ParseAuthList(b)
		return n, code
	})
	if e, ok := errors.AsType[*Error](err); ok && e.Code == ErrAuth && !o.secure {
		e.Reason = "before-auth"
		e.Detail = "refused by the daemon before authentication; it may require TLS: see WithTLS"
	}
	if err != nil {
		return err
	}
	if len(offered) > 0 { // otherwise the daemon refuses on its own
		if err := h.authenticate(o.auth, offered); err != nil {
			return err
		}
	}
	err = h.expect(func(b []byte) (n int, code frame.Code) {
		h.daemon, h.private, n, code = frame.ParseAccept(b, connect.Version)
		return n, code
	})
	isPassword := func(a Auth) bool { return a.Name == frame.AuthPassword }
	hasSentPassword := len(offered) > 0 && slices.ContainsFunc(o.auth, isPassword)
	if hasSentPassword && errors.Is(err, ErrQuota) { // a full daemon refuses earlier
		return loginLater()
	}
	return err
}

// notOffered returns the error for a method that the daemon does not offer. list has the offered ones as text.
func notOffered(method string, offered []string, list string) *Error {
	e := &Error{Code: ErrAuth, Detail: fmt.Sprintf("the daemon offers the methods %s, not %s", list, method)}
	switch {
	case method == "PWORD":
		e.Reason = "no-password"
	case slices.Contains(offered, "PWORD"):
		e.Reason = "wants-password"
	case method == "NULL" && slices.Contains(offered, "IP"):
		e.Reason = "wants-ip"
	}
	return e
}

func (h *handshake) authenticate(methods []Auth, offered []string) error {
	methods = preferLong(methods, offered)
	var names []string
	for _, m := range methods {
		if !slices.Contains(offered, m.Name) {
			return notOffered(m.Name, offered, strings.Join(offered, ", "))
		}
		names = append(names, m.Name)
	}
	choice, err := frame.AppendAuthChoice(nil, names...)
	if err != nil {
		return err
	}
	if err := h.write(choice); err != nil {
		return err
	}
	for _, m := range methods {
		if m.Exchange == nil {
			continue
		}
		err := m.Exchange(h)
		if errors.Is(err, ErrQuota) {
			return err
		}
		if err != nil {
			return &Error{Code: ErrAuth, Detail: "method " + m.Name, Err: err}
		}
	}
	return nil
}

// Read lets authentication methods read. It returns the bytes in pending first.
func (h *handshake) Read(p []byte) (int, error) {
	if len(h.pending) > 0 {
		n := copy(p, h.pending)
		h.pending = h.pending[n:]
		return n, nil
	}
	return h.nc.Read(p)
}

// Write lets authentication methods write.
func (h *handshake) Write(p []byte) (int, error) { return h.nc.Write(p) }

func (h *handshake) write(block []byte) error {
	if _, err := h.nc.Write(block); err != nil {
		// A daemon can refuse a client and close the connection before it reads, because of its quota. Its answer can
		// still be read.
		var last [1]byte
		if n, _ := h.Read(last[:]); n == 1 && last[0] >= 0x80 {
			return refusedWith(Code(last[0]))
		}
		return &Error{Code: ErrLost, Detail: "handshake", Err: err}
	}
	return nil
}

// maxHandshakeRead is larger than any block of the daemon. Messages can arrive with the last block.
const maxHandshakeRead = 512

// expect reads until parse succeeds, and removes the parsed bytes from pending.
func (h *handshake) expect(parse func([]byte) (int, frame.Code)) error {
	for {
		if bytes.HasPrefix(h.pending, []byte("HTTP/")) {
			return &Error{Code: ErrLost, Detail: "the server speaks HTTP, like a daemon's admin address; use the daemon's address for clients"}
		}
		n, code := parse(h.pending)
		if code != 0 {
			return refusedWith(Code(code))
		}
		if n > 0 {
			h.pending = h.pending[n:]
			return nil
		}
		buf := make([]byte, maxHandshakeRead)
		got, err := h.nc.Read(buf)
		h.pending = append(h.pending, buf[:got]...)
		if got > 0 {
			continue
		}
		if isEnd(err) {
			return &Error{Code: ErrLost, Detail: "the daemon closed the connection during the handshake", Err: err}
		}
		if err != nil {
			return &Error{Code: ErrLost, Detail: "handshake", Err: err}
		}
	}
}
