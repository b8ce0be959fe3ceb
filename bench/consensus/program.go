// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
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
	// leads reports whether this member orders the updates. Without a leader, all members do.
	leads(ctx context.Context) bool
}

// library is a store that runs in the program's process.
type library interface {
	// putAsync is like put, but waits only while too many updates are under way. It has one caller.
	putAsync(ctx context.Context, key, value string) error
	// flush waits for the updates of putAsync.
	flush(ctx context.Context) error
	// withClocks returns a store whose get relies on clocks, and asks no other member. It may have other data.
	withClocks() store
}

const (
	usualBytes    = 100 // of a value
	maxValueBytes = 256 << 10
	hotKeys       = 100              // keys of a program, in most loads
	startTime     = 30 * time.Second // of a system
)

// program is the role "program": SYSTEM ME ADDRESS DIR TIMEOUT. It says "ready", reads commands, and answers each with
// a line. It ends with its input.
//
//	leads                  "true" if updates are fastest from here
//	values BYTES           use values of this size
//	keys ROW N             use so many keys in a load, and put them unless they exist
//	open ROW CALLERS       prepares a load of etcd's clients: see scenes
//	run ROW CALLERS TIME   counts the operations of a load
//	close                  ends the streams and leases of a scene
//	compact                lets Raft take a snapshot
//	try TIME               begins to put a value each few milliseconds, without waiting for earlier ones
//	acked                  when those puts took effect, in Unix milliseconds
//	read                   begins to read by lease, often enough to keep the lease
//	join                   joins a group
//	soak CALLERS           "true" if Raft held an election, in spite of healthy members
//	serve JSON             serves the requests of a deployment: see traffic
type program struct {
	store  store
	me     int
	keys   []string
	filled map[dataset][]string // keys that have a value
	scene  *scene               // the open one, or nil

	mu    sync.Mutex
	acked []int64 // see the command "acked"
}

// dataset names the keys of a load.
type dataset struct {
	owner, keys int
	clocks      bool
}

func newProgram(s store, me int) *program {
	return &program{store: s, me: me, keys: run.Keys(me, hotKeys), filled: map[dataset][]string{}}
}

// count is the answer to a load, as JSON.
type count struct {
	Rate  float64 // per second, after the warm-up
	Total int64   // from the start of the load to its end
}

// All keys have the same value. The command "values" replaces it before the first put.
var (
	valueBytes = usualBytes
	value      = strings.Repeat("v", valueBytes)
)

func runProgram(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	me, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	timeout, err := time.ParseDuration(args[4])
	if err != nil {
		return err
	}
	var s store
	switch args[0] {
	case evensongName:
		s, err = openEvensong(ctx, args[3], me, strings.Split(args[2], ","))
	case raftName, gatherName, forwardName, pipelineName:
		s, err = openRaftKind(args[0], args[3], me, strings.Split(args[2], ","), timeout)
	case etcdName, portName:
		s, err = openEtcd(args[2])
	}
	if err != nil {
		return err
	}
	p := newProgram(s, me)
	return run.Answer(in, out, func(words []string) (string, error) { return p.command(ctx, words) })
}

func (p *program) command(ctx context.Context, words []string) (string, error) {
	answer, err := p.obey(ctx, words[0], words[1:])
	if err != nil {
		return "", err
	}
	b, err := json.Marshal(answer)
	return string(b), err
}

