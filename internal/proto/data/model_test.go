// SPDX-License-Identifier: Apache-2.0

package data

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// model is the state in the plainest form. A transaction works on a clone of its space.
type model struct {
	at      uint64
	room    int
	rules   uint64
	clock   uint64
	spaces  map[string]modelSpace
	clients map[update.Registration]*modelClient
	kept    map[uint64]uint64       // by owner
	imports map[string]*modelImport // by space
}

type modelSpace map[string]*modelObject

type modelObject struct {
	kind    update.Kind
	count   int64
	version uint64
	entries map[string]modelEntry
}

type modelEntry struct {
	value   string
	version uint64
	client  update.Registration
	ends    uint64 // by the clock; zero: never
}

type modelClient struct{ owner, since uint64 }

func (sp modelSpace) clone() modelSpace {
	c := modelSpace{}
	for name, o := range sp {
		c[name] = &modelObject{o.kind, o.count, o.version, maps.Clone(o.entries)}
	}
	return c
}

func (sp modelSpace) size(name string) int {
	n, counters := 0, 0
	for object, o := range sp {
		if o.kind == update.Counter { // all of them have one object
			n += entryCost + len(object) + 8
			counters = objectCost
			continue
		}
		n += objectCost + len(object)
		for key, e := range o.entries {
			size := entryCost + len(key) + len(e.value)
			if n += size; e.client != 0 {
				n += size
			}
			if e.ends != 0 {
				n += leaseCost + len(name) + len(object) + len(key)
			}
		}
	}
	if len(sp) > 0 {
		n += spaceCost + len(name)
	}
	return n + counters
}

// boundedSize returns the bytes that count against the limit of a space.
func (m *model) boundedSize(sp modelSpace, name string) int {
	if m.rules < 5 || len(sp) == 0 {
		return sp.size(name)
	}
	sp = maps.Clone(sp)
	maps.DeleteFunc(sp, func(_ string, o *modelObject) bool { return o.kind == update.Log })
	return max(sp.size(name), spaceCost+len(name))
}

func (m *model) tidy() {
	for name, sp := range m.spaces {
		maps.DeleteFunc(sp, func(_ string, o *modelObject) bool { return o.version == 0 && len(o.entries) == 0 })
		if len(sp) == 0 {
			delete(m.spaces, name)
		}
	}
}

