// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"evensong/bench/run"
)

// store is a program's way to the data of a system. All methods may be called concurrently.
type store interface {
	// put sets keys to a value of valueBytes, all at once. It returns when the update has taken effect.
	put(ctx context.Context, keys []string, value string) error
	// get reads the newest value of a key, and returns its length. It includes all updates that ended before.
	get(ctx context.Context, key string) (int, error)
	// peek reads the value in this member's own copy, which may be old.
	peek(ctx context.Context, key string) (int, error)
	// leads reports whether this member orders the updates. Without a leader, all members do.
	leads(ctx context.Context) bool
}

const (
	valueBytes = 100
	keysEach   = 100              // keys of a program
	startTime  = 30 * time.Second // of a system
)

// program is the role "program": SYSTEM ME ADDRESS DIR. It says "ready", reads commands, and answers each with a line.
// It ends with its input.
//
//	leads                    "true" if updates are fastest from here
//	put CALLERS BATCH TIME   updates per second. Each caller puts so many keys and waits for the end
//	get CALLERS 1 TIME       reads of the newest value per second
//	lease CALLERS 1 TIME     the same with Evensong's WithLatest
//	peek CALLERS 1 TIME      reads of the own copy per second
//	try TIME                 put a value each few milliseconds, without waiting for earlier ones. The answer is
//	                         when updates took effect, as JSON in Unix milliseconds
type program struct {
	store store
	keys  []string
}

func newProgram(s store, me int) *program { return &program{s, run.Keys(me, keysEach)} }

var value = strings.Repeat("v", valueBytes)

func runProgram(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	me, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	var s store
	switch args[0] {
	case evensongName:
		s, err = openEvensong(ctx, args[2])
	case raftName:
		s, err = openRaft(args[3], me, strings.Split(args[2], ","))
	case etcdName:
		s = openEtcd(args[2])
	}
	if err != nil {
		return err
	}
	p := newProgram(s, me)
	return run.Answer(in, out, func(words []string) (string, error) { return p.command(ctx, words) })
}

func (p *program) command(ctx context.Context, words []string) (string, error) {
	if words[0] == "leads" {
		return strconv.FormatBool(p.store.leads(ctx)), nil
	}
	d, err := time.ParseDuration(words[len(words)-1])
	if err != nil {
		return "", err
	}
	if words[0] == "try" {
		b, err := json.Marshal(p.try(ctx, d))
		return string(b), err
	}
	callers, err1 := strconv.Atoi(words[1])
	batch, err2 := strconv.Atoi(words[2])
	if err := errors.Join(err1, err2); err != nil {
		return "", err
	}
	rate, err := p.rate(ctx, words[0], callers, batch, d)
	return fmt.Sprint(rate), err
}

// warm is how long a load is under way before it is measured.
const warm = 150 * time.Millisecond

// rate measures updates or reads per second.
func (p *program) rate(ctx context.Context, kind string, callers, batch int, d time.Duration) (float64, error) {
	if kind != "put" { // a slow machine has not put all keys yet
		if err := p.store.put(ctx, p.keys, value); err != nil {
			return 0, err
		}
	}
	var ended atomic.Bool
	var done atomic.Int64
	failed := make(chan error, callers)
	for g := range callers {
		go func() {
			var err error
			for i := g * batch; err == nil && !ended.Load(); i += batch {
				var n int
				n, err = p.do(ctx, kind, i, batch)
				done.Add(int64(n))
			}
			failed <- err
		}()
	}
	time.Sleep(warm)
	before, start := done.Load(), time.Now()
	time.Sleep(d)
	rate := float64(done.Load()-before) / time.Since(start).Seconds()
	ended.Store(true)
	var errs []error
	for range callers {
		errs = append(errs, <-failed)
	}
	return rate, errors.Join(errs...)
}

// do is one step of a load. It returns the number of updates or reads.
func (p *program) do(ctx context.Context, kind string, i, batch int) (int, error) {
	i %= keysEach / batch * batch
	read, n := p.store.get, 1
	switch kind {
	case "put":
		return batch, p.store.put(ctx, p.keys[i:i+batch], value)
	case "lease":
		read = p.store.(*song).lease
	case "peek":
		read, n = p.store.peek, 20 // so that counting costs nothing
	}
	for range n {
		size, err := read(ctx, p.keys[i])
		if err == nil && size != valueBytes {
			err = fmt.Errorf("%s has %d bytes, want %d", p.keys[i], size, valueBytes)
		}
		if err != nil {
			return 0, err
		}
	}
	return n, nil
}

// tryInterval is how exactly try measures.
const tryInterval = 5 * time.Millisecond

func (p *program) try(ctx context.Context, d time.Duration) []int64 {
	var mu sync.Mutex
	acked := []int64{}
	tick := time.NewTicker(tryInterval)
	defer tick.Stop()
	for end, i := time.Now().Add(d), 0; time.Now().Before(end); i++ {
		<-tick.C
		go func() {
			if p.store.put(ctx, p.keys[i%keysEach:i%keysEach+1], value) == nil { // else this member takes no updates now
				mu.Lock()
				defer mu.Unlock()
				acked = append(acked, time.Now().UnixMilli())
			}
		}()
	}
	mu.Lock()
	defer mu.Unlock()
	return append([]int64{}, acked...)
}
