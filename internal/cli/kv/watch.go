// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
	"evensong/internal/shared/amount"
	"evensong/internal/shared/termsafe"
	"evensong/replicated"
)

// Watched is what "evensong kv watch" prints.
type Watched struct {
	Space, Map string
	Key        string // empty: all keys
	Prefix     bool   // Key is the beginning of the keys
	Synced     bool   // print a mark after the first entries
	Count      int    // lines; zero: no limit
	Notes      io.Writer
}

// lookTime is the time between two checks whether the daemons answer. A move to another daemon takes less.
const lookTime = time.Second

// change is a line of the output in JSON.
type change struct {
	datajson.Entry
	Deleted bool `json:"deleted,omitempty"`
	Synced  bool `json:"synced,omitempty"`
}

// Watch prints the entries of a map, and then each change until ctx ends.
func (s *Session) Watch(ctx context.Context, w Watched, out Output) error {
	space, err := OpenSpace(ctx, s.o, w.Space, replicated.WithCodec(replicated.Raw{}))
	if err != nil {
		return err
	}
	defer space.Close()
	var m *replicated.Map[[]byte]
	if w.Prefix {
		m, err = replicated.OpenPrefix[[]byte](ctx, space, w.Map, w.Key)
	} else {
		m, err = replicated.OpenMap[[]byte](ctx, space, w.Map)
	}
	if err != nil {
		return cli.Exit(cli.ExitRefused, err)
	}
	telling, stop := context.WithCancel(ctx)
	var work sync.WaitGroup
	work.Go(func() { tellOutages(telling, space.Status, w.Notes) })
	defer work.Wait()
	defer stop()
	lines := 0
	for c, err := range m.WatchSynced(ctx) {
		if err != nil {
			return cli.Exit(cli.ExitFailure, err)
		}
		if !w.shows(&c) {
			continue
		}
		if err := out.change(&c, datajson.IsStore(w.Space, w.Map)); err != nil {
			return err
		}
		if lines++; lines == w.Count {
			return nil
		}
	}
	return nil
}

// shows reports whether the output has a change.
func (w *Watched) shows(c *replicated.Entry[[]byte]) bool {
	if c.Synced {
		return w.Synced
	}
	return w.Prefix || w.Key == "" || c.Key == w.Key
}

// tellOutages reports once when no daemon has the data, or there is no majority, and once when that is over.
func tellOutages(ctx context.Context, status func() replicated.Status, notes io.Writer) {
	looks := 0 // in a row without a majority
	for tick := time.Tick(lookTime); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		switch s := status(); {
		case !s.Majority:
			if looks++; looks == 2 {
				fmt.Fprintf(notes, "waiting for the daemons: %s\n", termsafe.Escape(s.Advice))
			}
		case looks >= 2:
			fmt.Fprintln(notes, "connected to the daemons again")
			fallthrough
		default:
			looks = 0
		}
	}
}

// OpenSpace opens a space for a command that needs more than requests. The error has an exit code.
func OpenSpace(ctx context.Context, o cli.Options, name string, more ...replicated.Option) (*replicated.Space, error) {
	o.Address = cli.NativeAddress(o.Address)
	opts, err := o.Client()
	if err != nil {
		return nil, err
	}
	open := func(opts []client.Option) (*replicated.Space, error) {
		return replicated.Open(ctx, o.Address, name, append(more, replicated.WithClient(opts...))...)
	}
	s, err := open(opts)
	if cli.OffersIP(err) {
		s, err = open(append(opts, client.WithAuth(client.AuthIP())))
	}
	switch {
	case errors.Is(err, replicated.ErrNoMajority):
		return nil, cli.Exit(cli.ExitRefused, err)
	case err != nil:
		return nil, cli.Explain(err, o)
	}
	return s, nil
}

// DeleteMachine deletes a state machine. A missing one is no error, so that a script can repeat the command.
func (s *Session) DeleteMachine(ctx context.Context, space, name string, o Output) error {
	all, listErr := s.entries(ctx, datajson.Request{Space: space}) // the rules may forbid it
	sp, err := OpenSpace(ctx, s.o, space)
	if err != nil {
		return err
	}
	defer sp.Close()
	switch err = sp.DeleteMachine(ctx, name); {
	case err == nil:
		if listErr == nil && !slices.ContainsFunc(all, func(e datajson.Entry) bool { return e.Map == name }) {
			o.note(fmt.Sprintf("nothing was deleted, because the space %q has no state machine %q", space, name))
		}
		return nil
	case errors.Is(err, replicated.ErrUnknown):
		return cli.Exit(cli.ExitUnknown, err)
	}
	return cli.Exit(cli.ExitRefused, err)
}

// change prints one change. inStore says that it is in the map of etcd's clients.
func (o Output) change(e *replicated.Entry[[]byte], inStore bool) (err error) {
	key, v := e.Key, e.Value
	c := change{Entry: datajson.Entry{Version: e.Version}, Deleted: e.Deleted, Synced: e.Synced}
	c.Key, c.KeyBytes = datajson.SplitKey(key)
	if inStore && !o.JSON {
		c.Value, c.Bytes = asText(v)
	} else if !e.Deleted {
		if c.Bytes = v; utf8.Valid(v) && json.Valid(v) {
			c.Value, c.Bytes = v, nil
		}
	}
	switch {
	case o.JSON:
		return o.json(&c)
	case e.Synced:
		_, err = fmt.Fprintln(o, "synced")
	case e.Deleted:
		_, err = fmt.Fprintf(o, "%s deleted\n", termsafe.Name(key))
	case c.Value == nil:
		_, err = fmt.Fprintf(o, "%s = (%s)\n", termsafe.Name(key), amount.Of(len(v), "byte"))
	default:
		_, err = fmt.Fprintf(o, "%s = %s\n", termsafe.Name(key), termsafe.Name(text(c.Value)))
	}
	return err
}
