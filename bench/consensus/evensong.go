// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"

	"evensong/bench/run"
	"evensong/replicated"
)

// song is a program with a copy of a map.
type song struct {
	space   *replicated.Space
	values  *replicated.Map[string]
	leased  *replicated.Map[string] // another one, whose reads trust clocks
	json    *replicated.Map[string] // another one, with the default codec
	machine *replicated.Object[*machine, operation, int]
}

func openEvensong(ctx context.Context, address string) (store, error) {
	var s song
	var err error
	if s.space, s.values, err = run.OpenMap[string](ctx, address, "", "values"); err != nil {
		return nil, err
	}
	if _, s.leased, err = run.OpenMap[string](ctx, address, "", "leased", replicated.WithLatest()); err != nil {
		return nil, err
	}
	usual, err := replicated.Open(ctx, address, "json")
	if err != nil {
		return nil, err
	}
	if s.json, err = replicated.OpenMap[string](ctx, usual, "values"); err != nil {
		return nil, err
	}
	s.machine, err = replicated.OpenMachine(ctx, usual, "machine", newMachine)
	return &s, err
}

// Apply implements [replicated.Machine].
func (m *machine) Apply(_ replicated.Moment, op operation) int { return m.apply(op) }

func (s *song) do(ctx context.Context, op operation) (int, error) { return s.machine.Do(ctx, op) }

func (s *song) putAsync(ctx context.Context, key, value string) error {
	return s.values.PutAsync(ctx, key, value)
}

func (s *song) flush(ctx context.Context) error { return s.space.Flush(ctx) }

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
