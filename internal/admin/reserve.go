// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"io"
	"net/http"

	"evensong/internal/admin/api"
	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/server/budget"
)

// A request for data reserves memory in the daemon's budget before it reads its body or asks for its answer. While
// others wait for that memory, the budget closes clients that are too slow to send or read.

const (
	// dataCallBytes is the overhead of a request for data: its goroutine, its buffers and its longest header.
	dataCallBytes = 128 << 10
	// bodyCopies counts the body, its value, its update, and the slack of their buffers.
	bodyCopies = 4
	// answerCopies counts a large value, and two buffers with its base64.
	answerCopies = 4
	// readBytes is the memory of a get or a list until its size is known: a page, and one more value.
	readBytes = 2 << 20
	// unknownBodyBytes is the first buffer for a body without a length.
	unknownBodyBytes = 1 << 20
	// blockBytes is the step in which a client's progress counts.
	blockBytes = 64 << 10
)

var errNoMemory = &api.Error{
	Code: api.CodeUnavailable, Text: "other clients use all memory that this daemon has for requests, so it did nothing",
	Next: "try again later, or at another daemon",
}

// reservation is the memory of one request for data.
type reservation struct {
	*peer
	account *budget.Account
	hold    *budget.Hold
}

// reserve waits for the memory of a request. Call release after the answer.
func (s *Server) reserve(r *http.Request, p *peer, d *datajson.Request) (*reservation, error) {
	res := &reservation{peer: p}
	res.account = s.budget.Open(dataCallBytes, p.evict)
	if res.account == nil {
		return nil, errNoMemory
	}
	kind := budget.Answer
	bytes := readBytes
	if d.Changes() {
		kind = budget.Request
		bytes = bodyCopies * bodyLength(r)
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTime/2) // the rest is for the body
	defer cancel()
	var err error
	res.hold, err = res.account.Take(ctx, kind, bytes)
	if err != nil {
		res.release()
		return nil, errNoMemory
	}
	return res, nil
}

// askData carries out a request. For an answer with a large value it reserves more memory. If it must wait for that,
// it drops the answer, and reads again.
func (s *Server) askData(ctx context.Context, d *datajson.Request, res *reservation) (datajson.Answer, error) {
	for {
		a, err := s.daemon.Data(ctx, *d)
		if err != nil || d.Changes() || a.Size() <= data.LargeBytes {
			return a, err
		}
		bytes := answerCopies * a.Size()
		isResized := res.hold.TryResize(bytes)
		if isResized {
			return a, nil
		}
		res.hold, err = res.account.Take(ctx, budget.Answer, bytes)
		if err != nil {
			return datajson.Answer{}, errNoMemory
		}
	}
}

// bodyLength returns the expected length of a body. Middleware can unpack it into a longer one.
func bodyLength(r *http.Request) int {
	if r.ContentLength < 0 {
		return unknownBodyBytes
	}
	return int(min(r.ContentLength, maxValueBytes))
}

func (res *reservation) release() {
	res.hold.Release()
	res.account.Close()
}

// readBody reads the body of the request.
func (res *reservation) readBody(r *http.Request) ([]byte, error) {
	defer res.conn.yield()()
	length := bodyLength(r)
	res.account.Owe(length + 1)
	body := make([]byte, 0, length+1) // a further byte shows a body that is too long
	defer func() { res.account.Pay(cap(body) - len(body)) }()
	for {
		if len(body) == cap(body) {
			size := min(2*len(body), maxValueBytes) + 1 // the reader fails before it fills the last byte
			isResized := res.hold.TryResize(bodyCopies * size)
			if !isResized {
				return nil, errNoMemory
			}
			res.account.Owe(size - len(body))
			body = append(make([]byte, 0, size), body...)
		}
		n, err := r.Body.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		res.account.Pay(n)
		if err == io.EOF {
			return body, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// owedWriter writes an answer that has a reservation.
type owedWriter struct {
	http.ResponseWriter
	*reservation
}

// Write implements http.ResponseWriter. It takes the whole answer.
func (w owedWriter) Write(b []byte) (int, error) {
	defer w.conn.yield()()
	w.hold.Shrink(cap(b))
	if w.guard.lacksDeadlines() && len(b) <= readBytes {
		w.hold.Release() // the budget could not take it back from a stalled client
	}
	return WriteOwed(w.ResponseWriter, w.account, b)
}

// WriteOwed makes bytes a debt of the client while it writes them. So the time in which the daemon encodes them never
// counts against the client.
func WriteOwed(to io.Writer, account *budget.Account, b []byte) (written int, err error) {
	account.Owe(len(b))
	for written < len(b) && err == nil {
		var n int
		n, err = to.Write(b[written:min(len(b), written+blockBytes)])
		written += n
		account.Pay(n)
	}
	account.Pay(len(b) - written)
	return written, err
}
