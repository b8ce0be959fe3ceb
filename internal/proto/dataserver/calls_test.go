// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// porter is a daemon with a port. Its updates and read indexes wait until the test lets them commit.
type porter struct {
	t       *testing.T
	m       *Machine
	now     time.Duration
	status  Input
	updates [][]byte
	indexes []uint64
	ended   map[*Call]bool
}

var (
	everyKey  = data.Keys{Key: []byte{0}, End: []byte{0}}
	liveRules = update.AppendRules(nil, data.Rules)
	portOfA   = update.Port{Name: "a", URL: "http://a"}
)

// newPorter returns a daemon with data that has announced nothing.
func newPorter(t *testing.T) *porter {
	w := &porter{t: t, m: New(1 << 32), now: time.Second, ended: map[*Call]bool{}}
	w.status = Input{
		Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1000,
		Names: &Names{Me: "a", Connected: []string{"a", "c"}, Absent: []string{"b"}},
	}
	w.input(w.status)
	w.apply(liveRules)
	return w
}

func openPorter(t *testing.T) *porter {
	w := newPorter(t)
	w.do(&Call{Do: CallStatus, Port: portOfA})
	return w
}

func (w *porter) input(in Input) {
	w.t.Helper()
	var fx Effects
	in.Now = w.now
	w.m.HandleInput(&in, &fx)
	w.updates, w.indexes = append(w.updates, fx.Updates...), append(w.indexes, fx.ReadIndexes...)
	for _, c := range fx.Calls {
		if w.ended[c] {
			w.t.Fatalf("a call has ended twice: %+v", c)
		}
		w.ended[c] = true
	}
	if err := w.m.CheckInvariants(); err != nil {
		w.t.Fatal(err)
	}
}

func (w *porter) apply(entries ...[]byte) { w.input(Input{Kind: InputEntries, Entries: entries}) }

// commit does the work of the node until nothing waits.
func (w *porter) commit() {
	for len(w.updates)+len(w.indexes) > 0 {
		updates, indexes := w.updates, w.indexes
		w.updates, w.indexes = nil, nil
		for _, u := range updates {
			w.apply(u)
		}
		for _, id := range indexes {
			w.input(Input{Kind: InputReadIndex, ReadID: id, Position: w.m.state.Index()})
		}
	}
}

func (w *porter) begin(c *Call) *Call {
	w.input(Input{Kind: InputCall, Call: c})
	return c
}

// do carries out a call that nothing disturbs.
func (w *porter) do(c *Call) *Call {
	w.t.Helper()
	w.begin(c)
	w.commit()
	if !w.ended[c] {
		w.t.Fatalf("the call has not ended: %+v", c)
	}
	return c
}

func (w *porter) wait(d time.Duration) {
	w.now += d
	w.input(Input{Kind: InputTime})
}

func (w *porter) wantError(c *Call, want error) {
	w.t.Helper()
	if !w.ended[c] || !errors.Is(c.Finish(), want) {
		w.t.Errorf("ended %t with %v, want %v", w.ended[c], c.Err, want)
	}
}

// skip lets another daemon apply the waiting updates. This one gets the result as a snapshot.
func (w *porter) skip() {
	other, err := data.Restore(w.m.state.Snapshot(), nil)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, u := range w.updates {
		other.Apply(u)
	}
	in := w.status
	in.Snapshot, w.updates = other.Snapshot(), nil
	w.input(in)
}

func writeCall(ops ...data.Op) *Call {
	return &Call{Do: CallUpdate, Update: data.StoreUpdate{Do: data.StoreTxn, Txn: data.Txn{Then: ops}}}
}

func readCall(ranges int) *Call {
	c := writeCall(slices.Repeat([]data.Op{{Kind: data.OpRange, Keys: everyKey}}, ranges)...)
	c.Do = CallRead
	return c
}

func putsOf(keys ...string) (ops []data.Op) {
	for _, key := range keys {
		ops = append(ops, data.Op{Kind: data.OpPut, Keys: data.Keys{Key: []byte(key)}, Value: []byte("v")})
	}
	return ops
}

func (w *porter) put(keys ...string) { w.do(writeCall(putsOf(keys...)...)) }

// fill puts n keys in one revision.
func (w *porter) fill(n int) {
	var keys []string
	for i := range n {
		keys = append(keys, fmt.Sprintf("k%05d", i))
	}
	w.put(keys...)
}

func (w *porter) compact(revision int64) {
	w.wantError(w.do(&Call{Do: CallUpdate, Update: data.StoreUpdate{Do: data.StoreCompact, Revision: revision}}), nil)
}

