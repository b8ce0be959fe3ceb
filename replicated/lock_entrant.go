// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"evensong/client"
	"evensong/internal/machines"
	"evensong/internal/proto/update"
	"evensong/internal/shared/jitter"
)

// An entrant is a call of [Space.Lock], [Space.Lead] or [Space.Split] that takes part: it has an ephemeral entry in the
// roster.
type entrant struct {
	*roster
	key    string
	client update.Registration // registration with whose session the entry ends
	stop   func()              // the session is kept until then
	splits bool                // its standing has all entries, and changes with each of them
	wishes *wishes             // nil except in an election
}

// join adds an entry to a roster. It waits while there is no majority.
func (s *Space) join(ctx context.Context, name string, value []byte) (*entrant, error) {
	for {
		m, err := s.tryJoin(ctx, name, value)
		if err == nil || ctx.Err() != nil || !machines.Passes(err) {
			return m, err
		}
	}
}

// tryJoin makes one attempt to add an entry, in one transaction with further writes.
func (s *Space) tryJoin(ctx context.Context, name string, value []byte, also ...update.Write) (*entrant, error) {
	r, err := s.openOwnRoster(ctx, name)
	if err != nil {
		return nil, err
	}
	m := &entrant{roster: r, key: newKey(), stop: s.keepSession()}
	if strings.HasPrefix(name, update.LeadPrefix) {
		m.wishes = s.followWishes()
	}
	if strings.HasPrefix(name, update.SplitPrefix) {
		m.key = reservingPrefix + m.key
	}
	m.key = r.prefix + m.key[len(r.prefix):] // the roster shows only such keys
	for m.client == 0 {
		before, _, _ := s.sessionHolds()
		w := append(m.put(value), also...)
		if before == 0 { // register first
			w = m.remove()
		}
		if _, err := s.transact(ctx, nil, w); err != nil {
			m.leave(ctx) // perhaps the entry exists
			return nil, err
		}
		// If the registration is another one, the entry may belong to the one before: write it again.
		if after, _, _ := s.sessionHolds(); after == before {
			m.client = after
		}
	}
	return m, nil
}

// newKey returns a key that is never used again. It ends with the Unix time, which "evensong locks" shows as an age.
func newKey() string { return fmt.Sprintf("%s@%d", rand.Text(), time.Now().Unix()) }

func (m *entrant) put(value []byte) []update.Write {
	return []update.Write{{Do: update.WriteEphemeral, Kind: update.Map, Object: m.object.name, Key: m.key,
		Value: value}}
}

func (m *entrant) remove() []update.Write {
	return []update.Write{{Do: update.WriteDelete, Kind: update.Map, Object: m.object.name, Key: m.key}}
}

// leave removes the entry. It waits for that while the session holds, unless ctx ends. Then it continues in the
// background.
func (m *entrant) leave(ctx context.Context) {
	s := m.space
	m.release()
	done := make(chan struct{})
	release := s.keepDaemon()
	s.holders.removals.Add(1)
	s.work.Go(func() {
		defer close(done)
		defer s.holders.removals.Done()
		defer release()
		for isDue := true; isDue; { // until the daemons have accepted it, the entry ends, or the space closes
			_, err := s.transact(s.ctx, nil, m.remove())
			isDue = machines.Passes(err) || machines.OutwaitOtherData(s.ctx, err) || s.outwaitRefusal(err)
		}
	})
	_, until, _ := s.sessionHolds()
	select {
	case <-done:
	case <-time.After(time.Until(until)):
	case <-ctx.Done():
	}
}

// outwaitRefusal pauses after a daemon has refused a removal, and reports whether to repeat it. That is needed while
// the session holds, because other locks of the program would keep the entry for ever.
func (s *Space) outwaitRefusal(err error) bool {
	if !errors.Is(err, client.ErrAuth) || !jitter.Sleep(s.ctx, s.leaseLength()/4) {
		return false
	}
	_, until, _ := s.sessionHolds()
	return time.Now().Before(until)
}

// release frees the copies and the session that the entrant uses.
func (m *entrant) release() {
	m.forget(m.key)
	m.close()
	m.stop()
	if m.wishes != nil {
		m.wishes.close()
	}
}

