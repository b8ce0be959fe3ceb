// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"evensong/internal/admin/api"
)

// A mounted handler owns neither the server nor the connection. It sets deadlines for each request, and evicts a slow
// client by ending them. Middleware can hide the deadlines, and then nothing interrupts a stalled client. Such requests
// therefore wait for their clients outside the daemon's budget, which etcd's port shares, and only a few at a time.

// The bounds of concurrent requests without deadlines. A further one waits for slotTime, and then gets status 503.
const (
	maxUploads = 16 // of up to maxValueBytes
	maxReads   = 8  // of data; answers above readBytes stay in the budget
	maxStreams = maxConns
	slotTime   = requestTime / 2
)

const unwrapAdvice = "give each wrapper of http.ResponseWriter an Unwrap method, and mount the handler outside " +
	"http.TimeoutHandler"

var (
	errNoSlot = &api.Error{Code: api.CodeUnavailable,
		Text: "too many such requests are under way behind middleware without deadlines, so the daemon did nothing",
		Next: "try again later. In the program, " + unwrapAdvice}
	errNoFlush = &api.Error{Code: api.CodeFailed, Text: "the program's middleware cannot flush a stream of events",
		Next: "ask for pages of events. Or, in the program, " + unwrapAdvice}
	errShortBody = &api.Error{Code: api.CodeInvalid, Text: "a part of the request's body is missing",
		Next: "the program's middleware must pass on the whole body, and correct ContentLength if it changes the body"}
)

// mounts is the state that the mounted handlers of a server share.
type mounts struct {
	uploads, reads, streams slots
	warn                    func() // about the middleware; only the first call logs
}

func newMounts(log *slog.Logger) *mounts {
	return &mounts{
		uploads: make(slots, maxUploads), reads: make(slots, maxReads), streams: make(slots, maxStreams),
		warn: sync.OnceFunc(func() {
			log.Warn("middleware hides deadlines or flushing from the admin handler. Without deadlines, it limits " +
				"concurrent uploads and reads. Without flushing, it refuses streams. To fix that, " + unwrapAdvice)
		}),
	}
}

// slots is a semaphore.
type slots chan struct{}

// A guard protects the daemon during one request to a mounted handler. At the daemon's own listeners it is nil.
type guard struct {
	*mounts
	hasDeadlines bool
	canFlush     bool
	isAdmitted   bool
	taken        slots // nil: the request has no slot

	mu      sync.Mutex
	control *http.ResponseController // nil after the request, because the connection may then serve another one
}

// begin sets the deadlines of a request, and lets its body fail if a part is missing. Call end after the answer.
func (m *mounts) begin(w http.ResponseWriter, r *http.Request) *guard {
	g := &guard{mounts: m, control: http.NewResponseController(w), canFlush: canFlush(w)}
	var readBy time.Time // without a body, a read deadline would only cancel the context of a long request
	if r.ContentLength != 0 {
		readBy = time.Now().Add(requestTime)
	}
	readErr := g.control.SetReadDeadline(readBy)
	writeErr := g.control.SetWriteDeadline(time.Now().Add(answerTime))
	g.hasDeadlines = readErr == nil && writeErr == nil
	r.Body = newWholeBody(r, g.clearReadDeadline)
	return g
}

// canFlush asks the innermost writer, because a wrapper's Flush may do nothing. A trial would send status 200.
func canFlush(w http.ResponseWriter) bool {
	switch w := w.(type) {
	case interface{ Unwrap() http.ResponseWriter }:
		return canFlush(w.Unwrap())
	case http.Flusher, interface{ FlushError() error }:
		return true
	}
	return false
}

func (g *guard) end() {
	if g.taken != nil {
		<-g.taken
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.control = nil
}

// evict interrupts the request's reads and writes. Any goroutine may call it.
func (g *guard) evict() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.control != nil {
		past := time.Now().Add(-time.Second)
		_ = g.control.SetWriteDeadline(past)
		_ = g.control.SetReadDeadline(past)
	}
}

// clearReadDeadline runs at the end of the body. A deadline that passed later would cancel the context of the
// connection, and so all its later requests. The server clears it too, unless middleware has buffered the body.
func (g *guard) clearReadDeadline() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.control != nil {
		_ = g.control.SetReadDeadline(time.Time{})
	}
}

func (g *guard) lacksDeadlines() bool { return g != nil && !g.hasDeadlines }

// admit applies the bounds to a request whose peer has the right to it. So strangers take no slots.
func (g *guard) admit(w http.ResponseWriter, r *http.Request) error {
	if g == nil || g.isAdmitted { // a request for all daemons comes here again for this one
		return nil
	}
	g.isAdmitted = true
	if !g.hasDeadlines || !g.canFlush {
		g.warn()
	}
	isEvents := r.URL.Path == "/v1/events" || r.URL.Path == "/v1/all/events"
	isStream := isEvents && wantsStream(r)
	switch {
	case isStream && !g.canFlush:
		return errNoFlush
	case g.hasDeadlines:
		return nil
	case isStream:
		return g.take(r.Context(), g.streams)
	case r.ContentLength != 0 || r.Method == http.MethodPut:
		err := g.bufferBody(r)
		if err != nil && r.ProtoMajor == 1 {
			w.Header().Set("Connection", "close") // or the server would wait for the body before it answers
		}
		return err
	case strings.HasPrefix(r.URL.Path, dataPath):
		return g.take(r.Context(), g.reads)
	}
	return nil
}

// take waits for a slot, which the request keeps until its end.
func (g *guard) take(ctx context.Context, s slots) error {
	ctx, cancel := context.WithTimeout(ctx, slotTime)
	defer cancel()
	select {
	case s <- struct{}{}:
		g.taken = s
		return nil
	case <-ctx.Done():
		return errNoSlot
	}
}

// bufferBody reads the body before the request reserves memory. The caller has bounded its length.
func (g *guard) bufferBody(r *http.Request) error {
	err := g.take(r.Context(), g.uploads)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	r.ContentLength = int64(len(body))
	return bodyError(err)
}

// A wholeBody fails at its end if middleware has cut or consumed it.
type wholeBody struct {
	io.ReadCloser
	missing int64  // the least number of bytes that must still come
	atEnd   func() // runs after a complete body
}

func newWholeBody(r *http.Request, atEnd func()) *wholeBody {
	b := &wholeBody{ReadCloser: r.Body, atEnd: atEnd}
	if r.Body == nil {
		b.ReadCloser = http.NoBody
	}
	coding := r.Header.Get("Content-Encoding")
	if coding == "" || coding == "identity" { // an unpacked body can be shorter than the packed one
		b.missing = r.ContentLength
	}
	if len(r.PostForm) > 0 { // ParseForm has seen a body, whose length may be unknown
		b.missing = max(b.missing, 1)
	}
	return b
}

// Read implements io.Reader.
func (b *wholeBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.missing -= int64(n)
	if err == io.EOF && b.missing > 0 {
		return n, errShortBody
	}
	if err == io.EOF {
		b.atEnd()
	}
	return n, err
}
