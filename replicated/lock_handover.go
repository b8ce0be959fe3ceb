// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"evensong/internal/proto/update"
)

// HandOver passes the lead of an election to the program that has the name to: see [WithName]. Any program may call it.
// It returns nil when [Space.Leader] names that program, also if the program was leading already. While locks wait
// in new or recovered data, HandOver waits too: see [Space.TryLock].
//
// The calls of [Space.Lead] that wait before the successor go to the end of the line. When the successor is next, the
// context of the leader's function ends. The successor leads after that function has returned, with a higher token. The
// old leader's Lead then waits for its next turn, and [Space.TryLead] returns [ErrLost]. If the successor has died
// unnoticed, the next program leads after a lease.
//
// A leader's function that calls HandOver must pass its own context. HandOver then returns nil as soon as the leader
// has resigned, and the function must return.
//
// The error matches [ErrNotFound] if no call in the election has the name, and [ErrHeld] during another HandOver.
// HandOver also refuses a name that several calls have. The request ends with the leader's term, or after one lease.
// The error then matches [ErrUnknown], because the leader may have resigned while its function still runs.
//
// Python programs and "evensong elect" can be successors, but they ignore the request. If one of them leads or waits
// before the successor, the leader stays, and HandOver fails after one lease.
func (s *Space) HandOver(ctx context.Context, election, to string) error {
	object, err := rosterName("lead", election)
	if err != nil {
		return err
	}
	return prefixed(s.handOver(ctx, object, to), "hand over %q to %q", election, to)
}

func (s *Space) handOver(ctx context.Context, object, to string) error {
	ctx, end, err := s.hold(ctx)
	if err != nil {
		return err
	}
	defer end()
	r, err := s.openRoster(ctx, object)
	if err != nil {
		return err
	}
	defer r.close()
	err = r.awaitLocks(ctx, func() bool { return true })
	if err == nil {
		err = s.latest(ctx, r.object)
	}
	if err != nil {
		return err
	}
	h, err := planHandover(r, to)
	if err != nil || h.successor == h.leader {
		return err
	}
	err = h.request(ctx)
	if errors.Is(context.Cause(ctx), resignation{h.successor.key}) { // the successor waits for this caller
		return nil
	}
	return err
}

// A handover is a call of [Space.HandOver], for the term of one leader.
type handover struct {
	*roster
	leader, successor ticket
}

// planHandover finds the leader, and the only entry with a name.
func planHandover(r *roster, to string) (*handover, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var named []ticket
	for _, e := range r.shown {
		t := ticketOf(e)
		if t.text() == to && !strings.HasPrefix(t.key, update.BrokenPrefix) {
			named = append(named, t)
		}
	}
	if len(named) == 0 {
		return nil, fmt.Errorf("no program with this name takes part in the election (%w); "+
			"check the election, and the name that the program has set by WithName", ErrNotFound)
	}
	if len(named) > 1 {
		return nil, fmt.Errorf("%d calls in the election have this name; give each program its own with WithName, "+
			"or wait for a lease if the program has restarted", len(named))
	}
	return &handover{roster: r, leader: ticketOf(r.line.Front()), successor: named[0]}, nil
}

var errUnderWay = fmt.Errorf("a handover is under way: %w", ErrHeld)

// request keeps a wish until the outcome is known. The wish is ephemeral, so it also ends if this program dies.
func (h *handover) request(ctx context.Context) error {
	s := h.space
	value, _ := json.Marshal(h.successor.key) // it is a string
	all := s.followWishes()
	wish := &entrant{roster: all.roster, key: h.wishKey(h.leader), stop: s.keepSession()}
	// A call with an unknown outcome deletes the key, and the daemons protect only the wishes of other programs.
	_, isTaken := all.own.LoadOrStore(wish.key, nil)
	if isTaken {
		wish.release()
		return errUnderWay
	}
	defer all.own.Delete(wish.key)
	isOnly := []update.Check{{Kind: update.Map, Object: wishMap, Key: wish.key}}
	op := &operation{verb: transact, inner: true, checks: isOnly, writes: wish.put(value)}
	_, err := s.try(ctx, op)
	if err == nil {
		defer wish.leave(ctx)
		return h.await(ctx)
	}
	if errors.Is(err, ErrUnknown) {
		wish.leave(ctx) // perhaps it exists
		return err
	}
	wish.release()
	// The daemons protect the wish of another program before they check the condition. In etcd's space, a refusal can
	// also come from the roles.
	isProtected := op.answer.outcome == update.Refused && s.name != update.StoreSpace
	if isProtected || errors.Is(err, errConflict) {
		return errUnderWay
	}
	return err
}

// await waits for at most one lease until the successor leads.
func (h *handover) await(ctx context.Context) error {
	s := h.space
	lease := s.leaseLength()
	late := time.After(lease)
	for {
		changed, err := h.progress()
		if changed == nil {
			return err
		}
		select {
		case <-changed:
		case <-late:
			return fmt.Errorf("%w: after %v, %w", ErrUnknown, lease, err)
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ErrUnknown, s.why(ctx))
		}
	}
}

// progress returns why the successor does not lead, or nil. Unless that is final, the channel signals the next change.
func (h *handover) progress() (changed <-chan struct{}, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	first := ticketOf(h.line.Front())
	successor := h.shown[h.successor.key]
	switch {
	case h.err != nil:
		return nil, fmt.Errorf("%w: %w", ErrUnknown, h.err)
	case first.key == h.successor.key:
		return nil, nil
	case successor == nil: // it may have led for a moment
		return nil, fmt.Errorf("%w: the successor has left the election", ErrUnknown)
	case first.version != h.leader.version:
		return nil, fmt.Errorf("%w: the term has ended, and %q is first in line", ErrUnknown, first.text())
	}
	return h.signal(anyEntry), fmt.Errorf("%q has not made way; it is slow or disconnected, or it is not a Go program",
		ticketOf(successor.Prev()).text())
}