// standing is the state of an entrant.
type standing struct {
	entries map[string]ticket // only in a split
	own     ticket
	first   bool      // the entry holds the lock; not in a split
	until   time.Time // the entry stays at least so long
	ended   bool      // the entry is gone
	kept    <-chan struct{}
	changed <-chan struct{}
}

// standing checks the session first: when that begins again after a gap, the copy already shows which entries have
// ended.
func (m *entrant) standing() (s standing) {
	var client update.Registration
	var err error
	client, s.until, s.kept = m.space.sessionHolds()
	if m.splits {
		s.entries, s.changed, err = m.look()
		s.own = s.entries[m.key]
	} else {
		s.until = m.space.leaseWith(m.object, s.until)
		s.own, s.first, s.changed, err = m.find(m.key)
	}
	s.ended = client != m.client || err != nil || s.own.version == 0
	return s
}

// wait waits until the standing changes, at most until a time. A zero time is no limit.
func (s *standing) wait(ctx context.Context, limit time.Time) {
	var late <-chan time.Time
	if !limit.IsZero() {
		late = time.After(time.Until(limit))
	}
	select {
	case <-s.kept:
	case <-s.changed:
	case <-late:
	case <-ctx.Done():
	}
}

// run calls f while the entry stays and valid returns true. The context of f ends before another program can learn
// otherwise. over reports whether it has ended so.
func (m *entrant) run(ctx context.Context, s standing, valid func(*standing) bool, f func(context.Context) error) (over bool, err error) {
	t := newTenure(ctx, s.until)
	returned, stop := context.WithCancel(context.Background())
	var work sync.WaitGroup
	work.Go(func() {
		for t.holds() && returned.Err() == nil {
			s = m.standing()
			if s.ended || !valid(&s) {
				t.end()
				return
			}
			t.extend(s.until)
			s.wait(returned, s.until)
		}
	})
	defer work.Wait()
	defer stop()
	defer t.cancel(nil)
	err = f(t)
	return !t.holds(), err
}

// holders are the calls of [Space.Lock], [Space.Lead] and [Space.Split] under way. The lock of the space guards all but
// the wait groups.
type holders struct {
	name  string // of the program
	calls sync.WaitGroup
	ended error           // why no call may begin; nil: they may
	ends  context.Context // ends them; nil: there was none
	end   context.CancelCauseFunc

	removals sync.WaitGroup // updates that remove their entries; these can outlast the calls
}

// hold begins a call that [Space.Close] ends and waits for. The caller calls end when it returns.
func (s *Space) hold(ctx context.Context) (_ context.Context, end func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := &s.holders
	if err := cmp.Or(h.ended, s.closedBy); err != nil {
		return nil, nil, err
	}
	if h.ends == nil {
		h.ends, h.end = context.WithCancelCause(context.Background())
	}
	h.calls.Add(1)
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(h.ends, func() { cancel(context.Cause(h.ends)) })
	release := s.keepDaemon()
	return ctx, func() {
		stop()
		cancel(nil)
		release()
		h.calls.Done()
	}, nil
}

// endHolders ends the contexts of all functions that hold a lock, lead or have a share, and waits until they have
// returned.
func (s *Space) endHolders(reason error) {
	s.mu.Lock()
	h := &s.holders
	h.ended = cmp.Or(h.ended, reason)
	if h.end != nil {
		h.end(h.ended)
	}
	s.mu.Unlock()
	h.calls.Wait()
	if s.embedded != nil {
		s.awaitRemovals()
	}
}

// why returns the reason why a context has ended.
func (s *Space) why(ctx context.Context) error {
	if err := context.Cause(ctx); errors.Is(err, client.ErrClosed) {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.contextError(ctx)
}

// rosterName checks the name of a lock, an election or a split, and returns the name of its map.
func rosterName(kind, name string) (string, error) {
	if strings.Contains(name, "/") {
		return "", fmt.Errorf("%s %q: a name cannot contain '/'; use another separator, such as '.'", kind, name)
	}
	err := update.CheckName(name)
	if err == nil {
		err = update.CheckName(kind + ":" + name)
	}
	if err != nil {
		return "", fmt.Errorf("%s %q: %w", kind, name, err)
	}
	return kind + ":" + name, nil
}
