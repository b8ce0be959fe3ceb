// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
	"evensong/internal/proto/update"
	"evensong/internal/sim/check"
)

// In the profile etcd, all daemons have a port, and get calls as package etcdapi makes them. The simulator applies the
// committed log to a state of its own. That tells the checker what the calls must show.

// Counts in the summary about the store.
const (
	storeWrites   = "store: writes"
	storeReads    = "store: reads"
	storeLong     = "store: long reads"
	storePaged    = "store: reads beside the loop"
	storeUnknown  = "store: unknown outcomes"
	storeEvents   = "store: events"
	storeShared   = "store: shared batches of events"
	storeSpans    = "store: spans of events"
	storeCanceled = "store: watchers behind the compaction"
	storeProgress = "store: promises of progress"
	storeExpired  = "store: leases that ran out"
	storeTogether = "store: leases that ran out beside another one"
	storeCalls    = "store: calls"
	storeBatches  = "store: inputs with several calls"
	storeLifts    = "store: imports"
	storeReplaced = "store: exact imports"
	storeTerms    = "store: new terms"
)

const (
	storeKeys  = 12
	longestTTL = 2 * time.Second
	// callTime is the longest time of a call at a daemon that runs: twice the patience of the gateway, and a margin.
	callTime = 12 * time.Second
)

// storeRun has the clients of the store in one schedule.
type storeRun struct {
	w       *World
	r       *rand.Rand
	fastest int64 // rate of the fastest clock, as host.rate
	states  map[update.Epoch]*data.State
	stores  map[uint64]*check.Store // by ID
	ports   []*storePort            // by host
	values  int                     // puts so far
	leases  []int64                 // all that clients have asked for
	revoked map[int64]bool
	newest  int64              // revision of the last answer
	files   [][]check.StoreKey // of exact imports
	isQuiet bool               // the faults are over, and no client is slow

	leastWatcherBytes int // see planBulk
}

// storePort is the port of one life of a daemon.
type storePort struct {
	*storeRun
	h       *host
	life    int
	open    int                // calls that must end
	mail    []*dataserver.Call // calls that the daemon has not taken
	streams []*storeStream
	spans   map[dataserver.SpanID][]data.Event
}

// planStore lets all daemons keep data, and plans calls until the end of the faults.
func (w *World) planStore(end time.Duration) {
	r := w.updates
	x := &storeRun{
		w: w, r: r, states: map[update.Epoch]*data.State{}, stores: map[uint64]*check.Store{},
		ports: make([]*storePort, len(w.hosts)), revoked: map[int64]bool{},
	}
	w.store, w.committed = x, x.commit
	w.dataLog = 1 + r.IntN(4000)
	w.net.losesDirect = w.dataLog%4 == 0
	w.drawVoters(r)
	for _, h := range w.hosts {
		h.rate = r.Int64N(101)
		x.fastest = max(x.fastest, h.rate)
	}
	for range 150 {
		at := x.delay(end)
		for range 1 + r.IntN(6) { // a read directly after a write at another daemon is the hardest one
			at += x.delay(2 * time.Millisecond)
			w.at(at, func() { x.port(r.IntN(len(w.hosts))).act() })
		}
	}
	for range 40 {
		h := w.hosts[r.IntN(len(w.hosts))]
		w.at(x.delay(end-time.Second), func() { h.hangs = x.delay(80 * time.Millisecond) })
	}
	x.planLeasedReads(end)
	if w.dataLog%3 == 0 {
		x.planImports(end)
	}
}

func (x *storeRun) delay(most time.Duration) time.Duration {
	return time.Duration(x.r.Int64N(int64(most)))
}

