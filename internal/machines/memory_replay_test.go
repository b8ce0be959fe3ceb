// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/update"
	"evensong/internal/shared/statecodec"
	"evensong/internal/testing/testseed"
)

// diary is a state machine that depends on all that a Moment has.
type diary struct {
	Lines []string
	Wrong bool `json:",omitempty"` // this copy has failed
}

func (l *diary) Apply(at Moment, n int) string {
	l.Lines = append(l.Lines, fmt.Sprint(n, at.Time.UnixNano(), at.Rand.IntN(1000), at.Sender, at.Version, l.Wrong))
	return l.Lines[len(l.Lines)-1]
}

func newDiary() *diary { return &diary{Lines: []string{"begin"}} }

// A model plays the daemons: one log, whose changes come to each copy at another time.
type model struct {
	t       *testing.T
	r       *rand.Rand
	at      uint64
	entries map[string]logEntry
	copies  []*modelCopy
	all     []update.Envelope // every operation ever
	named   int
	stored  *snapshot // the newest valid one
}

type modelCopy struct {
	*model
	queue
	replay  *replay
	rules   *machineRules[*diary, int, string]
	arrives [][]logEntry // changes under way, by update
	sent    uint64
	results map[uint64]string
	write   *snapshot
	err     error
}

// update changes the log, and sends the changes.
func (m *model) update(writes ...logEntry) {
	m.at++
	for i := range writes {
		e := &writes[i]
		e.at = m.at
		if e.key == "" {
			m.entries[update.PositionKey(m.at)] = *e
		} else if e.deleted {
			delete(m.entries, e.key)
		} else {
			m.entries[e.key] = *e
		}
	}
	for _, c := range m.copies {
		c.arrives = append(c.arrives, writes)
	}
}

// open begins a copy, of a new program or of one that was away. The parts come in any order, mixed with changes.
func (m *model) open(c *modelCopy) {
	c.arrives = nil
	c.Begin()
	for _, k := range slices.Sorted(maps.Keys(m.entries)) {
		if e, ok := m.entries[k]; ok {
			c.Set([]byte(k), e.value, e.at, false)
		}
		if other := m.copies[0]; m.r.IntN(10) == 0 && other != c && other.write != nil {
			other.store() // removes operations that this copy has received
		}
		if m.r.IntN(20) == 0 && m.copies[0] != c {
			m.append(m.copies[0], m.r.IntN(1000))
		}
		c.deliver(m.r.IntN(2), false)
	}
	c.deliver(len(c.arrives), false)
	c.show(new(progress))
}

func (m *model) join() *modelCopy {
	rules, err := newRules(statecodec.JSON{}, typeOf(newDiary))
	if err != nil {
		m.t.Fatal(err)
	}
	m.named++
	c := &modelCopy{model: m, queue: newQueue(), rules: rules, results: map[uint64]string{}}
	c.replay = newReplay(rules, fmt.Sprint("p", m.named), 1+m.named/5, 7, DefaultLimits())
	m.copies = append(m.copies, c)
	m.open(c)
	c.advance()
	m.update(logEntry{key: update.CopyKey + c.replay.self,
		value: fmt.Appendf(nil, `{"Version":%d}`, c.replay.supported)})
	return c
}

// deliver gives a copy the changes of the next n updates.
func (c *modelCopy) deliver(n int, shows bool) {
	for ; n > 0 && len(c.arrives) > 0; n-- {
		for _, e := range c.arrives[0] {
			key := e.key
			if key == "" {
				key = update.PositionKey(e.at)
			}
			c.Set([]byte(key), e.value, e.at, e.deleted)
		}
		c.arrives = c.arrives[1:]
		if shows {
			c.show(new(progress))
		}
	}
}

// append sends an operation of a copy, or for -1 only the sum of its results.
func (m *model) append(c *modelCopy, n int) {
	e := update.Envelope{Time: int64(m.r.Uint64()), Version: c.replay.proposal(), Results: c.replay.results(), Sender: []byte(c.replay.self)}
	if n >= 0 {
		c.sent++
		e.Number, e.Operation = c.sent, fmt.Append(nil, n)
		m.all = append(m.all, e)
	}
	m.update(logEntry{value: e.Append(nil)})
}