func (m *model) transact(
	client update.Registration, name string, checks []update.Check, writes []update.Write,
) update.Outcome {
	sp := m.spaces[name].clone()
	if m.rules >= 2 && slices.ContainsFunc(writes, func(w update.Write) bool { return sp.refuses(client, w) }) {
		return update.Refused
	}
	for _, c := range checks {
		o := sp[c.Object]
		switch {
		case o == nil && c.Version == 0:
		case o == nil:
			return update.Conflict
		case o.kind != c.Kind:
			return update.WrongKind
		case c.Kind == update.Counter && o.version != c.Version, c.Kind != update.Counter &&
			o.entries[c.Key].version != c.Version:
			return update.Conflict
		}
	}
	for _, w := range writes {
		standsAlone := w.Do == update.WriteDeleteRange || w.Do == update.WriteBreak
		if (w.Do > update.WriteTrim && m.rules < 2) || (standsAlone && len(writes) > 1) {
			return update.Invalid
		}
		if w.Object == "" {
			clear(sp)
		}
		o := sp[w.Object]
		if o == nil {
			if w.Do == update.WriteDelete || w.Do == update.WriteTrim || w.Do == update.WriteDeleteRange ||
				w.Do == update.WriteBreak {
				continue
			}
			o = &modelObject{kind: w.Kind, entries: map[string]modelEntry{}}
			sp[w.Object] = o
		}
		if w.Do == update.WriteAppend {
			w.Key = fmt.Sprintf("%016x", m.at)
		}
		if o.kind != w.Kind {
			return update.WrongKind
		}
		if o.version == m.at || (w.Do != update.WriteTrim && w.Do != update.WriteBreak &&
			o.entries[w.Key].version == m.at) {
			return update.Invalid
		}
		switch w.Do {
		case update.WriteAdd:
			o.count, o.version = o.count+w.Delta, m.at
		case update.WriteDelete:
			delete(o.entries, w.Key)
		case update.WriteTrim:
			maps.DeleteFunc(o.entries, func(key string, _ modelEntry) bool { return w.Key <= key && key < w.End })
		case update.WriteEphemeral:
			o.entries[w.Key] = modelEntry{string(w.Value), m.at, client, 0}
		case update.WriteExpiring:
			o.entries[w.Key] = modelEntry{string(w.Value), m.at, 0, m.begun() + uint64(w.TTL.Milliseconds())}
		case update.WriteDeleteRange:
			maps.DeleteFunc(o.entries, func(key string, _ modelEntry) bool { return inRange(key, w.Key, w.End) })
		case update.WriteBreak:
			if e := o.entries[w.Key]; e.client != 0 {
				o.entries[fmt.Sprintf("!broken/%x", e.version)] = modelEntry{e.value, e.version, 0, m.begun() + 3300}
				delete(o.entries, w.Key)
			}
		default:
			o.entries[w.Key] = modelEntry{string(w.Value), m.at, 0, 0}
		}
	}
	reserve := m.rules >= 2 && !slices.ContainsFunc(writes, func(w update.Write) bool {
		return !slices.Contains([]update.WriteVerb{update.WriteDelete, update.WriteTrim, update.WriteBreak}, w.Do) &&
			(w.Do != update.WriteEphemeral || w.Kind != update.Map || w.Object != modelLock)
	})
	n := m.boundedSize(sp, name)
	if n > m.room && n > m.boundedSize(m.spaces[name], name) && !reserve {
		return update.Full
	}
	anyEphemeral := m.ephemerals(client) > 0
	m.spaces[name] = sp
	m.tidy()
	if c := m.clients[client]; !anyEphemeral && m.ephemerals(client) > 0 {
		c.owner, c.since = cmp.Or(c.owner, uint64(client)), m.at
		m.kept[c.owner] = m.at
	}
	return update.Done
}

// modelLock is the only roster of the test.
const modelLock = "lock:l"

func inRange(key, from, end string) bool { return from <= key && (end == "" || key < end) }

// refuses reports whether a write would disturb a lock or a state machine.
func (sp modelSpace) refuses(client update.Registration, w update.Write) bool {
	if w.Object == modelLock && (w.Do == update.WritePut || w.Do == update.WriteExpiring) {
		return true
	}
	for name, o := range sp {
		if w.Object == "" && o.kind == update.Log {
			return true
		}
		if name != modelLock || (w.Object != "" && w.Object != name) || w.Do == update.WriteBreak {
			continue
		}
		for key, e := range o.entries {
			held := e.client != 0 || e.ends != 0
			isInRange := w.Do == update.WriteDeleteRange && inRange(key, w.Key, w.End)
			isForeign := w.Do != update.WriteDeleteRange && key == w.Key && e.client != client
			if held && (isInRange || isForeign) {
				return true
			}
		}
	}
	return false
}

// begun returns the clock from which a new time to live counts.
func (m *model) begun() uint64 {
	if m.rules >= 4 {
		return m.clock + 750
	}
	return m.clock + 500
}

// tick moves the clock if it shows seen, and an entry has a time to live or an import is under way.
func (m *model) tick(seen uint64) {
	if len(m.imports) > 0 && seen == m.clock {
		m.clock += 500
	}
	maps.DeleteFunc(m.imports, func(_ string, g *modelImport) bool { return g.ends <= m.clock })
	for _, sp := range m.spaces {
		for _, o := range sp {
			for _, e := range o.entries {
				if e.ends != 0 && seen == m.clock {
					m.clock += 500
				}
			}
		}
	}
	for _, sp := range m.spaces {
		for _, o := range sp {
			maps.DeleteFunc(o.entries, func(_ string, e modelEntry) bool { return e.ends != 0 && e.ends <= m.clock })
		}
	}
	m.tidy()
}