// commit applies an entry when the first daemon has committed it.
func (x *storeRun) commit(m replicaView, position uint64) {
	s := x.states[m.Epoch()]
	if s == nil {
		s = data.New(m.Epoch())
		x.states[m.Epoch()] = s
	}
	if update.Position(position) != s.Index() {
		return
	}
	var leases []int64
	if s.Store() != nil {
		leases = s.Leases()
	}
	leaseOf := map[string]int64{}
	for _, id := range leases {
		for _, key := range s.LeasedKeys(id) {
			leaseOf[string(key)] = id
		}
	}
	var changes []check.StoreKey
	encoded := m.Update(s.Index())
	applied := s.Apply(encoded)
	for _, c := range applied.Changes {
		changes = append(changes, check.StoreKey{Key: string(c.Key), Value: string(c.Value)})
	}
	st := s.Store()
	if st == nil {
		return
	}
	if x.stores[st.ID()] == nil {
		x.stores[st.ID()] = check.NewStore(x.w.fail)
	}
	checker := x.stores[st.ID()]
	switch {
	case x.commitImport(checker, s, encoded, &applied):
	case applied.Ticker != 0:
		x.commitTick(checker, st.Revision(), changes, leaseOf)
	default:
		checker.Commit(st.Revision(), changes)
	}
	beginsTerm := bytes.HasPrefix(encoded, update.AppendRaise(nil, 0)[:1])
	if beginsTerm {
		x.w.stats.Steps[storeTerms]++
	}
	checker.Term(s.Term(), beginsTerm)
	if applied.Unlisted != nil { // an exact import has ended the leases
		return
	}
	for _, id := range leases {
		if s.Lease(id).TTL == 0 && !x.revoked[id] {
			x.w.stats.Steps[storeExpired]++
			x.stores[st.ID()].Lease(id, 0, x.w.now)
		}
	}
}

// commitTick gives the checker a revision for each lease whose keys a tick has deleted. The last one is the store's.
func (x *storeRun) commitTick(checker *check.Store, last int64, changes []check.StoreKey, leaseOf map[string]int64) {
	first := 0
	for i := 1; i < len(changes); i++ {
		if leaseOf[changes[i].Key] != leaseOf[changes[first].Key] {
			checker.Commit(checker.Revision()+1, changes[first:i:i])
			first = i
			x.w.stats.Steps[storeTogether]++
		}
	}
	checker.Commit(last, changes[first:])
}

// port returns the port of a host. A new life announces it.
func (x *storeRun) port(i int) *storePort {
	h := x.w.hosts[i]
	if p := x.ports[i]; p == nil || p.life != h.life {
		x.ports[i] = &storePort{storeRun: x, h: h, life: h.life, spans: map[dataserver.SpanID][]data.Event{}}
		memory := max(watcherMemories[x.r.IntN(len(watcherMemories))], x.leastWatcherBytes)
		h.soon(0, func() { h.applier.SetWatcherBytes(memory) })
		status := &dataserver.Call{Do: dataserver.CallStatus, Port: update.Port{URL: h.name}}
		x.ports[i].call(status, func(*check.Store) {})
	}
	return x.ports[i]
}

// call gives a call to the daemon. ended gets the checker of the store that has answered; nil: none has. It runs a
// moment after the call has ended, so that later updates could spoil the results.
func (p *storePort) call(c *dataserver.Call, ended func(*check.Store)) {
	w, h := p.w, p.h
	if h.life != p.life {
		return
	}
	least := map[uint64]int64{}
	leastTerm := map[uint64]uint64{}
	if c.NeedsReadIndex() || c.Do == dataserver.CallUpdate {
		for id, st := range p.stores {
			least[id] = st.Seen()
			leastTerm[id] = st.SeenTerm()
		}
	}
	waits := 1
	switch c.Do {
	case dataserver.CallPoll, dataserver.CallWatch, dataserver.CallEvents: // they wait as long as there is no store
		waits = 0
	default:
	}
	p.open += waits
	c.Owner = func() {
		p.open -= waits
		w.stats.Steps[storeCalls]++
		st := p.stores[c.Store]
		if st != nil && c.Err == nil {
			st.Answered(c.Revision, least[c.Store])
			st.AnsweredTerm(c.Term, leastTerm[c.Store], c.Revision)
			p.newest = c.Revision
		}
		w.after(p.delay(3*time.Millisecond), func() {
			if c.IsLong() {
				w.stats.Steps[storeLong]++
			}
			c.Err = c.Finish()
			ended(st)
		})
	}
	if c.Leased && c.IsShort() && h.page != nil {
		p.readByPage(c)
	} else {
		p.submit(c)
	}
}

// submit puts a call into the daemon's mailbox.
func (p *storePort) submit(c *dataserver.Call) {
	p.mail = append(p.mail, c)
	if len(p.mail) == 1 {
		p.wake()
	}
}