// advance applies what has arrived.
func (c *modelCopy) advance() {
	entries := c.waiting
	c.waiting = nil
	for i := range entries {
		if entries[i].key == endKey {
			continue
		}
		fx, err := c.replay.apply(&entries[i])
		if err != nil {
			c.err = err
			c.quit(false)
			return
		}
		switch {
		case fx.fetch:
			if err := c.replay.restore(c.stored); err != nil {
				c.t.Fatal(err)
			}
		case fx.number != 0:
			if err := json.Unmarshal(fx.results[0].encoded, new(string)); err != nil {
				c.t.Fatal(err)
			}
			c.results[fx.number] = fx.results[0].value.(string)
		case fx.hash:
			c.replay.hash = c.replay.hashState()
		case fx.write:
			if c.write, err = c.replay.snapshot(); err != nil {
				c.t.Fatal(err)
			}
		}
	}
}

// quit ends a program, and with it its ephemeral entries.
func (c *modelCopy) quit(wanted bool) {
	c.copies = slices.DeleteFunc(c.copies, func(other *modelCopy) bool { return other == c })
	ends := []logEntry{{key: update.CopyKey + c.replay.self, deleted: true}}
	if string(c.entries[update.WriterKey].value) == c.replay.self {
		ends = append(ends, logEntry{key: update.WriterKey, deleted: true})
	}
	if wanted {
		ends = append(ends, logEntry{key: update.WantedKey, value: []byte("x")})
	}
	c.update(ends...)
}

// store makes the snapshot of a writer valid, if it still is the writer, and the copies agree.
func (c *modelCopy) store() {
	s := c.write
	if c.entries[update.WriterKey].at != s.info.Position {
		c.write = nil
		return
	}
	if c.replay.agreed < s.info.Position {
		c.append(c, -1)
		return
	}
	c.write, c.stored = nil, s
	info, err := json.Marshal(&s.info)
	if err != nil {
		c.t.Fatal(err)
	}
	writes := []logEntry{{key: update.BaseKey, value: info}, {key: update.WriterKey, deleted: true}, {key: update.WantedKey, deleted: true}}
	for k, e := range c.entries {
		if k[0] != '!' && e.at <= s.info.Position {
			writes = append(writes, logEntry{key: k, deleted: true})
		}
	}
	c.update(writes...)
}

// step does something at random.
func (m *model) step() {
	if len(m.copies) == 0 {
		m.join()
	}
	c := m.copies[m.r.IntN(len(m.copies))]
	switch n := m.r.IntN(100); {
	case n < 40:
		c.deliver(m.r.IntN(8), true)
		c.advance()
	case n < 80:
		m.append(c, m.r.IntN(1000))
	case n < 84:
		if len(m.copies) < 5 {
			m.join()
		}
	case n < 86:
		c.quit(false)
	case n < 90:
		m.open(c) // after a lost connection
	case n < 94:
		if m.entries[update.WriterKey].value == nil {
			m.update(logEntry{key: update.WriterKey, value: []byte(c.replay.self)})
		}
	default:
		if c.write != nil {
			c.store()
		}
	}
}

// settle lets all copies apply all entries.
func (m *model) settle() {
	for busy := true; busy; {
		busy = false
		for _, c := range slices.Clone(m.copies) {
			busy = busy || len(c.arrives) > 0
			c.deliver(len(c.arrives), true)
			c.advance()
		}
	}
}

// Every copy equals a plain run of the same operations: early and late ones, after a lost connection, and with
// snapshots at any place.
func TestReplay(t *testing.T) {
	runs, snapshots := 0, 0
	for seed := range testseed.Of(t, 20, 100) {
		runs++
		m := &model{t: t, r: rand.New(rand.NewPCG(seed, 1)), entries: map[string]logEntry{}}
		for range 400 {
			m.step()
		}
		m.settle()
		m.join()
		m.settle()
		plain, results := newDiary(), map[string]string{}
		var at Moment
		var random rand.PCG
		at.Rand = rand.New(&random)
		for _, e := range m.all {
			at.set(&e, &random)
			at.Version = max(at.Version, e.Version)
			var n int
			fmt.Sscan(string(e.Operation), &n)
			results[fmt.Sprint(at.Sender, "/", e.Number)] = plain.Apply(at, n)
		}
		if m.stored != nil {
			snapshots++
		}
		for _, c := range m.copies {
			if !slices.Equal(c.rules.machine.Lines, plain.Lines) {
				t.Fatalf("EQUAL: %s has\n%s\nwant\n%s", c.replay.self, strings.Join(c.rules.machine.Lines, "\n"), strings.Join(plain.Lines, "\n"))
			}
			for n, r := range c.results {
				if want := results[fmt.Sprint(c.replay.self, "/", n)]; r != want {
					t.Fatalf("result %s, want %s", r, want)
				}
			}
			if c.err != nil {
				t.Fatalf("%s has stopped: %v", c.replay.self, c.err)
			}
		}
	}
	if testseed.Several() && snapshots < runs/4 {
		t.Errorf("only %d of %d runs had a snapshot", snapshots, runs)
	}
}

