// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"

	"evensong/bench/run"
	"evensong/replicated"
)

// song is a program with a copy of a map.
type song struct {
	space  *replicated.Space
	values *replicated.Map[string]
	leased *replicated.Map[string] // another one, whose reads trust clocks
}

func openEvensong(ctx context.Context, address string) (store, error) {
	var s song
	var err error
	if s.space, s.values, err = run.OpenMap[string](ctx, address, "", "values"); err != nil {
		return nil, err
	}
	_, s.leased, err = run.OpenMap[string](ctx, address, "", "leased", replicated.WithLatest())
	return &s, err
}

func (s *song) put(ctx context.Context, keys []string, value string) error {
	if len(keys) == 1 {
		return s.values.Put(ctx, keys[0], value)
	}
	return s.space.Transact(ctx, func(tx *replicated.Tx) error {
		for _, k := range keys {
			s.values.In(tx).Put(k, value)
		}
		return nil
	})
}

func (s *song) get(ctx context.Context, key string) (int, error) {
	v, err := s.values.Get(ctx, key)
	return len(v), err
}

func (s *song) peek(_ context.Context, key string) (int, error) {
	v, err := s.values.Peek(key)
	return len(v), err
}

// leads reports whether updates take effect.
func (s *song) leads(ctx context.Context) bool { return s.leased.Put(ctx, "key", value) == nil }

// lease reads the newest value without a message to other members.
func (s *song) lease(ctx context.Context, _ string) (int, error) {
	v, err := s.leased.Get(ctx, "key")
	return len(v), err
}