func (m *model) endSession(client update.Registration) {
	for _, sp := range m.spaces {
		for _, o := range sp {
			maps.DeleteFunc(o.entries, func(_ string, e modelEntry) bool { return e.client == client })
		}
	}
	c := m.clients[client]
	owner := c.owner
	c.owner, c.since = 0, 0
	m.forget(owner)
	m.tidy()
}

// forget forgets an owner without clients.
func (m *model) forget(owner uint64) {
	for _, c := range m.clients {
		if c.owner == owner {
			return
		}
	}
	delete(m.kept, owner)
}

func (m *model) ephemerals(client update.Registration) (n int) {
	for _, sp := range m.spaces {
		for _, o := range sp {
			for _, e := range o.entries {
				if e.client == client {
					n++
				}
			}
		}
	}
	return n
}

// String is all that a state shows, too.
func (m *model) String() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(m.spaces)) {
		sp := m.spaces[name]
		fmt.Fprintf(&b, "%s: %d bytes\n", name, sp.size(name))
		for _, object := range slices.Sorted(maps.Keys(sp)) {
			o := sp[object]
			fmt.Fprintf(&b, " %s: %v %d@%d", object, o.kind, o.count, o.version)
			for _, key := range slices.Sorted(maps.Keys(o.entries)) {
				e := o.entries[key]
				fmt.Fprintf(&b, " %s=%s@%d/%x until %d", key, e.value, e.version, e.client, e.ends)
			}
			b.WriteByte('\n')
		}
	}
	for _, row := range slices.Sorted(maps.Keys(m.clients)) {
		c := m.clients[row]
		fmt.Fprintf(&b, "%x at %d since %d, %d ephemerals\n", row, c.owner, c.since, m.ephemerals(row))
	}
	for _, owner := range slices.Sorted(maps.Keys(m.kept)) {
		fmt.Fprintf(&b, "owner %d kept %d\n", owner, m.kept[owner])
	}
	return b.String()
}

// show is a state as the model shows itself.
func show(s *State) string {
	var b strings.Builder
	s.Spaces("", func(name string) bool {
		fmt.Fprintf(&b, "%s: %d bytes\n", name, s.Size(name))
		s.Objects(name, "", func(object string) bool {
			kind := s.Kind(name, object)
			if kind == update.Counter {
				v, version := s.Value(name, object, "")
				fmt.Fprintf(&b, " %s: %v %d@%d\n", object, kind, count(v), version)
				return true
			}
			fmt.Fprintf(&b, " %s: %v 0@0", object, kind)
			s.scan(name, object, "", func(e btree.Entry) bool {
				fmt.Fprintf(&b, " %s=%s@%d/%x until %d", e.Key, e.Value, e.Version, e.Client,
					s.spaces[name].lease(e.Lease).deadline)
				return true
			})
			b.WriteByte('\n')
			return true
		})
		return true
	})
	for _, row := range slices.Sorted(maps.Keys(s.table.rows)) {
		owner, since, ephemerals, _ := s.Session(row)
		fmt.Fprintf(&b, "%x at %d since %d, %d ephemerals\n", row, owner, since, ephemerals)
	}
	s.Owners(func(owner update.Owner, aliveAt uint64) bool {
		fmt.Fprintf(&b, "owner %d kept %d\n", owner, aliveAt)
		return true
	})
	return b.String()
}

// copies are what clients have: they learn everything from the changes.
type copies map[[3]string]string

func (c copies) apply(changes []Change, at uint64) error {
	for _, x := range changes {
		k := [3]string{x.Space, x.Object, string(x.Key)}
		switch {
		case x.Version != at && !strings.HasPrefix(k[2], update.BrokenPrefix):
			return fmt.Errorf("a change of %v has version %d in update %d", k, x.Version, at)
		case x.End != nil:
			maps.DeleteFunc(c, func(o [3]string, _ string) bool {
				return o[0] == k[0] && o[1] == k[1] && k[2] <= o[2] && o[2] < string(x.End)
			})
		case x.Value == nil:
			delete(c, k)
		default:
			c[k] = string(x.Value)
		}
	}
	return nil
}

