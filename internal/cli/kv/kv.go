// SPDX-License-Identifier: Apache-2.0

// Package kv is the logic of "evensong kv": it reads and changes replicated data by requests to a daemon.
package kv

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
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
	o      cli.Options
	daemon string // private name for requests
	asked  int
}

// Open opens a session. It always uses the Evensong protocol, because only this protocol supports all values.
func Open(ctx context.Context, o cli.Options) (*Session, error) {
	o.Address = cli.NativeAddress(o.Address)
	conn, err := cli.Dial(ctx, o, client.WithMembership(false))
	if err != nil {
		return nil, cli.Explain(err, o)
	}
	return NewSession(conn, o), nil
}

// NewSession returns a session on a connection with the Evensong protocol. Errors give advice for the options o.
func NewSession(conn Conn, o cli.Options) *Session {
	me := conn.PrivateGroup()
	return &Session{conn: conn, o: o, daemon: "#!data" + me[strings.LastIndexByte(me, '#'):]}
}

// Close ends the session.
func (s *Session) Close() error { return s.conn.Close() }

// Ask sends a request and returns its answer. The error is an *cli.ExitError. It has a text for users and the exit
// code of the outcome, and the answer is valid unless its outcome is empty.
func (s *Session) Ask(ctx context.Context, r datajson.Request) (a datajson.Answer, err error) {
	r.MoveBinaryKeys()
	if _, err := datajson.ParseRequest(r.Encode()); err != nil {
		return a, cli.Exit(cli.ExitUsage, err)
	}
	if _, err := s.send(ctx, &r); err != nil {
		return a, err
	}
	patience := answerTimeOf(&r)
	wait, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		a, err := s.answer(wait, patience, r.Changes())
		if err != nil {
			return datajson.Answer{}, err
		}
		if a.ID == r.ID { // else it belongs to an abandoned request
			if isFromOlder(&a) {
				return a, s.olderError(&a)
			}
			return a, Outcome(&a)
		}
	}
}

// send gives a request its ID, and sends it. size is its length in bytes.
func (s *Session) send(ctx context.Context, r *datajson.Request) (size int, err error) {
	if err := r.CheckText(); err != nil {
		return 0, cli.Exit(cli.ExitUsage, err)
	}
	s.asked++
	r.ID = strconv.Itoa(s.asked)
	body := r.Encode()
	if err := s.conn.Multicast(ctx, client.FIFO, 0, body, s.daemon); err != nil {
		if errors.Is(err, context.Canceled) {
			return 0, s.unanswered(false, 0, err)
		}
		return 0, cli.Explain(err, s.o)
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
			err = cli.Exit(cli.ExitFailure, fmt.Errorf("the daemon's answer is invalid: %w", err))
		}
		return a, err
	}
}

// unanswered explains a missing answer, and its meaning for a request that could change data.
func (s *Session) unanswered(changes bool, patience time.Duration, err error) error {
	text := "the request was interrupted"
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		text = fmt.Sprintf("the daemon did not answer within %v; its release may not support replicated data", patience)
	case !errors.Is(err, context.Canceled):
		if !changes {
			return cli.Explain(err, s.o)
		}
		text = err.Error()
	}
	if !changes {
		return cli.Exit(cli.ExitFailure, errors.New(text))
	}
	return cli.Exit(cli.ExitUnknown, fmt.Errorf("%s\nthe change may have taken effect; read the value before you try again", text))
}

// Outcome is an error with the exit code of an answer; nil: it is done.
func Outcome(a *datajson.Answer) error {
	code := cli.ExitRefused
	switch a.Outcome {
	case datajson.Done:
		return nil
	case datajson.NotFound, datajson.TooLarge:
		code = cli.ExitFailure
	case datajson.Invalid:
		code = cli.ExitUsage
	case datajson.Unknown:
		code = cli.ExitUnknown
	case datajson.Conflict:
		code = cli.ExitConflict
	}
	text := a.Text
	if text == "" {
		text = "the daemon answered: " + a.Outcome
	}
	return cli.Exit(code, errors.New(text))
}
