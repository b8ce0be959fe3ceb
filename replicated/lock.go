// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// Lock waits until the program holds a lock, and calls f. Only one program at a time holds the lock of a name. It is
// free again when f returns, or when the program ends. Programs get the lock in the order in which they asked.
//
// When the program loses the lock, the context of f ends before another program gets the lock. f must then return soon.
// Lock returns [ErrLost] in this case, and otherwise the error of f. f must not call [Space.Close], which waits for it.
//
// If the machine of the program was paused, f can still write something in the moment before it checks its context.
// To exclude that too, store the token with the data that the lock protects, and refuse lower ones: see [Token].
//
// To change several entries of maps, call [Space.Transact], with or without a lock. It waits for the daemons once,
// while each [Map.Put], and each [Map.Get] without [WithLatest], waits separately.
//
// Lock waits for as long as necessary, even without a quorum. Use a context with a timeout to limit
// that: the timeout also ends the context of f. A lock that ctx already has is an error.
func (s *Space) Lock(ctx context.Context, name string, f func(ctx context.Context, token Token) error) error {
	return s.lock(ctx, claim{kind: "lock", name: name}, f)
}

// TryLock is like [Space.Lock], but does not wait for a holder. If another call holds the lock or is next in line, the
// error matches [ErrHeld]. Without a quorum, it matches [ErrNoMajority] after 5 s.
//
// In new or recovered data, the daemons give no lock for the length of one lease, or for 22 s if a voter was absent.
// TryLock waits until that time is over.
func (s *Space) TryLock(ctx context.Context, name string, f func(ctx context.Context, token Token) error) error {
	return s.lock(ctx, claim{kind: "lock", name: name, try: true}, f)
}

// A claim says which lock or election a call wants.
type claim struct {
	kind, name string
	try        bool // the call waits neither for a holder nor for a majority
}

func (c claim) wrap(err error) error { return fmt.Errorf("%s %q: %w", c.kind, c.name, err) }

// lock calls f at most once, and reports a lost lock as an error.
func (s *Space) lock(ctx context.Context, c claim, f func(context.Context, Token) error) error {
	lost, err := s.lead(ctx, c, f)
	switch {
	case lost && err != nil:
		return c.wrap(fmt.Errorf("%w: %w", ErrLost, err))
	case lost:
		return c.wrap(ErrLost)
	}
	return err
}

// heldLock is the key of a context value, an *atomic.Bool. That is true while the function runs that has got the
// context with the lock. A context can outlive its function.
type heldLock struct {
	s    *Space
	name string
}

// lead waits until the program has the first entry of a roster, and calls f. lost reports whether the entry has ended
// before f returned.
func (s *Space) lead(ctx context.Context, c claim, f func(context.Context, Token) error) (lost bool, err error) {
	object, err := rosterName(c.kind, c.name)
	if err != nil {
		return false, err
	}
	outer, _ := ctx.Value(heldLock{s, object}).(*atomic.Bool)
	if outer != nil && outer.Load() && !c.try {
		return false, c.wrap(errors.New("this call is inside a function that has it; it would wait for itself"))
	}
	running := new(atomic.Bool)
	ctx, end, err := s.hold(context.WithValue(ctx, heldLock{s, object}, running))
	if err != nil {
		return false, c.wrap(err)
	}
	defer end()
	value, _ := json.Marshal(s.holders.name) // it is a string
	join := s.join
	if c.try {
		join = s.joinEmpty
	}
	for {
		m, err := join(ctx, object, value)
		if err != nil {
			if ctx.Err() != nil {
				err = s.why(ctx) // f has not run, so nothing is unknown
			}
			return false, c.wrap(err)
		}
		at, token, err := m.waitFirst(ctx, c.try)
		if err == nil {
			defer m.leave(ctx)
			return m.serve(ctx, c, at, token, func(ctx context.Context, token Token) error {
				running.Store(true)
				defer running.Store(false)
				return f(ctx, token)
			})
		}
		m.leave(ctx)
		switch {
		case ctx.Err() != nil:
			return false, c.wrap(s.why(ctx))
		case errors.Is(err, ErrHeld) || errors.Is(err, ErrNoMajority):
			return false, c.wrap(err)
		}
		// The entry has ended with the session.
	}
}

// serve calls f for an entrant that is first. After a handover, it waits in line and calls f again.
func (m *entrant) serve(ctx context.Context, c claim, at standing, token Token, f func(context.Context, Token) error,
) (lost bool, err error) {
	for err == nil {
		var resigned bool
		lost, resigned, err = m.runTerm(ctx, at, func(ctx context.Context) error { return f(ctx, token) })
		if lost || !resigned || c.try {
			return lost || resigned, err
		}
		err = m.stepBack(ctx, at.own)
		if err == nil {
			at, token, err = m.waitFirst(ctx, false)
		}
	}
	return true, err // Lead joins again, or reports why it cannot
}

// joinEmpty adds an entry to a roster that has none. It reads first, so that calls which find the lock held write
// nothing: their entries would make a free lock look held to each other.
func (s *Space) joinEmpty(ctx context.Context, name string, value []byte) (*entrant, error) {
	r, err := s.openOwnRoster(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.close()
	if err := s.latest(ctx, r.object); err != nil {
		return nil, err
	}
	holder, _, _ := r.first()
	if holder.version != 0 {
		return nil, ErrHeld
	}
	m, err := s.tryJoin(ctx, name, value)
	if errors.Is(err, ErrUnknown) { // the entry is being removed, so nothing is unknown
		err = s.noMajority()
	}
	return m, err
}

// waitFirst waits until the entry is the first one. If the entry ends before, the error is ErrLost. With try, it waits
// only for the lease of the session, and as long as other calls wait for a majority. In new data, the daemons first
// give expired leases. Each one shows that a majority works, so the call keeps waiting.
func (m *entrant) waitFirst(ctx context.Context, try bool) (s standing, token Token, err error) {
	const patience = timeoutTicks * tickTime
	var limit time.Time
	if try {
		limit = time.Now().Add(patience)
	}
	for ctx.Err() == nil {
		s = m.standing()
		if try && s.until.Add(patience).After(limit) {
			limit = s.until.Add(patience)
		}
		switch {
		case s.ended:
			return s, 0, ErrLost
		case s.first && time.Now().Before(s.until):
			token, err = m.token(s.own)
			return s, token, err
		case try && !s.first:
			return s, 0, ErrHeld
		case try && !time.Now().Before(limit):
			return s, 0, m.space.noMajority()
		case !s.first && m.isInTheWay(ctx, s.own):
			if m.stepBack(ctx, s.own) != nil {
				return s, 0, ErrLost
			}
			continue
		case !s.first:
			s.kept = nil // only the first entry needs the lease, and the roster shows when an entry ends
		}
		s.wait(ctx, limit)
	}
	return s, 0, ctx.Err()
}