// copyAgain replaces the keys of a range by those of the state.
func (c copies) copyAgain(s *State, r *Range) {
	maps.DeleteFunc(c, func(k [3]string, _ string) bool {
		_, version := s.Value(k[0], k[1], k[2])
		return version == 0 && k[0] == r.Space && r.contains([]byte(k[1]), []byte(k[2]))
	})
}

func (c copies) compare(m *model) error {
	n := 0
	for space, sp := range m.spaces {
		for name, o := range sp {
			if o.kind == update.Counter {
				n++
				if got, want := c[[3]string{space, name, ""}], string(binary.BigEndian.AppendUint64(nil, uint64(o.count))); got != want {
					return fmt.Errorf("a copy of the counter %s has %x, want %x", name, got, want)
				}
			}
			for key, e := range o.entries {
				n++
				if got := c[[3]string{space, name, key}]; got != e.value {
					return fmt.Errorf("a copy of %s/%s has %q, want %q", name, key, got, e.value)
				}
			}
		}
	}
	if len(c) != n {
		return fmt.Errorf("the copies have %d entries, want %d", len(c), n)
	}
	return nil
}

// modelTest applies random updates to a state and to the model.
type modelTest struct {
	forecast update.Forecast
	missed   error // by the forecast

	r       *rand.Rand
	s       *State
	m       *model
	c       copies
	numbers map[update.Registration]uint64
	ended   map[update.Outcome]int

	imported int // exact imports that have committed
}

func (w *modelTest) transaction() (checks []update.Check, writes []update.Write) {
	r := w.r
	key := func() string { return string(rune('a' + r.IntN(8))) }
	object := func(kind update.Kind) string {
		if r.IntN(40) == 0 {
			kind = update.Counter
		}
		return fmt.Sprint(kind, r.IntN(2))
	}
	for range r.IntN(3) {
		c := update.Check{Kind: update.Map + update.Kind(r.IntN(2)), Key: key()}
		if r.IntN(4) == 0 {
			c.Kind, c.Key = update.Counter, ""
		}
		c.Object = object(c.Kind)
		for _, sp := range w.m.spaces { // often the right version
			if o := sp[c.Object]; o != nil && r.IntN(3) > 0 {
				c.Version = o.entries[c.Key].version
				if c.Kind == update.Counter {
					c.Version = o.version
				}
			}
		}
		checks = append(checks, c)
	}
	for range 1 + r.IntN(5) {
		x := update.Write{Do: update.WriteVerb(1 + r.IntN(6)), Kind: update.Map + update.Kind(r.IntN(2)), Key: key(),
			Value: []byte(strings.Repeat(key(), r.IntN(30)))}
		switch x.Do {
		case update.WriteAdd:
			x.Kind = update.Counter
			x.Key = ""
			x.Delta = r.Int64N(100)
		case update.WriteAppend:
			x.Kind, x.Key = update.Log, ""
		case update.WriteTrim:
			x.Kind, x.End = update.Log, cmp.Or(strings.Repeat(key(), r.IntN(2)),
				fmt.Sprintf("%016x", r.Uint64N(w.m.at+1)))
			if r.IntN(2) == 0 {
				x.Key = ""
			}
		default:
		}
		x.Object = object(x.Kind)
		if x.Kind == update.Map && r.IntN(20) < 1+10*int(min(w.m.rules, 2)-1) {
			w.vary(&x)
		}
		writes = append(writes, x)
	}
	if i := slices.IndexFunc(writes, func(x update.Write) bool { return x.Do == update.WriteBreak }); i >= 0 &&
		r.IntN(4) > 0 {
		return checks, writes[i : i+1]
	}
	if r.IntN(15) == 0 {
		x := update.Write{Do: update.WriteDeleteRange, Kind: update.Map, Object: object(update.Map),
			Key: key()[:r.IntN(2)], End: key()[:r.IntN(2)]}
		x.Object = []string{x.Object, x.Object, modelLock, ""}[r.IntN(4)]
		if x.Object == "" {
			x = update.DeleteSpace()
		}
		writes = append(writes[:r.IntN(10)/9], x)
	}
	return checks, writes
}

