// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"evensong/internal/machines"
	"evensong/internal/proto/update"
)

// Split divides work among all programs that call it with the same name. It calls f with a [Share]: f does the work
// whose keys are in this share, until its context ends.
//
// When a program joins or ends, the contexts of the functions whose shares change end. When these have returned, each
// program gets a new share, and Split calls f again. So no two programs work on a key at the same time, and f must
// return soon when its context ends. Work that f has begun and not finished is for the function that gets the key next.
//
// A program that crashes keeps its share for a lease. The others keep working meanwhile. A program that joins in that
// time takes a vacant share, or waits.
//
// Split returns when f returns before its context has ended, with the error of f. The other programs share the work
// then. Split waits for as long as necessary, even without a quorum. It fails with [errors.ErrUnsupported] beside a
// program whose Evensong is older than 0.7.0.
func (s *Space) Split(ctx context.Context, name string, f func(ctx context.Context, share Share) error) error {
	object, err := rosterName("split", name)
	if err != nil {
		return err
	}
	wrap := func(err error) error { return fmt.Errorf("split %q: %w", name, err) }
	ctx, end, err := s.hold(ctx)
	if err != nil {
		return wrap(err)
	}
	defer end()
	for {
		m, err := s.join(ctx, object, []byte(newWorker))
		if err == nil {
			var done bool
			done, err = m.work(ctx, f)
			if done {
				return err
			}
		}
		if ctx.Err() != nil {
			return wrap(s.why(ctx))
		}
		if err != nil && !machines.Passes(err) {
			return wrap(err)
		}
	}
}

// work calls f with one share after the other, until the entry ends. done means that f has returned by itself. Then it
// removes the entry, also if f panics.
func (m *entrant) work(ctx context.Context, f func(context.Context, Share) error) (done bool, err error) {
	defer m.leave(ctx)
	m.splits = true
	p := &planner{key: m.key}
	for ctx.Err() == nil {
		s := m.standing()
		if s.ended {
			return false, nil
		}
		p.lease = m.space.leaseLength()
		plan := p.plan(time.Now(), s.entries)
		switch {
		case s.own.value != plan.value:
			err := m.rewrite(ctx, s.own, plan.value)
			if err != nil {
				return false, err
			}
		case plan.refusal != nil && time.Now().Before(s.until): // without a quorum, no entry ends
			return false, plan.refusal
		case plan.ready && time.Now().Before(s.until):
			over, err := m.runShare(ctx, s, plan.share, f)
			if !over {
				return true, err
			}
		default:
			s.wait(ctx, plan.again)
		}
	}
	return false, nil
}

// runShare calls f until the worker needs another share. Meanwhile it confirms each new roster.
func (m *entrant) runShare(ctx context.Context, s standing, share Share, f func(context.Context, Share) error,
) (over bool, err error) {
	var writes sync.WaitGroup
	defer writes.Wait()
	confirming, stop := context.WithCancel(ctx)
	defer stop()
	p := &planner{key: m.key, running: share}
	var rewritten uint64 // the last version of the entry for which a write has begun
	keeps := func(s *standing) bool {
		plan, own := p.plan(time.Now(), s.entries), s.own
		if plan.share == share && own.value != plan.value && own.version != rewritten {
			rewritten = own.version
			writes.Go(func() { // the caller must keep extending the tenure
				if m.rewrite(confirming, own, plan.value) != nil {
					stop()
				}
			})
		}
		failed := confirming.Err() != nil && ctx.Err() == nil // work repeats the write, and reports its error
		return plan.share == share && !failed
	}
	return m.run(ctx, s, keeps, func(ctx context.Context) error { return f(ctx, share) })
}

// rewrite changes the value of the entry, unless that has changed since own.
func (m *entrant) rewrite(ctx context.Context, own ticket, value string) error {
	check := []update.Check{{Kind: update.Map, Object: m.object.name, Key: m.key, Version: own.version}}
	_, err := m.space.transact(ctx, check, m.put([]byte(value)))
	if errors.Is(err, errConflict) {
		return nil
	}
	return err
}