func TestCallCountsOnce(t *testing.T) {
	w := openPorter(t)
	w.put("a")
	c := w.begin(writeCall(putsOf("a")...))
	w.input(w.status) // the ring has changed, so the daemon retransmits
	if len(w.updates) != 2 {
		t.Errorf("%d updates are under way", len(w.updates))
	}
	w.commit()
	w.wantError(c, nil)
	if kvs := w.do(readCall(1)).Result.Results[0].KVs; c.Revision != 3 || kvs[0].Version != 2 || kvs[0].Mod != 3 {
		t.Errorf("revision %d, %+v", c.Revision, kvs)
	}
}

// Data that is set aside answers no stale read, but an operator can save it.
func TestCallsAtDataSetAside(t *testing.T) {
	w := openPorter(t)
	w.put("a")
	w.input(Input{Kind: InputStatus, Epoch: 1000, Status: Status{Text: "set aside"}, Aside: true})
	stale := readCall(1)
	stale.Stale = true
	w.wantError(w.begin(stale), ErrNoMajority)
	w.wantError(w.begin(&Call{Do: CallDump, Stale: true}), nil)
}

func TestCallsWithoutMajority(t *testing.T) {
	w := openPorter(t)
	w.put("a")
	sent := w.begin(writeCall(append(putsOf("b"), readCall(1).Update.Txn.Then...)...))
	w.updates = nil
	w.input(Input{Kind: InputStatus, Epoch: 1000, Status: Status{Text: "1 of 3 voters is connected"}})
	stale := readCall(1)
	stale.Stale = true
	w.wantError(w.begin(stale), nil)
	waiting := []*Call{
		w.begin(readCall(1)), w.begin(writeCall(putsOf("c")...)), w.begin(&Call{Do: CallLeases}), readCall(1),
	}
	w.input(Input{Kind: InputCall, Call: waiting[3], Position: 1}) // a lease is no reason to trust this state
	if s := w.begin(&Call{Do: CallStatus, Port: portOfA}).Status; !errors.Is(s.Err, ErrNoMajority) || s.Leader != "" {
		t.Errorf("the status is %+v", s)
	}
	w.wait(patience)
	w.wantError(sent, ErrUnknown)
	for _, c := range waiting {
		w.wantError(c, ErrNoMajority)
	}
	w.input(w.status)
	w.commit()
	g := w.m.gateway
	if g.pending != (load{}) || w.m.state.Store().Revision() != 2 {
		t.Errorf("%d calls wait, with %d bytes and %d long ones, at revision %d",
			g.pending.requests, g.pending.bytes, g.pending.long, w.m.state.Store().Revision())
	}
}

func TestLeasedReadWaitsForItsPosition(t *testing.T) {
	w := openPorter(t)
	w.put("a")
	w.begin(writeCall(putsOf("b")...))
	c := readCall(1)
	w.input(Input{Kind: InputCall, Call: c, Position: w.m.state.Index() + 1})
	if w.ended[c] || len(w.indexes) > 0 {
		t.Fatalf("ended %t, with %d read indexes", w.ended[c], len(w.indexes))
	}
	w.commit()
	if w.wantError(c, nil); c.Result.Results[0].Count != 2 {
		t.Errorf("%+v", c.Result)
	}
}

func TestSnapshotSkipsCall(t *testing.T) {
	w := openPorter(t)
	w.put("a")
	c := w.begin(writeCall(putsOf("b")...))
	never := []data.Compare{{Keys: everyKey, Field: data.FieldMod, Less: true}}
	conditional := w.begin(writeCall(data.Op{Kind: data.OpTxn, Txn: &data.Txn{If: never, Then: putsOf("c")}}))
	withoutLease := putsOf("d")
	withoutLease[0].Lease = 7
	failed := w.begin(writeCall(withoutLease...))
	otherBranch := w.begin(writeCall(data.Op{Kind: data.OpTxn, Txn: &data.Txn{Else: putsOf("e")}}))
	grant := w.begin(&Call{Do: CallUpdate, Update: data.StoreUpdate{Do: data.StoreGrant, TTL: time.Minute}})
	w.skip()
	w.wantError(otherBranch, ErrUnknown)
	w.wantError(grant, ErrUnknown)
	w.wantError(c, ErrAnswerLost)
	w.wantError(conditional, ErrUnknown)
	w.wantError(failed, ErrReasonLost)
	w.commit()
	if got := w.do(readCall(1)).Revision; got != 3 {
		t.Errorf("the revision is %d", got)
	}
}

