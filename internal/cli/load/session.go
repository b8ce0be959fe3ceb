// SPDX-License-Identifier: Apache-2.0

// Package load is the engine of the programs that put a load on a cluster. It opens sessions and receives from them,
// and it sends by window or by schedule. Its callers decide the content of messages, and what they count.
package load

import (
	"context"
	"errors"
	"sync"

	"evensong/client"
	"evensong/internal/cli"
)

// ErrDone ends a loop of this package without an error. Callbacks return it.
var ErrDone = errors.New("the load is complete")

// outcome is the result of a loop whose callback returned err.
func outcome(err error) error {
	if errors.Is(err, ErrDone) {
		return nil
	}
	return err
}

// Session is one connection of a load.
type Session struct {
	Conn    *client.Conn
	Options cli.Options // explain its errors
}

// Dial opens n sessions. The servers take turns, and names get a number.
func Dial(ctx context.Context, o cli.Options, servers []string, n int) (sessions []Session, err error) {
	for i := range n {
		conn, options, err := cli.DialOne(ctx, o, servers, i, client.WithPooledMessages())
		if err != nil {
			Close(sessions)
			return nil, err
		}
		sessions = append(sessions, Session{conn, options})
	}
	return sessions, nil
}

// Close ends all sessions at the same time.
func Close(sessions []Session) {
	var wg sync.WaitGroup
	for _, s := range sessions {
		wg.Go(func() { s.Conn.Close() })
	}
	wg.Wait()
}

// Receive passes events to the callbacks until one returns an error. A nil callback ignores its events. A message is
// valid only during its call. A request that the daemon rejects is an error.
func (s Session) Receive(ctx context.Context, message func(*client.Message) error, view func(*client.View) error) error {
	for {
		ev, err := s.Conn.Next(ctx)
		switch ev := ev.(type) {
		case *client.Message:
			if message != nil {
				err = message(ev)
			}
			ev.Release()
		case *client.View:
			if view != nil {
				err = view(ev)
			}
		case *client.Rejected:
			err = cli.RefusedRequest(ev)
		}
		if err != nil {
			return outcome(err)
		}
	}
}

// AwaitMembers waits until a number of groups have reached a number of members.
func (s Session) AwaitMembers(ctx context.Context, groups, members int) error {
	return s.Receive(ctx, nil, func(v *client.View) error {
		if len(v.Members) == members {
			groups--
		}
		if groups == 0 {
			return ErrDone
		}
		return nil
	})
}