// One copy fails at some operation. Then either it stops, or all others do. The rest agrees.
func TestDifferentCopies(t *testing.T) {
	stops := map[bool]int{}
	for seed := range testseed.Of(t, 40, 100) {
		m := &model{t: t, r: rand.New(rand.NewPCG(seed, 2)), entries: map[string]logEntry{}}
		for range 3 {
			m.join()
		}
		m.settle()
		copies := slices.Clone(m.copies)
		for i := range 60 {
			c := m.copies[m.r.IntN(len(m.copies))]
			if m.r.IntN(2) == 0 {
				m.append(c, i)
			} else {
				c.deliver(m.r.IntN(5), true)
				c.advance()
			}
			if i == 20 {
				copies[0].rules.machine.Wrong = true
			}
		}
		for range 3 {
			m.settle()
			for _, c := range m.copies {
				m.append(c, -1)
			}
		}
		m.settle()
		if len(m.copies) == 0 || len(m.copies) == 3 {
			t.Fatalf("DIFFERS: %d copies go on", len(m.copies))
		}
		for _, c := range copies {
			if c.err != nil && (!errors.Is(c.err, errDiffers) || !strings.Contains(c.err.Error(), "operation ")) {
				t.Error(c.err)
			}
		}
		wrong := m.copies[0].rules.machine.Wrong
		stops[wrong]++
		for _, c := range copies {
			if stopped := c.err != nil; stopped != (c.rules.machine.Wrong != wrong) {
				t.Errorf("%s has stopped: %t, and the copies that go on are wrong: %t", c.replay.self, stopped, wrong)
			}
		}
		for _, c := range m.copies {
			if c.rules.machine.Wrong != wrong || !slices.Equal(c.rules.machine.Lines, m.copies[0].rules.machine.Lines) {
				t.Fatal("the copies that go on differ")
			}
		}
	}
	if testseed.Several() && (stops[true] == 0 || stops[false] == 0) {
		t.Errorf("copies that go on: %v", stops)
	}
}

// Any client with the right to change the space can write into the log. No entry may end the program with a panic.
func TestForeignEntries(t *testing.T) {
	q := newQueue()
	q.Set(nil, []byte("1"), 7, true) // removes operations from the first one on
	q.show(new(progress))
	if len(q.waiting) != 1 || q.waiting[0].key != endKey {
		t.Errorf("%d entries wait", len(q.waiting))
	}
	r := replayOf(t, newDiary)
	stored := &snapshot{info: update.SnapshotInfo{Position: 50}, pieces: [][]byte{[]byte(`{"Lines":[]}`)}}
	if err := r.restore(stored); err != nil {
		t.Fatal(err)
	}
	backwards := update.Envelope{Results: update.Results{Since: 60, Seen: 10, Shape: 1}}
	if _, err := r.apply(&logEntry{at: 61, value: backwards.Append(nil)}); err != nil {
		t.Error(err)
	}
	if _, err := r.apply(&logEntry{at: 62, value: []byte("\x00short")}); err == nil || !strings.Contains(err.Error(), "position 62") {
		t.Error(err)
	}
}

// Programs can have more operations under way than a copy keeps results. After them, the copies agree again. No
// snapshot becomes valid without that.
func TestManyUnderWay(t *testing.T) {
	r := replayOf(t, newDiary)
	at := uint64(0)
	apply := func(e update.Envelope) {
		t.Helper()
		at++
		if _, err := r.apply(&logEntry{at: at, value: e.Append(nil)}); err != nil {
			t.Fatal(err)
		}
	}
	early := update.Envelope{Number: 1, Operation: []byte("1"), Results: r.results()}
	for range maxRecent + 10 {
		apply(early)
	}
	last := at
	apply(update.Envelope{Results: r.results()})
	if r.agreed < last {
		t.Errorf("the copies agree on %d of %d operations", r.agreed, last)
	}
}

// A copy stops at an entry that it cannot read, because it might otherwise decide differently from the others.
func TestUnreadableEntries(t *testing.T) {
	for _, key := range []string{update.CopyKey + "other", update.BaseKey} {
		if _, err := replayOf(t, newDiary).apply(&logEntry{at: 1, key: key, value: []byte("{")}); err == nil {
			t.Errorf("the copy accepts a damaged %q", key)
		}
	}
}

