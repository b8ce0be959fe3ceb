// SPDX-License-Identifier: Apache-2.0

// Package dataclient sends requests in JSON to a daemon, for backups and for the commands.
package dataclient

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"evensong/client"
	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/shared/datalink"
)

// answerTime is how long the daemon may take to answer. It gives up itself after ten seconds.
const answerTime = 15 * time.Second

// commitTime replaces answerTime for the commit of an exact import. A daemon answers nothing while it replaces a large
// space.
const commitTime = 10 * time.Minute

// answerTimeOf returns how long the daemon may take to answer a request.
func answerTimeOf(r *datajson.Request) time.Duration {
	step, isExact := data.ParseExactStep(r.Exact)
	if isExact && step.Do == data.ExactCommit {
		return commitTime
	}
	return answerTime
}

// Conn is the part of a client.Conn that a session uses.
type Conn interface {
	PrivateGroup() string
	Multicast(ctx context.Context, service client.Service, messType int16, data []byte, groups ...string) error
	Next(ctx context.Context) (client.Event, error)
	Close() error
}

// Session sends requests to a daemon.
type Session struct {
	conn   Conn
	daemon string // private name for requests
	asked  int
}

// Option declares a session that is only for data, so that it does not exempt its daemon from roll calls. It also makes
// Dial refuse a daemon that is too old for these requests, which only such a session learns from its welcome.
func Option() client.Option {
	return datalink.Option[client.Option](func(datalink.Conn) datalink.Handler { return ignorer{} })
}

// An ignorer drops the frames about data, because the requests travel as messages.
type ignorer struct{}

func (ignorer) Frame(frame.NativeType, []byte) frame.NativeFault { return frame.NativeFine }
func (ignorer) End()                                             {}

// NewSession returns a session on a connection with the Evensong protocol.
func NewSession(conn Conn) *Session {
	me := conn.PrivateGroup()
	return &Session{conn: conn, daemon: "#!data" + me[strings.LastIndexByte(me, '#'):]}
}

// Close ends the session.
func (s *Session) Close() error { return s.conn.Close() }

// Ask sends a request and returns its answer. The error is an [*Error]. The answer is valid unless its outcome is
// empty.
func (s *Session) Ask(ctx context.Context, r datajson.Request) (a datajson.Answer, err error) {
	r.MoveBinaryKeys()
	_, err = datajson.ParseRequest(r.Encode())
	if err != nil {
		return a, &Error{Invalid, err}
	}
	size, err := s.send(ctx, &r)
	if err != nil {
		return a, err
	}
	patience := answerTimeOf(&r) + update.TravelTime(size)
	wait, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		a, err := s.answer(wait, patience, r.Changes())
		if err != nil {
			return datajson.Answer{}, err
		}
		if a.ID == r.ID { // else it belongs to an abandoned request
			if a.Reason == datajson.ReasonUnsupported {
				return a, s.olderError(&a)
			}
			return a, Outcome(&a)
		}
	}
}

// send gives a request its ID, and sends it. size is its length in bytes.
func (s *Session) send(ctx context.Context, r *datajson.Request) (size int, err error) {
	err = r.CheckText()
	if err != nil {
		return 0, &Error{Invalid, err}
	}
	s.asked++
	r.ID = strconv.Itoa(s.asked)
	body := r.Encode()
	err = s.conn.Multicast(ctx, client.FIFO, 0, body, s.daemon)
	if err != nil {
		if errors.Is(err, context.Canceled) {
			return 0, s.unanswered(false, 0, err)
		}
		return 0, &Error{Disconnected, err}
	}
	return len(body), nil
}

// answer receives the next answer. For the error, patience is the timeout of ctx, and changes says that a request
// could change data.
func (s *Session) answer(ctx context.Context, patience time.Duration, changes bool) (datajson.Answer, error) {
	for {
		ev, err := s.conn.Next(ctx)
		if err != nil {
			return datajson.Answer{}, s.unanswered(changes, patience, err)
		}
		m, ok := ev.(*client.Message)
		if !ok || m.Sender != s.daemon {
			continue
		}
		a, err := datajson.ParseAnswer(m.Data)
		if err != nil {
			err = &Error{Failed, fmt.Errorf("the daemon's answer is invalid: %w", err)}
		}
		return a, err
	}
}

// unanswered explains a missing answer, and its meaning for a request that could change data.
func (s *Session) unanswered(changes bool, patience time.Duration, err error) error {
	text := "the request was interrupted"
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		text = fmt.Sprintf("the daemon did not answer within %v", patience)
	case !errors.Is(err, context.Canceled):
		if !changes {
			return &Error{Disconnected, err}
		}
		text = err.Error()
	}
	if !changes {
		return &Error{Failed, errors.New(text)}
	}
	return &Error{Unknown, fmt.Errorf("%s\nthe change may have taken effect; read the value before you try again", text)}
}

// olderError advises an upgrade, for a daemon that does not know a field or the verb of a valid request.
func (s *Session) olderError(a *datajson.Answer) error {
	name := s.daemon[strings.LastIndexByte(s.daemon, '#')+1:]
	a.Text = fmt.Sprintf("the daemon %s runs an older release, which does not know this request; "+
		"upgrade the daemons", name)
	return &Error{Refused, errors.New(a.Text)}
}
