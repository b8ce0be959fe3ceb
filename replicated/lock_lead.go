// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"evensong/internal/machines"
)

// Lead takes part in an election, and calls f when the program leads. Only one program at a time leads under a name.
// The others wait, in the order in which they asked. So start the same program on several machines, and one of them
// works.
//
// When the program loses the lead, the context of f ends before another program leads. f must then return soon. Lead
// waits for the next election, and calls f again. Lead returns when f returns while the program leads, with the error
// of f. To choose the next leader, call [Space.HandOver].
//
// term is a fencing token: see [Token]. In all else Lead is like [Space.Lock].
func (s *Space) Lead(ctx context.Context, name string, f func(ctx context.Context, term Token) error) error {
	for {
		lost, err := s.lead(ctx, claim{kind: "lead", name: name}, f)
		if !lost {
			return err
		}
	}
}

// TryLead is like [Space.Lead], but does not wait for a leader. If another call leads or is next in line, the error
// matches [ErrHeld]. It calls f at most once: if the program loses the lead, the error matches [ErrLost]. In all else
// TryLead is like [Space.TryLock].
func (s *Space) TryLead(ctx context.Context, name string, f func(ctx context.Context, term Token) error) error {
	return s.lock(ctx, claim{kind: "lead", name: name, try: true}, f)
}

// Leader is a program that leads.
type Leader struct {
	Name string // see [WithName]
	Term Token  // its fencing token; zero: no program leads
}

// Leader returns the program that leads, and [ErrNotFound] if none does. No program leads while locks wait in new or
// recovered data: see [Space.TryLock]. The leader can change at any moment. So other programs that need exactly this
// one must check the term.
func (s *Space) Leader(ctx context.Context, name string) (Leader, error) {
	wrap := func(err error) error { return fmt.Errorf("leader %q: %w", name, err) }
	object, err := rosterName("lead", name)
	if err != nil {
		return Leader{}, err
	}
	r, err := s.openRoster(ctx, object)
	if err != nil {
		return Leader{}, wrap(err)
	}
	defer r.close()
	if err := s.latest(ctx, r.object); err != nil {
		return Leader{}, wrap(err)
	}
	waits, err := r.locksWait(ctx)
	if err != nil || waits {
		return Leader{}, wrap(cmp.Or(err, ErrNotFound))
	}
	holder, _, _ := r.first()
	l, err := r.leader(holder)
	switch {
	case err != nil:
		return l, wrap(err)
	case l.Term == 0:
		return l, wrap(ErrNotFound)
	}
	return l, nil
}

// leader returns the leader that has the first entry of an election; the zero value: there is none.
func (r *roster) leader(t ticket) (l Leader, err error) {
	if t.version != 0 {
		l.Name = t.text()
		l.Term, err = r.token(t)
	}
	return l, err
}

// WatchLeader yields the program that leads, and then each new one, until ctx ends. While no program leads, it yields a
// zero Leader. Several changes in a short time can count as one. The last pair holds the error: the error of
// ctx, or client.ErrClosed after [Space.Close].
func (s *Space) WatchLeader(ctx context.Context, name string) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		wrap := func(err error) error { return fmt.Errorf("watch leader %q: %w", name, err) }
		object, err := rosterName("lead", name)
		if err != nil {
			yield(Leader{}, err)
			return
		}
		last := Leader{Term: -1}
		for {
			err := s.followLeader(ctx, object, func(l Leader) bool {
				same := l == last
				last = l
				return same || yield(l, nil)
			})
			if err == nil {
				return
			}
			if ctx.Err() != nil || !machines.Passes(err) {
				yield(Leader{}, wrap(err))
				return
			}
		}
	}
}

// followLeader calls see with the leader after each change of an election. It returns nil when see returns false.
func (s *Space) followLeader(ctx context.Context, object string, see func(Leader) bool) error {
	r, err := s.openRoster(ctx, object)
	if err != nil {
		return err
	}
	defer r.close()
	isWatched := true
	err = r.awaitLocks(ctx, func() bool {
		isWatched = see(Leader{})
		return isWatched
	})
	if err != nil || !isWatched {
		return err
	}
	for ctx.Err() == nil {
		holder, changed, ended := r.first()
		l, replaced := r.leader(holder)
		if err := cmp.Or(ended, replaced); err != nil {
			return err
		}
		if !see(l) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
