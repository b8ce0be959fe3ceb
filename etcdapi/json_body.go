// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"evensong/internal/server/budget"
	"evensong/internal/server/setup"
)

// discardBytes bounds the bytes that the port reads of an oversized body before it refuses the request.
const discardBytes = 64 << 20

// Streams and the calls at lastingPaths can keep their requests indefinitely.
var (
	streamPaths  = []string{"/v3/watch", "/v3/lease/keepalive"}
	lastingPaths = []string{"/v3/lock/lock", "/v3/election/campaign", "/v3/election/observe"}
)

// serveJSON passes a request to the gateway, when there is memory for its body.
func (s *server) serveJSON(gateway http.Handler, w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	c := clientOf(r.Context())
	isStream := slices.Contains(streamPaths, r.URL.Path)
	limits := s.Limits()
	bodyBytes := int64(limits.BodyBytes())
	whole := r.Body
	r.Body = http.MaxBytesReader(w, r.Body, bodyBytes)
	switch {
	case r.Header.Get("Upgrade") != "" && r.Method == http.MethodGet:
		writeError(w, status.Error(codes.Unimplemented, "this port has no WebSocket; POST answers with a stream"))
		return
	case r.ContentLength > bodyBytes:
		if r.Header.Get("Expect") == "" { // otherwise the client waits for permission to send the body
			discard(whole)
		}
		writeError(w, rpctypes.ErrGRPCRequestTooLarge)
		return
	case isStream && r.ContentLength < 0: // the client may send more requests while it reads answers
		if r.ProtoMajor == 1 {
			w.Header().Set("Connection", "close")
		}
		_, _ = control.EnableFullDuplex(), control.SetReadDeadline(time.Time{})
		defer func() { _ = control.SetReadDeadline(time.Now()) }() // ends the gateway's reader
		body := &lastingBody{ReadCloser: r.Body, account: c.account}
		defer body.end()
		r.Body = body
		gateway.ServeHTTP(w, r)
		return
	}
	body, hold, err := readBody(c, r, limits)
	defer hold.Release()
	if errors.Is(err, rpctypes.ErrGRPCRequestTooLarge) {
		hold.Release()
		discard(whole)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	cost := hold.Bytes()
	if isStream || slices.Contains(lastingPaths, r.URL.Path) {
		isAdmitted := c.account.Begin(cost, true) // no other request may wait for this memory
		if !isAdmitted {
			s.warnFull("calls and streams")
			writeError(w, rpctypes.ErrGRPCRequestTooManyRequests)
			return
		}
		defer c.account.End(cost, true)
		hold.Release()
	}
	_ = control.SetReadDeadline(time.Time{})
	r.Body = io.NopCloser(bytes.NewReader(body))
	gateway.ServeHTTP(w, r)
}

// discard reads the rest of a refused body. Many clients send all of it before they read, and would get a reset in
// place of the error.
func discard(body io.Reader) { _, _ = io.CopyN(io.Discard, body, discardBytes) }

// readBody returns the body of a request, and the memory for decoding it. Release the hold even after an error.
func readBody(c *client, r *http.Request, limits setup.EtcdLimits) (body []byte, hold *budget.Hold, err error) {
	isTxn := r.URL.Path == "/v3/kv/txn"
	most := int(min(uint64(r.ContentLength), uint64(limits.BodyBytes()))) // -1 is an unknown size
	mostObjects := 3 * limits.AllOps()                                    // an operation has two
	objects := 0
	if most > smallBytes {
		if isTxn {
			objects = opsBeforeReading(most, mostObjects)
		}
		hold, err = c.account.Take(r.Context(), budget.Request, requestCost(jsonFactor, most, objects))
		if err != nil {
			return nil, nil, clientError(err)
		}
	}
	in := &owedReader{Reader: r.Body, account: c.account, owed: most}
	c.account.Owe(most)
	body, err = io.ReadAll(in)
	c.account.Pay(in.owed)
	if isTxn {
		objects = bytes.Count(body, []byte("{"))
	}
	_, isLong := errors.AsType[*http.MaxBytesError](err)
	switch {
	case isLong:
		return nil, hold, rpctypes.ErrGRPCRequestTooLarge
	case err != nil:
		return nil, hold, status.Errorf(codes.InvalidArgument, "read the body: %v", err)
	case objects > mostObjects:
		return nil, hold, rpctypes.ErrGRPCTooManyOps
	}
	hold, err = c.fitRequest(r.Context(), hold, requestCost(jsonFactor, len(body), objects))
	return body, hold, clientError(err)
}

// An owedReader reports the bytes that it reads to the budget, as progress of the client.
type owedReader struct {
	io.Reader
	account *budget.Account
	owed    int
}

func (r *owedReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	paid := min(n, r.owed)
	r.account.Pay(paid)
	r.owed -= paid
	return n, err
}

// A lastingBody is the body of a stream whose length is unknown. It counts the memory for its longest request as
// overhead.
type lastingBody struct {
	io.ReadCloser
	account *budget.Account

	mu       sync.Mutex
	admitted int
	hasEnded bool
}

func (b *lastingBody) Read(p []byte) (int, error) {
	isAdmitted := b.admit(len(p))
	if !isAdmitted {
		return 0, rpctypes.ErrGRPCRequestTooManyRequests
	}
	return b.ReadCloser.Read(p)
}

// admit reports whether there is memory for a read buffer. free is its unused room, at least half of its size.
func (b *lastingBody) admit(free int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	cost := requestCost(jsonFactor, 2*free, 0)
	if cost <= b.admitted {
		return true
	}
	isAdmitted := !b.hasEnded && b.account.Begin(cost-b.admitted, true)
	if !isAdmitted {
		return false
	}
	b.admitted = cost
	return true
}

func (b *lastingBody) end() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.hasEnded = true
	b.account.End(b.admitted, true)
}