// wake lets the daemon take the waiting calls as one input, as package host does. Some daemons wake up late, so that
// calls gather, and take only a few at a time.
func (p *storePort) wake() {
	h := p.h
	delay := time.Duration(0)
	most := node.MaxCalls
	if p.r.IntN(2) == 0 {
		delay = p.delay(2 * time.Millisecond)
		most = 1 + p.r.IntN(4)
	}
	h.soon(delay, func() {
		calls := p.mail[:min(len(p.mail), most)]
		p.mail = p.mail[len(calls):]
		if len(p.mail) > 0 {
			p.wake()
		}
		if len(calls) > 1 {
			p.w.stats.Steps[storeBatches]++
		}
		h.node.(present).HandleCalls(h.clock(), calls, &h.fx)
		h.perform()
	})
}

// act makes a random call.
func (p *storePort) act() {
	switch n := p.r.IntN(100); {
	case n < 35:
		p.write(0)
	case n < 70:
		p.read()
	case n < 72:
		p.update(&data.StoreUpdate{Do: data.StoreCompact, Revision: p.newest - p.r.Int64N(10)})
	case n < 81:
		p.changeLease()
	case n < 82:
		p.register()
	default:
		p.watch()
	}
}

func (p *storePort) key() []byte { return []byte{byte('a' + p.r.IntN(storeKeys))} }

// keys returns a range, which may be empty.
func (p *storePort) keys() data.Keys {
	from := p.key()
	return data.Keys{Key: from, End: []byte{from[0] + byte(p.r.IntN(storeKeys))}}
}

// recentLease returns a lease that may still exist; zero: none.
func (p *storePort) recentLease() int64 {
	if len(p.leases) == 0 {
		return 0
	}
	return p.leases[max(len(p.leases)-1-p.r.IntN(4), 0)]
}

func storeKey(kv *data.KeyValue) check.StoreKey {
	return check.StoreKey{
		Key: string(kv.Key), Value: string(kv.Value), Create: kv.Create, Mod: kv.Mod, Version: kv.Version,
	}
}

// checkRange checks the result of a range at a revision.
func checkRange(st *check.Store, revision int64, k data.Keys, out *data.Result) {
	var got []check.StoreKey
	for kv := range out.All() {
		got = append(got, storeKey(kv))
	}
	st.Read(revision, string(k.Key), string(k.End), got)
}

// write makes a put, often in a transaction with a condition, a delete and ranges around them.
func (p *storePort) write(lease int64) { p.writeWith(lease, "", nil) }

// writeWith is write with an ending for the value, and further operations.
func (p *storePort) writeWith(lease int64, ending string, more []data.Op) {
	p.values++
	value, k := strconv.Itoa(p.values)+ending, p.keys()
	put := data.Op{Kind: data.OpPut, Keys: data.Keys{Key: p.key()}, Value: []byte(value), Lease: lease}
	if lease == 0 && p.r.IntN(4) == 0 {
		put.Lease = p.recentLease()
	}
	t := data.Txn{Then: []data.Op{{Kind: data.OpRange, Keys: k}, put, {Kind: data.OpRange, Keys: k}}}
	if p.r.IntN(3) == 0 {
		recent := data.KeyValue{Mod: p.newest - 3}
		t.If = []data.Compare{{Keys: put.Keys, Field: data.FieldMod, Less: true, With: recent}}
	}
	if p.r.IntN(8) == 0 {
		t.Then = slices.Insert(t.Then, 1, data.Op{Kind: data.OpDelete, Keys: p.keys()})
	}
	t.Then = slices.Insert(t.Then, 1, more...)
	c := &dataserver.Call{Do: dataserver.CallUpdate, Update: data.StoreUpdate{Do: data.StoreTxn, Txn: t}}
	p.call(c, func(st *check.Store) {
		switch {
		case errors.Is(c.Err, dataserver.ErrUnknown):
			p.w.stats.Steps[storeUnknown]++
		case errors.Is(c.Err, dataserver.ErrAnswerLost), c.Err != nil && c.HasWritten():
			p.w.stats.Steps[storeUnknown]++
			p.checkWritten(value)
		case st == nil:
		case errors.Is(c.Err, dataserver.ErrFailed):
			p.w.fail("DATA-17", "%s refuses a valid write: %v", p.h.name, c.Err)
		case c.Err != nil || !c.Result.Succeeded:
			st.Refused(value)
		default:
			p.w.stats.Steps[storeWrites]++
			p.countBulk(len(value), len(t.Then))
			st.Wrote(value, c.Result.Revision)
			checkRange(st, c.Result.Revision-1, k, &c.Result.Results[0])
			checkRange(st, c.Result.Revision, k, &c.Result.Results[len(t.Then)-1])
		}
	})
}