// obey carries out a command. Only this program writes commands, so their numbers are valid.
func (p *program) obey(ctx context.Context, verb string, args []string) (answer any, err error) {
	number := func(i int) int {
		n, _ := strconv.Atoi(args[i])
		return n
	}
	duration := func(i int) time.Duration {
		d, _ := time.ParseDuration(args[i])
		return d
	}
	switch verb {
	case "leads":
		return p.store.leads(ctx), nil
	case "values":
		valueBytes, value = number(0), strings.Repeat("v", number(0))
		return nil, nil
	case "keys":
		return nil, p.fill(ctx, loadNamed(args[0]), number(1))
	case "open":
		p.scene, err = p.store.(*etcd).openScene(ctx, loadNamed(args[0]).step, number(1))
		return nil, err
	case "run":
		return p.rate(ctx, loadNamed(args[0]), number(1), duration(2))
	case "close":
		err = p.scene.close()
		p.scene = nil
		return nil, err
	case "compact":
		return nil, p.store.(interface{ compact() error }).compact()
	case "try":
		go p.try(ctx, duration(0))
		return nil, nil
	case "acked":
		p.mu.Lock()
		defer p.mu.Unlock()
		return slices.Clone(p.acked), nil
	case "read":
		return nil, p.keepReading(ctx)
	case "join":
		return nil, p.store.(*song).joinGroup(ctx)
	case "soak":
		return p.soak(ctx, number(0)), nil
	case "serve":
		return p.serve(ctx, strings.Join(args, " "))
	}
	panic("unknown command " + verb)
}

// storeFor returns the fastest store for so many callers of a load.
func (p *program) storeFor(l load, callers int) store {
	s := p.store
	g, gathers := s.(*gatherMember)
	isAlone := callers == 1 && l.step != "async"
	if gathers && isAlone { // gathering would only cost a switch of goroutines
		s = g.raftMember
	}
	if l.clocks {
		return s.(library).withClocks()
	}
	return s
}

// fill gives the program n keys for a load, all with a value.
func (p *program) fill(ctx context.Context, l load, n int) error {
	set := dataset{p.me, n, l.clocks}
	if l.sharesKeys() {
		set.owner = 0
	}
	p.keys = p.filled[set]
	if p.keys != nil {
		return nil
	}
	p.keys = run.Keys(set.owner, n)
	p.filled[set] = p.keys
	return putAll(ctx, p.storeFor(l, 1), p.keys)
}

func putAll(ctx context.Context, s store, all []string) error {
	// etcd takes 128 keys in a transaction, and Evensong less than 1 MiB.
	for keys := range slices.Chunk(all, min(hotKeys, maxValueBytes/valueBytes)) {
		err := s.put(ctx, keys, value)
		if err != nil {
			return err
		}
	}
	return nil
}

// warm is how long a load is under way before it is measured.
const warm = 150 * time.Millisecond

// counter counts the operations of one caller. It has its own cache line, so that callers do not slow each other.
type counter struct {
	atomic.Int64
	_ [56]byte
}

// rate counts the operations of a load.
func (p *program) rate(ctx context.Context, l load, n int, d time.Duration) (count, error) {
	s := p.storeFor(l, n)
	var callers []caller
	for i := range n {
		callers = append(callers, p.newCaller(ctx, s, l, i))
	}
	var ended atomic.Bool
	counters := make([]counter, len(callers))
	done := func() (sum int64) {
		for i := range counters {
			sum += counters[i].Load()
		}
		return sum
	}
	failed := make(chan error, len(callers))
	for i, step := range callers {
		go func() {
			var err error
			for err == nil && !ended.Load() {
				var operations int
				operations, err = step()
				counters[i].Add(int64(operations))
			}
			failed <- err
		}()
	}
	time.Sleep(warm)
	before, start := done(), time.Now()
	time.Sleep(d)
	rate := float64(done()-before) / time.Since(start).Seconds()
	ended.Store(true)
	var errs []error
	for range callers {
		errs = append(errs, <-failed)
	}
	if l.step == "async" {
		errs = append(errs, s.(library).flush(ctx))
	}
	return count{rate, done()}, cmp.Or(errs...)
}

// tryInterval is how exactly try measures.
const tryInterval = 5 * time.Millisecond

func (p *program) try(ctx context.Context, d time.Duration) {
	tick := time.NewTicker(tryInterval)
	defer tick.Stop()
	for end, i := time.Now().Add(d), 0; time.Now().Before(end); i++ {
		<-tick.C
		go func() {
			if p.store.put(ctx, p.keys[i%hotKeys:][:1], value) == nil { // else this member takes no updates now
				p.mu.Lock()
				defer p.mu.Unlock()
				p.acked = append(p.acked, time.Now().UnixMilli())
			}
		}()
	}
}
