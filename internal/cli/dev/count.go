// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/replicated"
)

// linesMap has the number of lines of each talker. The daemons keep it.
const linesMap = "lines"

// tally updates the entry of one talker in the map. To put an entry twice does no harm, so the tally repeats it until a
// majority of the daemons has it.
type tally struct {
	more chan struct{} // has capacity for one request to put the entry

	mu     sync.Mutex
	said   int // lines of the talker
	kept   int // those of them that are in the map
	space  *replicated.Space
	shared *replicated.Map[int] // nil: not open yet
}

// add counts a line.
func (t *tally) add() {
	t.mu.Lock()
	t.said++
	t.mu.Unlock()
	t.request()
}

func (t *tally) request() {
	select {
	case t.more <- struct{}{}:
	default: // a request waits already
	}
}

// count is a talker's view of the map.
type count struct {
	total      int  // of all entries
	said, kept int  // own lines, and those of them in the map
	majority   bool // the daemons of this side can change it
}

// look returns false while the map is not open.
func (t *tally) look() (n count, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.shared == nil {
		return n, false
	}
	all, _ := t.shared.PeekAll()
	for _, lines := range all {
		n.total += lines
	}
	n.said, n.kept, n.majority = t.said, t.kept, t.space.Status().Majority
	return n, true
}

// keep updates the entry of the talker of daemon i after each line, until ctx ends.
func (t *tally) keep(ctx context.Context, c *cluster, i int) {
	for ctx.Err() == nil {
		if t.open(ctx, c, i) == nil {
			t.request()
			t.put(ctx, talkers[i])
			t.close()
		}
		_ = cli.Pause(ctx, time.Second) // the end of ctx only shortens the pause
	}
}

func (t *tally) open(ctx context.Context, c *cluster, i int) error {
	addresses := c.addresses()
	for k, a := range addresses {
		addresses[k] = "evensong://" + a
	}
	addresses = slices.Concat(addresses[i:], addresses[:i]) // its own daemon first
	s, err := replicated.Open(ctx, strings.Join(addresses, ","), "", replicated.WithClient(client.WithDialFunc(c.dial(i))))
	if err != nil {
		return err
	}
	m, err := replicated.OpenMap[int](ctx, s, linesMap)
	if err != nil {
		s.Close()
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.space, t.shared = s, m
	return nil
}

func (t *tally) close() {
	t.mu.Lock()
	s := t.space
	t.space, t.shared = nil, nil
	t.mu.Unlock()
	s.Close()
}

// put returns when ctx ends, or when the map must be opened again.
func (t *tally) put(ctx context.Context, name string) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.more:
		}
		for {
			t.mu.Lock()
			said := t.said
			t.mu.Unlock()
			err := t.shared.Put(ctx, name, said)
			switch {
			case err == nil:
			case ctx.Err() == nil && (errors.Is(err, replicated.ErrNoMajority) || errors.Is(err, replicated.ErrUnknown)):
				continue
			default:
				return
			}
			t.mu.Lock()
			t.kept = said
			t.mu.Unlock()
			break
		}
	}
}
