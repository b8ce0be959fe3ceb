// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"context"
	"slices"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
	"evensong/internal/shared/dataclient"
)

// OpenFor is like [Open] if stale data suffices. Otherwise it prefers the first given daemon that has a quorum. A
// daemon notices the loss of its quorum late, so the session also moves if its first request is refused for that
// reason. It never repeats a request whose outcome is unknown.
func OpenFor(ctx context.Context, o cli.Options, stale bool, more ...client.Option) (*Session, error) {
	o.Address = cli.NativeAddress(o.Address)
	more = append(slices.Clip(more), client.WithMembership(false), dataclient.Option())
	first := o
	conn, err := first.Connect(ctx, more...)
	if err != nil {
		return nil, cli.Explain(err, o)
	}
	s := NewSession(conn, o)
	given := cli.Addresses(o.Address)
	if !stale {
		s.untried, s.dialOptions = given[slices.Index(given, first.Address)+1:], more
	}
	if len(s.untried) > 0 && !s.hasQuorum(ctx, s.requests) {
		s.move(ctx)
	}
	return s, nil
}

// hasQuorum asks a daemon whether it has a quorum. That is quicker than a request, which waits for one.
func (s *Session) hasQuorum(ctx context.Context, at *dataclient.Session) bool {
	ctx, cancel := context.WithTimeout(ctx, s.o.Patience())
	defer cancel()
	a, _ := at.Ask(ctx, datajson.Request{Do: datajson.DoStatus})
	return a.Status != nil && a.Status.Commits
}

// move continues at the next given daemon that has a quorum. It reports whether there is one.
func (s *Session) move(ctx context.Context) bool {
	for i, address := range s.untried {
		o := s.o
		o.Address = address
		conn, err := cli.Dial(ctx, o, s.dialOptions...)
		if err != nil {
			continue
		}
		next := dataclient.NewSession(conn)
		if s.hasQuorum(ctx, next) {
			_ = s.requests.Close() // it has done nothing
			s.requests, s.untried = next, s.untried[i+1:]
			return true
		}
		conn.Abort()
	}
	return false
}
