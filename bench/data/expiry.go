// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"evensong/bench/run"
	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
)

const (
	expiring = "ttl" // the map of the entries that end
	// fillers is the number of sessions that put these entries.
	fillers = 4
	// calm is the least time between the last put and the end of the entries.
	calm = 5 * time.Second
	// countTime is the time between two counts of the entries that are left.
	countTime = 50 * time.Millisecond
)

// expiry lets many entries end together, while a program puts one value after the other.
func (b *bench) expiry(ctx context.Context, c *cluster) error {
	programs, err := c.startPrograms(ctx, "program")
	if err != nil {
		return err
	}
	at := cli.Options{Address: "unix:" + c.Daemons[0].Unix}
	b.Say("expiry: putting %s entries", run.Number(float64(b.o.entries)))
	due := time.Now().Add(b.o.ttl)
	var filling sync.WaitGroup
	errs := make([]error, fillers)
	for i := range fillers {
		filling.Go(func() { errs[i] = fill(ctx, at, i*b.o.entries/fillers, (i+1)*b.o.entries/fillers, due) })
	}
	filling.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	s, err := kv.Open(ctx, at)
	if err != nil {
		return err
	}
	defer s.Close()
	if _, err := programs[len(programs)-1].Ask(ctx, fmt.Sprintf("one %d", b.o.bytes)); err != nil {
		return err
	}
	b.Say("expiry: the entries end in %v", time.Until(due).Round(time.Second))
	if err := run.Pause(ctx, time.Until(due)); err != nil {
		return err
	}
	before, err := c.counted(ctx)
	if err == nil {
		_, err = run.Ask(ctx, programs, "mark")
	}
	if err != nil {
		return err
	}
	used := c.CPU()
	first, last, err := awaitEnd(ctx, s, b.o.entries)
	used = c.CPU() - used
	if err == nil {
		_, err = programs[len(programs)-1].Ask(ctx, "stop") // an update in flight counts when it ends
	}
	if err != nil {
		return err
	}
	during, err := c.counted(ctx)
	if err != nil {
		return err
	}
	b.r.Add(run.Number(float64(b.o.entries))+" entries end: longest time of an update", "ms", "<100", during.Longest/1e3)
	b.r.Add("... p99", "ms", "", during.P99/1e3)
	b.r.Add("... longest time of an update before they end", "ms", "", before.Longest/1e3)
	b.r.Add("... p99 before they end", "ms", "", before.P99/1e3)
	b.r.Add("... updates that failed", "", "<1", float64(during.Failed+during.Unknown))
	b.r.Add("... from their time until the first is gone", "s", "", first.Sub(due).Seconds())
	b.r.Add("... until the last is gone", "s", "", last.Sub(due).Seconds())
	b.r.Add("... processor time of all processes meanwhile", "s", "", used.Seconds())
	b.r.Add("... entries that end", "1/s", "", float64(b.o.entries)/(last.Sub(first)+countTime).Seconds())
	return nil
}

// fill puts the entries with the numbers from first up to end. Their times to live end at due.
func fill(ctx context.Context, at cli.Options, first, end int, due time.Time) error {
	s, err := kv.Open(ctx, at)
	if err != nil {
		return err
	}
	defer s.Close()
	for ; first < end; first += update.MaxWrites {
		left := time.Until(due)
		if left < calm {
			return errors.New("the puts take too long; raise -ttl")
		}
		r := datajson.Request{Do: datajson.DoTransact, Space: space}
		for i := first; i < min(first+update.MaxWrites, end); i++ {
			r.Then = append(r.Then, datajson.Step{
				Do: datajson.DoPut, Map: expiring, Key: strconv.Itoa(i), Value: []byte("1"),
				TTL: new(datajson.SecondsOf(left)),
			})
		}
		if _, err := s.Ask(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// awaitEnd returns when the first and the last of all entries were gone.
func awaitEnd(ctx context.Context, s *kv.Session, all int) (first, last time.Time, err error) {
	for err == nil {
		var a datajson.Answer
		a, err = s.Ask(ctx, datajson.Request{Do: datajson.DoList, Space: space, Prefix: new(expiring)})
		last = time.Now()
		if first.IsZero() && (len(a.Entries) == 0 || a.Entries[0].Size < all) {
			first = last
		}
		if len(a.Entries) == 0 {
			break
		}
		err = run.Pause(ctx, countTime)
	}
	return first, last, err
}