// Long reads have the keys of their time. Those of one time share a view, which takes memory for each leaf.
func TestLongReads(t *testing.T) {
	const n = data.ShortWork / 3
	w := openPorter(t)
	w.fill(n)
	first, second := w.do(readCall(1)), w.do(readCall(1))
	if !first.IsLong() || first.view != second.view {
		t.Errorf("the views are %p and %p", first.view, second.view)
	}
	w.put("a")
	third := w.do(readCall(1))
	w.begin(writeCall(putsOf("b")...))
	w.skip()
	fourth := w.do(readCall(1))
	last := w.do(writeCall(data.Op{Kind: data.OpDelete, Keys: everyKey, Previous: true}))
	w.put("c")
	for c, want := range map[*Call]int{first: n, second: n, third: n + 1, fourth: n + 2, last: n + 2} {
		w.wantError(c, nil)
		if c.Result.Size().Keys != want {
			t.Errorf("%d keys at revision %d, want %d", c.Result.Size().Keys, c.Revision, want)
		}
	}
}

// A transaction whose answer is too long has made its writes. The call must not deny that.
func TestTooLongAnswer(t *testing.T) {
	w := openPorter(t)
	w.fill(2500)
	read := readCall(127)
	w.wantError(w.do(read), data.ErrTooMuch)
	done := w.do(writeCall(append(putsOf("a"), read.Update.Txn.Then...)...))
	w.wantError(done, data.ErrTooMuch)
	otherBranch := writeCall(read.Update.Txn.Then...)
	otherBranch.Update.Txn.Else = putsOf("b")
	w.wantError(w.do(otherBranch), data.ErrTooMuch)
	if !done.HasWritten() || otherBranch.HasWritten() {
		t.Errorf("OUTCOME: written: %t with a put, and %t without one", done.HasWritten(), otherBranch.HasWritten())
	}
}

func TestLeaseCalls(t *testing.T) {
	w := openPorter(t)
	grant := w.do(&Call{Do: CallUpdate, Update: data.StoreUpdate{Do: data.StoreGrant, TTL: 2 * time.Second}})
	id, puts := grant.Leases[0].ID, putsOf("a")
	puts[0].Lease = id
	w.do(writeCall(puts...))
	renew := func() []data.LeaseInfo {
		return w.do(&Call{Do: CallUpdate, Update: data.StoreUpdate{Do: data.StoreRenew, Leases: []int64{id, 5}}}).Leases
	}
	if got := renew(); got[0].TTL != 2*time.Second || got[1] != (data.LeaseInfo{ID: 5}) {
		t.Errorf("renewed: %+v", got)
	}
	one := w.do(&Call{Do: CallLease, Update: data.StoreUpdate{Lease: id}, WithKeys: true})
	all := w.do(&Call{Do: CallLeases})
	if fmt.Sprintf("%s", one.Keys) != "[a]" || !slices.Equal(all.IDs, []int64{id}) {
		t.Errorf("keys %q, leases %d", one.Keys, all.IDs)
	}
	for range 5 {
		w.wait(time.Second)
		w.commit()
	}
	if got := renew(); got[0].TTL != 0 || w.do(readCall(1)).Result.Results[0].Count != 0 {
		t.Errorf("after its time: %+v", got)
	}
}

func TestPortIsAnnounced(t *testing.T) {
	w := newPorter(t)
	if len(w.updates) > 0 {
		t.Fatalf("a daemon without a port proposes %x", w.updates)
	}
	w.begin(&Call{Do: CallStatus, Port: portOfA})
	w.updates = nil // lost with the ring
	w.input(w.status)
	w.commit()
	for _, name := range []string{"b", "c", "gone"} {
		w.apply(update.Port{Name: name, URL: "http://" + name}.Append(nil))
	}
	status := func(p update.Port) string {
		w.do(&Call{Do: CallStatus, Port: p})
		s := w.do(&Call{Do: CallStatus, Port: p}).Status
		return fmt.Sprint(s.Err, " ", s.Leader, s.Ports)
	}
	for _, c := range []struct {
		port update.Port
		want string
	}{
		{portOfA, "<nil> a[{a http://a false} {b http://b false} {c http://c false}]"},
		{update.Port{URL: "new", Guarded: true}, "<nil> a[{a new true} {b http://b false} {c http://c false}]"},
		{update.Port{}, "<nil> c[{b http://b false} {c http://c false}]"},
	} {
		if got := status(c.port); got != c.want {
			t.Errorf("%s, want %s", got, c.want)
		}
	}
	if w.wait(time.Minute); len(w.updates) > 0 {
		t.Errorf("the daemon goes on with %x", w.updates)
	}
}

