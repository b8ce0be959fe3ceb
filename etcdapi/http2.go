// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"evensong/internal/admin"
	"evensong/internal/server/budget"
)

// A client that offers both h2 and http/1.1 gets h2. It can then send JSON and gRPC on one connection, as proxies do.
// gRPC's own server takes only gRPC, so net/http serves such connections. The handler that gRPC has for net/http reads
// requests without a bound. So this file has its own.

// addHTTP2 lets the server for JSON also take HTTP/2, with the bounds of gRPC's server.
func (s *server) addHTTP2(h *http.Server) {
	h.Protocols = new(http.Protocols)
	h.Protocols.SetHTTP1(true)
	h.Protocols.SetUnencryptedHTTP2(true) // the client has had its handshake
	h.HTTP2 = &http.HTTP2Config{
		MaxConcurrentStreams: mostStreams, MaxReadFrameSize: 16 << 10, MaxReceiveBufferPerStream: streamWindow,
		// Requests that wait unread must not use up the window of the others.
		MaxReceiveBufferPerConnection: mostStreams * streamWindow,
	}
	json := h.Handler
	h.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.ProtoMajor < 2:
			json.ServeHTTP(w, r)
			return
		case r.Method == http.MethodPost && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc"):
			s.serveGRPC(w, r)
		default:
			s.serveBeside(json, w, r)
		}
		flushOwed(w, r)
	})
}

// flushOwed writes the rest of an answer as a debt of the client. Otherwise net/http would wait for the client after
// the handler, outside the budget. Without memory for that, it resets the stream.
func flushOwed(w http.ResponseWriter, r *http.Request) {
	account := clientOf(r.Context()).account
	overhead := callBytes + headerLength(r)
	isAdmitted := account.Begin(overhead, false)
	if !isAdmitted {
		panic(http.ErrAbortHandler)
	}
	defer account.End(overhead, false)
	_ = (&owedWriter{w, account}).FlushError()
}

// serveBeside serves a request in JSON by HTTP/2, and reserves its memory. The connection's own reservation covers only
// one request at a time.
func (s *server) serveBeside(json http.Handler, w http.ResponseWriter, r *http.Request) {
	account := clientOf(r.Context()).account
	overhead := callBytes + headerLength(r) + int(min(uint64(r.ContentLength), streamWindow)) // -1 is an unknown size
	path := strings.Replace(r.URL.Path, "/v3beta/", "/v3/", 1)
	lasts := slices.Contains(streamPaths, path) || slices.Contains(lastingPaths, path)
	isAdmitted := account.Begin(overhead, lasts)
	if !isAdmitted {
		s.warnFull("calls and streams")
		writeError(w, rpctypes.ErrGRPCRequestTooManyRequests)
		return
	}
	defer account.End(overhead, lasts)
	json.ServeHTTP(&owedWriter{w, account}, r)
}

func headerLength(r *http.Request) int {
	n := len(r.RequestURI)
	for name, values := range r.Header {
		for _, v := range values {
			n += len(name) + len(v)
		}
	}
	return n
}

// An owedWriter makes an answer a debt of the client. In HTTP/2, the answer waits for the window of its stream, and
// not for the connection.
type owedWriter struct {
	http.ResponseWriter
	account *budget.Account
}

func (w *owedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *owedWriter) Write(b []byte) (int, error) {
	return admin.WriteOwed(w.ResponseWriter, w.account, b)
}

func (w *owedWriter) FlushError() error {
	w.account.Owe(1)
	defer w.account.Pay(1)
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// serveGRPC serves one call or stream of gRPC.
func (s *server) serveGRPC(w http.ResponseWriter, r *http.Request) {
	md := metadata.MD{}
	for name, values := range r.Header {
		md.Append(name, values...)
	}
	ctx := metadata.NewIncomingContext(r.Context(), md)
	timeout, hasTimeout := parseTimeout(r.Header.Get("Grpc-Timeout"))
	if hasTimeout {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	stream := &httpStream{ctx: ctx, w: w, r: r, control: http.NewResponseController(w)}
	_ = stream.control.SetReadDeadline(time.Time{})
	w.Header().Set("Content-Type", "application/grpc")
	var err error
	m := s.methods[r.URL.Path]
	if m == nil {
		err = unserved(r.URL.Path)
	} else {
		err = s.handle(r.URL.Path, m, stream)
	}
	const prefix = http.TrailerPrefix
	st := status.Convert(clientError(err))
	w.Header().Set(prefix+"Grpc-Status", strconv.Itoa(int(st.Code())))
	w.Header().Set(prefix+"Grpc-Message", strings.ReplaceAll(url.QueryEscape(st.Message()), "+", "%20"))
}

// parseTimeout reads the header grpc-timeout: a number and the letter of its unit.
func parseTimeout(s string) (timeout time.Duration, ok bool) {
	units := strings.NewReplacer("H", "h", "M", "m", "S", "s", "m", "ms", "u", "us", "n", "ns")
	timeout, err := time.ParseDuration(units.Replace(s))
	return timeout, err == nil
}

// An httpStream is a request of net/http as a grpc.ServerStream and a wireStream. Only its handler may send.
type httpStream struct {
	ctx     context.Context
	w       http.ResponseWriter
	r       *http.Request
	control *http.ResponseController
}

func (h *httpStream) Context() context.Context   { return h.ctx }
func (*httpStream) SetHeader(metadata.MD) error  { return nil }
func (*httpStream) SendHeader(metadata.MD) error { return nil }
func (*httpStream) SetTrailer(metadata.MD)       {}
func (*httpStream) RecvMsg(any) error            { panic("etcdapi: a request receives with wireStream") }
func (h *httpStream) RecvCompress() string       { return h.r.Header.Get("Grpc-Encoding") }
func (h *httpStream) HeaderWireLength() int      { return headerLength(h.r) }

func (h *httpStream) ReadMessageHeader(header []byte) error {
	_, err := io.ReadFull(h.r.Body, header)
	return err
}

func (h *httpStream) Read(n int) (mem.BufferSlice, error) {
	b := make([]byte, n)
	_, err := io.ReadFull(h.r.Body, b)
	return mem.BufferSlice{mem.SliceBuffer(b)}, err
}

// SendMsg writes an encoded message. It frees each piece when the client has room for it, which pays for the piece.
func (h *httpStream) SendMsg(m any) error {
	pieces := m.(mem.BufferSlice)
	_, err := h.w.Write(binary.BigEndian.AppendUint32([]byte{0}, uint32(pieces.Len())))
	for i, p := range pieces {
		if err == nil {
			_, err = h.w.Write(p.ReadOnlyData())
		}
		if i == len(pieces)-1 {
			err = errors.Join(err, h.control.Flush())
		}
		if err != nil { // net/http may still read the bytes of a failed write, so they must not be used again
			p.(*piece).forget()
			continue
		}
		p.Free()
	}
	return clientError(err)
}