// checkWritten checks the claim of an error that a put has taken effect. The daemon may have another store by then.
func (p *storePort) checkWritten(value string) {
	for _, st := range p.stores {
		if st.HasPut(value) {
			return
		}
	}
	p.w.fail("DATA-12", "%s says that the put of %q has taken effect, but no revision has it", p.h.name, value)
}

// read reads the present or the past. A long read repeats its range very often.
func (p *storePort) read() {
	op, n := data.Op{Kind: data.OpRange, Keys: p.keys()}, 1
	if p.r.IntN(5) == 0 {
		op.Query.Revision = max(p.newest-p.r.Int64N(10), 0)
	}
	if p.r.IntN(20) == 0 {
		n = data.ShortWork / 16
	}
	c := &dataserver.Call{Do: dataserver.CallRead, Stale: p.r.IntN(8) == 0, Leased: p.r.IntN(2) == 0}
	c.Update.Txn.Then = slices.Repeat([]data.Op{op}, n)
	p.call(c, func(st *check.Store) {
		if c.Err != nil {
			return
		}
		revision := op.Query.Revision
		if revision == 0 {
			revision = c.Revision
		}
		p.w.stats.Steps[storeReads]++
		checkRange(st, revision, op.Keys, &c.Result.Results[n-1])
	})
}

func (p *storePort) grant(ttl time.Duration) (id int64) {
	id = int64(len(p.leases) + 1)
	p.leases = append(p.leases, id)
	p.update(&data.StoreUpdate{Do: data.StoreGrant, Lease: id, TTL: ttl})
	return id
}

// register gives some services a lease with keys each. They run out at the same tick.
func (p *storePort) register() {
	for range 3 {
		id := p.grant(time.Millisecond)
		for range 1 + p.r.IntN(2) {
			p.write(id)
		}
	}
}

func (p *storePort) changeLease() {
	switch id, n := p.recentLease(), p.r.IntN(10); {
	case n < 3:
		p.grant(time.Millisecond + p.delay(longestTTL))
	case n < 9:
		p.update(&data.StoreUpdate{Do: data.StoreRenew, Leases: []int64{id}})
	default:
		p.revoked[id] = true
		p.update(&data.StoreUpdate{Do: data.StoreRevoke, Lease: id})
	}
}

// update makes an update whose answer can only promise leases.
func (p *storePort) update(u *data.StoreUpdate) {
	c, start := &dataserver.Call{Do: dataserver.CallUpdate, Update: *u}, p.w.now
	p.call(c, func(st *check.Store) {
		for _, l := range c.Leases {
			if l.TTL > 0 {
				st.Lease(l.ID, start+l.TTL*1000/time.Duration(1000+p.fastest), 0)
			}
		}
	})
}

// finish requires that calls and leases end after the faults, and that the watchers get all events.
func (x *storeRun) finish() {
	w := x.w
	x.isQuiet = true
	w.runUntil(w.now + 3*longestTTL)
	isOpen := func(p *storePort) bool { return p != nil && p.life == p.h.life && p.open > 0 }
	for end := w.now + callTime; w.now < end && slices.ContainsFunc(x.ports, isOpen); {
		w.runUntil(w.now + time.Second)
	}
	for _, p := range x.ports {
		if p == nil || p.life != p.h.life {
			continue
		}
		if p.open > 0 {
			w.fail("DATA-17", "%d calls at %s never end", p.open, p.h.name)
		}
		s := p.h.applier.State()
		if s.Store() == nil || !p.h.node.DataStatus().Commits {
			continue // an operator must choose the data
		}
		if left := s.Leases(); len(left) > 0 {
			w.fail("DATA-16", "without faults, the leases %d outlive three times their time at %s", left, p.h.name)
		}
		for _, stream := range p.streams {
			stream.finish(x.stores[s.Store().ID()])
		}
	}
}