func TestPortStaysClosed(t *testing.T) {
	taken := newPorter(t)
	taken.input(Input{Kind: InputJSONRequest, JSON: &JSONRequest{
		Body: []byte(`{"do":"add","space":"etcd","counter":"keys"}`), Most: 1000,
	}})
	taken.commit()
	status := taken.do(&Call{Do: CallStatus, Port: portOfA}).Status
	for _, err := range []error{status.Err, taken.do(readCall(1)).Err, taken.do(writeCall(putsOf("a")...)).Err} {
		if !errors.Is(err, ErrFailed) || !strings.Contains(err.Error(), "is a counter") {
			t.Errorf("got %v, want the obstacle", err)
		}
	}
}

func TestReadAt(t *testing.T) {
	if New(1).ReadAt(readCall(1), 0, 0) || newPorter(t).m.ReadAt(readCall(1), 1000, 0) {
		t.Error("a daemon without a store has answered")
	}
	w := openPorter(t)
	w.put("a")
	epoch, at := w.m.state.Epoch(), w.m.state.At()
	w.put("a")
	c := readCall(1)
	if !w.m.ReadAt(c, epoch, at) || c.Finish() != nil || c.Revision != 3 || c.Result.Results[0].KVs[0].Mod != 3 {
		t.Fatalf("a state that is ahead has answered %+v", c)
	}
	w.fill(data.UsualTxnItems)
	at = w.m.state.At()
	for name, x := range map[string]struct {
		keys     data.Keys
		epoch    update.Epoch
		position uint64
		want     bool
	}{
		"at the position": {data.Keys{Key: []byte("a")}, epoch, at, true},
		"behind":          {data.Keys{Key: []byte("a")}, epoch, at + 1, false},
		"no position":     {data.Keys{Key: []byte("a")}, epoch, math.MaxUint64, false}, // replica.NoPosition
		"other epoch":     {data.Keys{Key: []byte("a")}, epoch + 1, at, false},
		"long read":       {everyKey, epoch, at, false},
	} {
		c := readCall(1)
		c.Update.Txn.Then[0].Keys = x.keys
		if got := w.m.ReadAt(c, x.epoch, x.position); got != x.want || (c.Result != nil) != x.want {
			t.Errorf("%s: ReadAt returns %t with %+v", name, got, c.Result)
		}
	}
}

// ReadAt shares a large value with the state. A later put must leave the result alone.
func TestReadAtKeepsItsResult(t *testing.T) {
	w := openPorter(t)
	put := func(letter string) {
		ops := putsOf("a")
		ops[0].Value = []byte(strings.Repeat(letter, 2000))
		w.do(writeCall(ops...))
	}
	put("x")
	c := readCall(1)
	if !w.m.ReadAt(c, w.m.state.Epoch(), w.m.state.At()) {
		t.Fatal("no answer")
	}
	put("y")
	if value := c.Result.Results[0].KVs[0].Value; string(value) != strings.Repeat("x", 2000) {
		t.Errorf("the result has changed to %.10q", value)
	}
}

// The gateway allocates only the update of a put.
func TestCallAllocations(t *testing.T) {
	g := openPorter(t).m.gateway
	var fx Effects
	c := writeCall(putsOf("first")...)
	g.handleCall(time.Second, c, 0, &fx)
	for _, u := range fx.Updates { // the registration
		a := g.state.Apply(u)
		g.HandleApplied(time.Second, &a, &fx)
	}
	n := testing.AllocsPerRun(1000, func() {
		fx.Updates = fx.Updates[:0]
		g.handleCall(time.Second, c, 0, &fx)
	})
	if n > 1 || len(fx.Updates) != 1 {
		t.Errorf("%v allocations for %d updates", n, len(fx.Updates))
	}
}

// A daemon with a majority must not say that it lacks one.
func TestReadBehindLargeReadsIsBusy(t *testing.T) {
	w := openPorter(t)
	w.put("a")
	var last *Call
	for range 100 {
		last = &Call{Do: CallLeases}
		w.input(Input{Kind: InputCall, Call: last, Position: 1})
	}
	w.wait(patience)
	w.wantError(last, ErrBusy)
}

// The daemons a and c are connected, and b is an absent voter.
func TestLearnersAndLeader(t *testing.T) {
	w := openPorter(t)
	for _, name := range []string{"b", "c"} {
		w.apply(update.Port{Name: name, URL: "http://" + name}.Append(nil))
	}
	for voters, want := range map[string]string{
		"a b c": "a []",
		"b c":   "c [a]",
		"b x y": "a [a c]", // no connected voter has a port
		"x":     "a []",
	} {
		s := w.do(&Call{Do: CallStatus, Port: portOfA, Voters: strings.Fields(voters)}).Status
		got := fmt.Sprint(s.Leader, " ", s.Learners)
		if got != want {
			t.Errorf("with the voters %s, leader and learners are %s, want %s", voters, got, want)
		}
	}
}
