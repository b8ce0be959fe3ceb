// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"

	"evensong/client"
	"evensong/replicated"
)

// song is a program with a copy of a map.
type song struct {
	open    opener
	dial    dialer
	space   *replicated.Space
	values  *replicated.Map[string]
	leased  *song // has only a space with WithLatest, and another map
	machine *replicated.Object[*machine, operation, int]
	batched *song // has only another machine, with batchOptions
}

// An opener opens a space at the daemon of a member.
type opener func(ctx context.Context, space string, opts ...replicated.Option) (*replicated.Space, error)

// A dialer connects a client of groups to the daemon of a member.
type dialer func(ctx context.Context, opts ...client.Option) (*client.Conn, error)

// openBeside opens the data at a separate daemon.
func openBeside(ctx context.Context, address string) (store, error) {
	dial := func(ctx context.Context, opts ...client.Option) (*client.Conn, error) {
		return client.Dial(ctx, address, opts...)
	}
	return openEvensong(ctx, dialing(address), dial)
}

func dialing(address string) opener {
	return func(ctx context.Context, space string, opts ...replicated.Option) (*replicated.Space, error) {
		return replicated.Open(ctx, address, space, opts...)
	}
}

// openRaw opens a map whose values need no encoding.
func openRaw(ctx context.Context, open opener, name string, opts ...replicated.Option) (s *song, err error) {
	s = &song{open: open}
	s.space, err = open(ctx, "", append(opts, replicated.WithCodec(rawCodec))...)
	if err == nil {
		s.values, err = replicated.OpenMap[string](ctx, s.space, name)
	}
	return s, err
}

func openEvensong(ctx context.Context, open opener, dial dialer) (store, error) {
	s, err := openRaw(ctx, open, "values")
	if err != nil {
		return nil, err
	}
	s.dial = dial
	s.leased, err = openRaw(ctx, open, "leased", replicated.WithLatest())
	if err != nil {
		return nil, err
	}
	usual, err := open(ctx, "json")
	if err != nil {
		return nil, err
	}
	s.machine, err = replicated.OpenMachine(ctx, usual, "machine", newMachine)
	if err != nil {
		return nil, err
	}
	batching, err := open(ctx, "batched", batchOptions...)
	if err != nil {
		return nil, err
	}
	s.batched = &song{}
	s.batched.machine, err = replicated.OpenMachine(ctx, batching, "machine", newMachine)
	return s, err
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
func (s *song) leads(ctx context.Context) bool { return s.values.Put(ctx, "key", value) == nil }

func (s *song) withClocks() store { return s.leased }

// joinGroup gives the daemon a member of a group, until the program ends.
func (s *song) joinGroup(ctx context.Context) error {
	c, err := s.dial(ctx)
	if err != nil {
		return err
	}
	go func() {
		for range c.Events(ctx) { //nolint:errcheck // an error ends the loop, and the next call of c returns it
		}
	}()
	return c.Join(ctx, "members")
}

// transact reads and writes each key in one transaction.
func (s *song) transact(ctx context.Context, keys []string) error {
	return s.space.Transact(ctx, func(tx *replicated.Tx) error {
		for _, k := range keys {
			v, err := s.values.In(tx).Get(k)
			if err != nil || len(v) != valueBytes {
				return checkSize(k, len(v), err)
			}
			s.values.In(tx).Put(k, value)
		}
		return nil
	})
}
