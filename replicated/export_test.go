// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"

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

// Enter puts an ephemeral entry, as a program of another release would. The result imitates a crash.
func Enter(ctx context.Context, s *Space, kind update.Kind, object, key string, value []byte) (func(), error) {
	stop := s.keepSession()
	w := update.Write{Do: update.WriteEphemeral, Kind: kind, Object: object, Key: key, Value: value}
	_, err := s.transact(ctx, nil, []update.Write{w})
	return func() {
		stop()
		s.mu.Lock()
		defer s.mu.Unlock()
		clear(s.ephemerals)
		s.conn.Break()
	}, err
}

// Capacity returns the fields of the space's capacity.
func Capacity(ctx context.Context, s *Space) (free, limit int, err error) {
	c, err := s.machines.Capacity(ctx)
	return *inside[int](&c, "free"), *inside[int](&c, "limit"), err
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
