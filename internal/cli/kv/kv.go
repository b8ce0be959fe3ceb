// SPDX-License-Identifier: Apache-2.0

// Package kv is the logic of "evensong kv": it reads and changes replicated data by requests to a daemon.
package kv

import (
	"context"
	"errors"
	"iter"
	"slices"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
	"evensong/internal/shared/dataclient"
)

// Session sends requests to a daemon. Its errors have exit codes.
type Session struct {
	requests    *dataclient.Session
	o           cli.Options
	untried     []string // given addresses to which the session may still move
	dialOptions []client.Option
}

// Open opens a session that stays at the first daemon that accepts it. It always uses the Evensong protocol, because
// only this protocol supports all values.
func Open(ctx context.Context, o cli.Options) (*Session, error) {
	return OpenFor(ctx, o, true)
}

// NewSession returns a session on a connection with the Evensong protocol. Errors give advice for the options o.
func NewSession(conn dataclient.Conn, o cli.Options) *Session {
	return &Session{requests: dataclient.NewSession(conn), o: o}
}

// Close ends the session.
func (s *Session) Close() error { return s.requests.Close() }

// Ask is [dataclient.Session.Ask] with an *cli.ExitError.
func (s *Session) Ask(ctx context.Context, r datajson.Request) (datajson.Answer, error) {
	a, err := s.requests.Ask(ctx, r)
	for a.Outcome == datajson.NoMajority && s.move(ctx) {
		a, err = s.requests.Ask(ctx, r)
	}
	s.untried = nil // further requests can depend on this daemon's answer
	return a, s.explain(err)
}

// AskAll is [dataclient.Session.AskAll] with an *cli.ExitError.
func (s *Session) AskAll(ctx context.Context, requests iter.Seq[datajson.Request],
	done func(*datajson.Request, *datajson.Answer) error,
) error {
	s.untried = nil
	return s.explain(s.requests.AskAll(ctx, requests, done))
}

// explain adds the exit code to an error, and the next step to an error of the connection.
func (s *Session) explain(err error) error {
	e, ok := errors.AsType[*dataclient.Error](err)
	if !ok || e.Kind != dataclient.Disconnected {
		return Exit(err)
	}
	explained, _ := errors.AsType[*cli.ExitError](cli.Explain(e.Err, s.o))
	kind := dataclient.Kind(max(slices.Index(exitCodes, explained.Code), 0))
	return Exit(&dataclient.Error{Kind: kind, Err: explained})
}

// exitCodes has the exit code for each kind of error.
var exitCodes = []int{
	dataclient.Failed:       cli.ExitFailure,
	dataclient.Invalid:      cli.ExitUsage,
	dataclient.Refused:      cli.ExitRefused,
	dataclient.Unknown:      cli.ExitUnknown,
	dataclient.Conflict:     cli.ExitConflict,
	dataclient.Disconnected: cli.ExitFailure,
}

// Exit gives the error of a request or of a backup its exit code. It returns other errors, and nil, unchanged.
func Exit(err error) error {
	e, ok := errors.AsType[*dataclient.Error](err)
	if !ok {
		return err
	}
	return cli.Exit(exitCodes[e.Kind], err)
}
