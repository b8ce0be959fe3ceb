// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"

	"evensong/internal/machines"
	"evensong/internal/proto/update"
)

// IsLatest reports whether the program knows without its daemon that its copy of a map is as new as this call.
func IsLatest[V any](s *Space, m *Map[V]) bool { return s.isLatest(m.object, "") }

// HasGoal reports whether a read of a map could end by its slots, before the final answer.
func HasGoal[V any](s *Space, m *Map[V]) bool {
	p := s.sample(m.object, "")
	return p.position != 0 && p.secret != nil
}

// Break takes a lock or an election from its holder, as an operator does. name is that of its map.
func Break(ctx context.Context, s *Space, name string) error {
	r, err := s.openRoster(ctx, name)
	if err != nil {
		return err
	}
	defer r.close()
	if err := s.latest(ctx, r.object); err != nil {
		return err
	}
	holder, _, _ := r.first()
	_, err = s.transact(ctx, nil, []update.Write{{Do: update.WriteBreak, Kind: update.Map, Object: name,
		Key: holder.key}})
	return err
}

// Tickets counts the entries of locks, elections and splits that the program keeps.
func Tickets(s *Space) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.objects {
		r, isRoster := o.contents.(*roster)
		if isRoster {
			entries, _, _ := r.look()
			n += len(entries)
		}
	}
	return n
}

// WithEagerSnapshots lets a state machine begin a snapshot whenever its log has grown by some bytes.
func WithEagerSnapshots(bytes int) Option {
	limits := machines.DefaultLimits()
	limits.MinLog, limits.YoungLog = bytes, 0
	return func(o *options) { o.machines.Limits = limits }
}
