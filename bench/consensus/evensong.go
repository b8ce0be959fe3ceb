// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"net/netip"

	"evensong/daemon"
	"evensong/replicated"
)

// song is an embedded member with a copy of a map.
type song struct {
	daemon *daemon.Daemon
	space  *replicated.Space
	values *replicated.Map[string]
	leased *song // has a space with WithLatest, and another map
}

// openEvensong starts a daemon in this process. Without a directory, the data is in memory.
func openEvensong(ctx context.Context, dir string, me int, peers []string) (store, error) {
	cfg := daemon.Config{Cluster: peers[0], StateDir: dir, DataInMemory: dir == ""}
	for i, peer := range peers {
		cfg.Voters = append(cfg.Voters, fmt.Sprint("d", i+1))
		cfg.Peers = append(cfg.Peers, netip.MustParseAddrPort(peer))
	}
	cfg.Name = cfg.Voters[me]
	cfg.Bind = cfg.Peers[me]
	d, err := daemon.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	s, err := openRaw(ctx, d, "values")
	if err != nil {
		return nil, err
	}
	s.leased, err = openRaw(ctx, d, "leased", replicated.WithLatest())
	return s, err
}

// openRaw opens a map whose values need no encoding.
func openRaw(ctx context.Context, d *daemon.Daemon, name string, opts ...replicated.Option) (s *song, err error) {
	s = &song{daemon: d}
	s.space, err = d.Open(ctx, "", append(opts, replicated.WithCodec(replicated.Raw{}))...)
	if err == nil {
		s.values, err = replicated.OpenMap[string](ctx, s.space, name)
	}
	return s, err
}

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

// leads reports whether updates take effect.
func (s *song) leads(ctx context.Context) bool { return s.values.Put(ctx, "key", value) == nil }

func (s *song) withClocks() store { return s.leased }

// joinGroup gives the daemon a member of a group, until the program ends.
func (s *song) joinGroup(ctx context.Context) error {
	c, err := s.daemon.Dial(ctx)
	if err != nil {
		return err
	}
	go func() {
		for range c.Events(ctx) { //nolint:errcheck // an error ends the loop, and the next call of c returns it
		}
	}()
	return c.Join(ctx, "members")
}
