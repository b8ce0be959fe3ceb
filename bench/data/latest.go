// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"evensong/bench/run"
	"evensong/client"
	"evensong/replicated"
)

// latest compares reads of the newest value with a round trip to the program's daemon, which is a query of groups. Each
// kind has one call at a time. Over TCP, programs must ask the daemon.
func (b *bench) latest(ctx context.Context, c *cluster) error {
	conn, err := client.Dial(ctx, "evensong://"+c.Daemons[0].TCP, client.WithMembership(false))
	if err != nil {
		return err
	}
	defer conn.Close()
	kinds := []kind{
		{name: "round trip to the daemon, p50", call: func() error {
			_, err := conn.Groups(ctx)
			return err
		}},
		{name: "... read of a map entry with WithLatest"},
		{name: "... read of a map entry without it"},
	}
	for i, opts := range [][]replicated.Option{{replicated.WithLatest()}, nil} {
		m, end, err := openTexts(ctx, c.Daemons[0].TCP, opts...)
		if err != nil {
			return err
		}
		defer end()
		kinds[1+i].call = func() error {
			_, err := m.Get(ctx, probe)
			return err
		}
	}
	if err := b.compare(kinds, 1); err != nil {
		return err
	}
	for _, k := range kinds {
		b.r.Add(k.name, "µs", "", k.p50...)
	}
	b.r.Add("... with WithLatest, compared with the round trip", "times", "<1.3", run.Ratios(kinds[1].p50, kinds[0].p50)...)
	return b.nearby(ctx, c)
}

// nearby compares reads of a program that shares memory with its daemon with reads of a Go map. Meanwhile a program at
// another daemon makes 1,000 updates per second. The Go map gets the same updates.
func (b *bench) nearby(ctx context.Context, c *cluster) error {
	m, end, err := openTexts(ctx, "unix:"+c.Daemons[0].Unix, replicated.WithLatest())
	if err != nil {
		return err
	}
	defer end()
	writer, end, err := openTexts(ctx, "unix:"+c.Daemons[len(c.Daemons)-1].Unix)
	if err != nil {
		return err
	}
	defer end()
	var mu sync.RWMutex
	local := map[string]string{}
	update := func(ctx context.Context) error {
		text := strings.Repeat("x", b.o.bytes)
		mu.Lock()
		local[probe] = text
		mu.Unlock()
		return writer.PutAsync(ctx, probe, text)
	}
	if err := update(ctx); err != nil {
		return err
	}
	count, start := 0, time.Now()
	stop := run.Pace(ctx, start, 1000, func(time.Time) error {
		count++
		return update(ctx)
	})
	kinds := []kind{
		{name: "read of a Go map under an RWMutex, p50", call: func() error {
			mu.RLock()
			defer mu.RUnlock()
			_ = local[probe]
			return nil
		}},
		{name: "... read of a map entry with WithLatest over a Unix socket", call: func() error {
			_, err := m.Get(ctx, probe)
			return err
		}},
	}
	if err := errors.Join(b.compare(kinds, 100), stop()); err != nil {
		return err
	}
	for _, k := range kinds {
		for i := range k.p50 {
			k.p50[i] *= 1e3
		}
		b.r.Add(k.name, "ns", "", k.p50...)
	}
	b.r.Add("... compared with the Go map", "times", "<5", run.Ratios(kinds[1].p50, kinds[0].p50)...)
	b.r.Add("... updates meanwhile", "1/s", "", float64(count)/time.Since(start).Seconds())
	return nil
}

// kind is a call that is compared with others. p50 has the median of each round, in microseconds.
type kind struct {
	name string
	call func() error
	p50  []float64
}

// compare measures all kinds in turn. Calls that are shorter than reading the clock are timed together.
func (b *bench) compare(kinds []kind, atOnce int) error {
	for round, i := range run.Turns(b.o.pairs, len(kinds)) {
		b.Say("latest: round %d of %d", round+1, b.o.pairs)
		p50, err := median(b.o.load, atOnce, kinds[i].call)
		if err != nil {
			return err
		}
		kinds[i].p50 = append(kinds[i].p50, p50)
	}
	return nil
}

// median repeats a call for some time, and returns the median of what it takes, in microseconds.
func median(length time.Duration, atOnce int, call func() error) (float64, error) {
	var took []time.Duration
	for end := time.Now().Add(length); ; {
		start := time.Now()
		for range atOnce {
			if err := call(); err != nil {
				return 0, err
			}
		}
		now := time.Now()
		if took = append(took, now.Sub(start)); now.After(end) {
			slices.Sort(took)
			return float64(took[len(took)/2]) / 1e3 / float64(atOnce), nil
		}
	}
}

// openTexts opens a map of texts, and puts the first one.
func openTexts(ctx context.Context, address string, opts ...replicated.Option) (m *replicated.Map[string], end func(), err error) {
	s, m, err := run.OpenMap[string](ctx, address, space, "texts", opts...)
	if err != nil {
		return nil, nil, err
	}
	if err := m.Put(ctx, probe, "x"); err != nil {
		return nil, nil, errors.Join(err, s.Close())
	}
	return m, func() { s.Close() }, nil
}