// A change can overtake the part of a copy that has an older version of its key. The newest version counts.
func TestOvertakenParts(t *testing.T) {
	q, p := newQueue(), &pieces{}
	q.Begin()
	q.Set([]byte(update.WriterKey), []byte("new"), 5, false)
	q.Set([]byte(update.WriterKey), []byte("old"), 4, false)
	if got := q.kept[update.WriterKey].value; string(got) != "new" {
		t.Errorf("the log has %q", got)
	}
	p.Begin()
	p.Set([]byte("a"), []byte("trimmed"), 1, false)
	p.Set([]byte("b"), []byte("new"), 5, false)
	p.Set([]byte("c"), []byte("kept"), 1, false)
	p.Set([]byte("b"), []byte("old"), 4, false)
	p.Set([]byte("a"), []byte("c"), 3, true)
	p.Show()
	if got := fmt.Sprintf("%s,%s,%s", p.shown["a"].value, p.shown["b"].value, p.shown["c"].value); got != ",new,kept" {
		t.Errorf("the pieces are %s", got)
	}
}

func TestRewoundSnapshot(t *testing.T) {
	s := newSnapshot(true)
	fmt.Fprint(s, "discarded")
	s.Rewind()
	fmt.Fprint(s, "kept")
	if got := fmt.Sprintf("%s %d", s.pieces, s.info.Bytes); got != "[kept] 4" || s.sum() != hashOf([]byte("kept")) {
		t.Errorf("the snapshot has %s, and the hash %s", got, s.sum())
	}
}

// A reply that is too large for one entry still reaches the program that asks, but only as a whole.
func TestLargeReplies(t *testing.T) {
	f := &machineCopy{}
	long := strings.Repeat("x", maxAskBytes)
	for _, row := range []struct{ sent, want reply }{
		{reply{Answer: []byte(long)}, reply{Answer: []byte(long)}},
		{reply{Error: long}, reply{Error: long[:1000]}},
	} {
		a := &answers{got: map[string][]byte{}}
		var got *reply
		var err error
		for _, w := range slices.Backward(f.replyWrites("k", row.sent)) {
			if got != nil || err != nil || len(w.Value) > maxAskBytes {
				t.Fatalf("an early reply, a write of %d bytes, or %v", len(w.Value), err)
			}
			a.Set([]byte(w.Key), w.Value, 1, false)
			got, err = a.reply("k")
		}
		if got == nil || !reflect.DeepEqual(*got, row.want) {
			t.Errorf("got %.50v, %v", got, err)
		}
	}
}

type keyedByPointer string

func (k *keyedByPointer) EvensongKeys() []string { return []string{string(*k)} }

func TestHintsOfOperations(t *testing.T) {
	want := update.HintOf("k")
	if got := hintsOf(keyedByPointer("k")); string(got) != string(want[:]) {
		t.Errorf("an operation whose pointer has keys has the hints %x, want %x", got, want)
	}
	if got := hintsOf[any]("k"); got != nil {
		t.Errorf("an operation without keys has the hints %x", got)
	}
}

// After a burst of entries, a queue keeps no large buffers.
func TestQueueAfterBurst(t *testing.T) {
	q := newQueue()
	for i := range uint64(maxReused + 1) {
		q.Set([]byte("k"), nil, i+1, false)
	}
	q.show(new(progress))
	if n := len(q.take()); n <= maxReused {
		t.Errorf("only %d entries have arrived", n)
	}
	q.stop(ErrStopped)
	q.take()
	if most := max(cap(q.fresh), cap(q.waiting), cap(q.taken)); most > maxReused {
		t.Errorf("a buffer for %d entries stays", most)
	}
}

// brittle is a state whose Freeze panics.
type brittle struct{ Calls int }

func (*brittle) Apply(Moment, int) int         { return 0 }
func (*brittle) Restore(io.Reader) error       { return nil }
func (*brittle) Freeze() func(io.Writer) error { panic("cannot freeze") }

// A snapshot that cannot be written or restored must fail, so that it never replaces the log.
func TestFailingSnapshots(t *testing.T) {
	states := replayOf(t, func() *brittle { return &brittle{} }).states
	for range 2 { // a failure does not leave the state frozen
		write, err := states.freeze()
		if err == nil {
			err = write(io.Discard)
		}
		if !strings.Contains(fmt.Sprint(err), "cannot freeze") {
			t.Errorf("a panic in Freeze gives %v", err)
		}
	}
	states = replayOf(t, newDiary).states
	truncated := &snapshot{pieces: [][]byte{[]byte("{")}}
	if err := states.verify(truncated); !strings.Contains(fmt.Sprint(err), "restore a snapshot") {
		t.Errorf("a truncated snapshot gives %v", err)
	}
	if err := states.compare(new(chan int), &snapshot{}); !strings.Contains(fmt.Sprint(err), "take a snapshot") {
		t.Errorf("a restored state without JSON gives %v", err)
	}
}