// vary gives a write of a map a time to live, or turns it to a lock.
func (w *modelTest) vary(x *update.Write) {
	switch w.r.IntN(12) {
	case 0:
		x.Object, x.Do = modelLock, update.WriteBreak
	case 1:
		x.Object, x.Do = modelLock, []update.WriteVerb{update.WriteRestore, update.WriteExpiring, update.WritePut,
			update.WriteDelete}[w.r.IntN(4)]
	case 2, 3:
		x.Object, x.Do = modelLock, update.WriteEphemeral
	default:
		x.Do = update.WriteExpiring
	}
	x.TTL = time.Duration(1+w.r.IntN(8000)) * time.Millisecond
}

// step applies one update. It fails if the answers differ.
func (w *modelTest) step() error {
	r, m := w.r, w.m
	m.at++
	clients := slices.Sorted(maps.Keys(m.clients))
	owner := 1 + r.Uint64N(3)
	if len(clients) == 0 || r.IntN(50) == 0 {
		a := w.apply(update.AppendRegister(nil, r.Uint64()))
		m.clients[a.Client] = &modelClient{}
		return w.c.apply(a.Changes, m.at)
	}
	row := clients[r.IntN(len(clients))]
	if m.rules >= 3 && r.IntN(4) == 0 {
		return w.importStep(row)
	}
	c := m.clients[row]
	var a Applied
	switch r.IntN(20) {
	case 0:
		a = w.apply(update.AppendLeave(nil, row))
		m.endSession(row)
		delete(m.clients, row)
	case 1, 2:
		a = w.apply(update.AppendAttach(nil, row, update.Owner(owner)))
		old := c.owner
		c.owner, c.since, m.kept[owner] = owner, m.at, m.at
		m.forget(old)
	case 3:
		a = w.apply(update.AppendKeepalive(nil, update.Owner(owner), 5))
		if m.kept[owner] != 0 {
			m.kept[owner] = m.at
		}
	case 4:
		since := c.since + r.Uint64N(2)
		a = w.apply(update.AppendPart(nil, row, since))
		if since == c.since {
			m.endSession(row)
		}
	case 5:
		aliveAt := m.kept[owner] + r.Uint64N(3) - 1
		a = w.apply(update.AppendLost(nil, update.Owner(owner), aliveAt))
		if m.kept[owner] != 0 && m.kept[owner] <= aliveAt {
			for id, c := range m.clients {
				if c.owner == owner {
					m.endSession(id)
				}
			}
		}
	case 6, 7:
		seen := m.clock - 500*r.Uint64N(2)
		a = w.apply(AppendTick(nil, owner, seen))
		m.tick(seen)
	default:
		checks, writes := w.transaction()
		w.numbers[row]++
		o := update.Operation{Client: row, Number: w.numbers[row], Confirmed: w.numbers[row] - 1, Space: fmt.Sprint("s", r.IntN(2))}
		u := o.AppendTransact(nil, checks, writes)
		if writes[0].Do <= update.WriteTrim &&
			(writes[0].Object != modelLock || writes[0].Do != update.WriteEphemeral) &&
			r.IntN(4) == 0 { // the older form of the same update
			o.Object, checks, writes = writes[0].Object, nil, writes[:1]
			switch x := &writes[0]; x.Do {
			case update.WritePut:
				x.Kind, u = update.Map, o.AppendPut(nil, x.Key, x.Value)
			case update.WriteDelete:
				x.Kind, u = update.Map, o.AppendDelete(nil, x.Key)
			default:
				*x = update.Write{Do: update.WriteAdd, Kind: update.Counter, Object: x.Object, Delta: x.Delta}
				u = o.AppendAdd(nil, x.Delta)
			}
		}
		a = w.apply(u)
		want := m.transact(row, o.Space, checks, writes)
		w.ended[want]++
		if a.Unlisted != nil {
			w.c.copyAgain(w.s, a.Unlisted)
		}
		if a.Answer.Outcome != want || (len(a.Changes) > 0 && want != update.Done) {
			return fmt.Errorf("%v with %d changes, want %v: %+v %+v", a.Answer.Outcome, len(a.Changes), want, checks, writes)
		}
		if again := w.s.Answer(row, o.Number); again.Outcome != want || again.Version != a.Answer.Version {
			return fmt.Errorf("the answer %+v is kept as %+v", a.Answer, again)
		}
	}
	return w.c.apply(a.Changes, m.at)
}

