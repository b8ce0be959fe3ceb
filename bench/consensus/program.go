// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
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

// library is a store that runs in the program's process.
type library interface {
	// putAsync is like put, but waits only while too many updates are under way. It has one caller.
	putAsync(ctx context.Context, key, value string) error
	// flush waits for the updates of putAsync.
	flush(ctx context.Context) error
	// do sends an operation to the state machine as JSON, and returns its result.
	do(ctx context.Context, op operation) (int, error)
}

// machine is the state machine of all libraries.
type machine struct{ Values map[string]string }

type operation struct{ Key, Value string }

func newMachine() *machine { return &machine{map[string]string{}} }

func (m *machine) apply(op operation) int {
	m.Values[op.Key] = op.Value
	return len(op.Value)
}

const (
	valueBytes = 100
	hotKeys    = 100              // keys of a program, in most loads
	startTime  = 30 * time.Second // of a system
)

// program is the role "program": SYSTEM ME ADDRESS DIR. It says "ready", reads commands, and answers each with a line.
// It ends with its input.
//
//	leads                    "true" if updates are fastest from here
//	keys N                   use so many keys, and put them unless they exist
//	put CALLERS BATCH TIME   counts updates. Each caller puts so many keys and waits for the end
//	json CALLERS 1 TIME      the same with Evensong's default codec
//	async 1 1 TIME           counts updates that do not wait
//	do CALLERS 1 TIME        counts operations of the state machine
//	get CALLERS 1 TIME       counts reads of the newest value
//	lease CALLERS 1 TIME     the same with Evensong's WithLatest
//	peek CALLERS 1 TIME      counts reads of the own copy
//	open SCENE CALLERS       prepares a load of etcd's clients: see scenes
//	SCENE CALLERS 1 TIME     counts its operations
//	close                    ends its streams and leases
//	try TIME                 put a value each few milliseconds, without waiting for earlier ones. The answer is
//	                         when updates took effect, as JSON in Unix milliseconds
type program struct {
	store  store
	me     int
	keys   []string
	filled bool   // all keys have a value
	scene  *scene // the open one, or nil
}

func newProgram(s store, me int) *program {
	return &program{store: s, me: me, keys: run.Keys(me, hotKeys)}
}

// count is the answer to a load, as JSON.
type count struct {
	Rate  float64 // per second, after the warm-up
	Total int64   // from the start of the load to its end
}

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
	case raftName, gatherName:
		var m *raftMember
		m, err = openRaft(args[3], me, strings.Split(args[2], ","))
		if s = m; args[0] == gatherName {
			s = newGatherMember(m)
		}
	case etcdName, portName, leasedPortName:
		s, err = openEtcd(args[2])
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
	if words[0] == "keys" {
		n, err := strconv.Atoi(words[1])
		if err != nil {
			return "", err
		}
		return "", p.fill(ctx, n)
	}
	if words[0] == "open" {
		n, err := strconv.Atoi(words[2])
		if err == nil {
			p.scene, err = p.store.(*etcd).openScene(ctx, words[1], n)
		}
		return "", err
	}
	if words[0] == "close" {
		err := p.scene.close()
		p.scene = nil
		return "", err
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
	n, err := p.rate(ctx, words[0], callers, batch, d)
	if err != nil {
		return "", err
	}
	b, err := json.Marshal(n)
	return string(b), err
}

// fill gives the program n keys, all with a value.
func (p *program) fill(ctx context.Context, n int) error {
	if p.filled && len(p.keys) == n {
		return nil
	}
	p.keys, p.filled = run.Keys(p.me, n), true
	return putAll(ctx, p.store, p.keys)
}

func putAll(ctx context.Context, s store, all []string) error {
	for keys := range slices.Chunk(all, hotKeys) { // etcd takes 128 in a transaction
		err := s.put(ctx, keys, value)
		if err != nil {
			return err
		}
	}
	return nil
}

// warm is how long a load is under way before it is measured.
const warm = 150 * time.Millisecond

// rate counts updates or reads.
func (p *program) rate(ctx context.Context, kind string, callers, batch int, d time.Duration) (count, error) {
	var ended atomic.Bool
	var done atomic.Int64
	failed := make(chan error, callers)
	for g := range callers {
		go func() {
			var err error
			for i := g * batch; err == nil && !ended.Load(); i += batch {
				var n int
				if p.scene != nil {
					n, err = p.scene.callers[g]()
				} else {
					n, err = p.step(ctx, kind, i, batch)
				}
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
	if kind == "async" {
		errs = append(errs, p.store.(library).flush(ctx))
	}
	return count{rate, done.Load()}, cmp.Or(errs...)
}

// step is one step of a load. It returns the number of updates or reads.
func (p *program) step(ctx context.Context, kind string, i, batch int) (int, error) {
	if len(p.keys) > hotKeys { // at random, so that the processor's caches do not help
		i = rand.IntN(len(p.keys)/batch) * batch
	} else {
		i %= hotKeys / batch * batch
	}
	read, n := p.store.get, 1
	switch kind {
	case "put":
		return batch, p.store.put(ctx, p.keys[i:i+batch], value)
	case "json":
		return 1, p.store.(*song).json.Put(ctx, p.keys[i], value)
	case "async":
		return 1, p.store.(library).putAsync(ctx, p.keys[i], value)
	case "do":
		size, err := p.store.(library).do(ctx, operation{p.keys[i], value})
		if err == nil && size != valueBytes {
			err = fmt.Errorf("the operation on %s returned %d, want %d", p.keys[i], size, valueBytes)
		}
		return 1, err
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
			if p.store.put(ctx, p.keys[i%hotKeys:][:1], value) == nil { // else this member takes no updates now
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