// list compares the names of objects from any one on.
func (w *modelTest) list() error {
	from := []string{"", "counter0", "counter00", "map1", "state machine0", "x"}[w.r.IntN(6)]
	for name, sp := range w.m.spaces {
		want := slices.DeleteFunc(slices.Sorted(maps.Keys(sp)), func(object string) bool { return object < from })
		most := w.r.IntN(6)
		var got []string
		w.s.Objects(name, from, func(object string) bool {
			got = append(got, object)
			return len(got) < most
		})
		if want = want[:min(len(want), max(most, 1))]; !slices.Equal(got, want) {
			return fmt.Errorf("the objects from %q on are %q, want %q", from, got, want)
		}
	}
	return nil
}

// TestModel compares the state after random updates, snapshots and restores with a plain model, and with copies that
// learn only the changes.
func TestModel(t *testing.T) {
	runs, ended := 0, map[update.Outcome]int{}
	for seed := range testseed.Of(t, 5, 20) {
		runs++
		w := &modelTest{
			r: rand.New(rand.NewPCG(seed, 1)), s: New(1000), c: copies{}, numbers: map[update.Registration]uint64{}, ended: ended,
			m: &model{room: 2000 + int(seed%3)*1500, spaces: map[string]modelSpace{}, clients: map[update.Registration]*modelClient{}, kept: map[uint64]uint64{}},
		}
		w.m.at = 1
		w.m.rules = []uint64{1, 2, 3, 2}[seed%4]
		w.m.imports = map[string]*modelImport{}
		w.s.Apply(update.AppendRules(nil, w.m.rules))
		w.s.spaceLimit, w.s.listedLimit = w.m.room, 3*listedCost
		for step := range 800 {
			if step == 600 {
				w.upgrade(t, seed)
			}
			err := w.step()
			if err == nil {
				err = cmp.Or(w.missed, w.c.compare(w.m), w.list(), w.s.CheckInvariants())
			}
			if got, want := show(w.s), w.m.String(); err != nil || got != want {
				t.Fatalf("MODEL: seed %d, step %d: %v\n%s\nwant\n%s", seed, step, err, got, want)
			}
			if w.r.IntN(30) > 0 {
				continue
			}
			b, sum := w.s.Snapshot(), w.s.Sum()
			if w.r.IntN(2) == 0 {
				continue // and go on beside it
			}
			s, err := Restore(b, nil)
			if err != nil || s.Sum() != sum || !slices.Equal(slices.Concat(s.Snapshot()...), slices.Concat(b...)) {
				t.Fatalf("seed %d, step %d: restored: %v", seed, step, err)
			}
			s.spaceLimit, s.listedLimit = w.s.spaceLimit, w.s.listedLimit
			w.s = s
		}
	}
	for _, o := range []update.Outcome{update.Done, update.Conflict, update.Full, update.WrongKind, update.Invalid,
		update.Refused} {
		if testseed.Several() && ended[o] < 50*runs/20 {
			t.Errorf("%d transactions ended with %v", ended[o], o)
		}
	}
}

// upgrade ends the steps with older rules.
func (w *modelTest) upgrade(t *testing.T, seed uint64) {
	if w.m.rules == 3 && w.imported == 0 {
		t.Errorf("seed %d: no exact import has committed", seed)
	}
	w.m.at++
	w.m.rules = 5
	w.s.Apply(update.AppendRules(nil, 5))
}
