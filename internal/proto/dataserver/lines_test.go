// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

const queueName = "lock:l"

// A lockSite is a daemon whose connections wait for one lock. One registration writes the entries of all of them.
type lockSite struct {
	t       *testing.T
	m       *Machine
	op      update.Operation
	waiters map[ConnID]*lockCopy
	bytes   int // that the waiters have received
}

// A lockCopy shows each change at once, as a Python program does.
type lockCopy struct {
	prefix   string
	assembly frame.NativeAssembly
	versions map[string]uint64
	isWhole  bool
}

func newLockSite(t *testing.T) *lockSite {
	w := smallSite(t)
	op := update.Operation{Client: w.clients[1].row, Space: "main"}
	return &lockSite{t: t, m: w.m, op: op, waiters: map[ConnID]*lockCopy{}}
}

func prefixOf(id ConnID) string { return fmt.Sprint(id, "/") }

// open begins a copy. Without a prefix, it has all entries, like the copy of a released program.
func (s *lockSite) open(id ConnID, prefix string) {
	if s.m.conns[id] == nil {
		s.input(Input{Kind: InputConnOpened, Conn: id})
	}
	s.waiters[id] = &lockCopy{prefix: prefix, assembly: frame.NativeAssembly{Limit: 1 << 24}}
	s.input(Input{Kind: InputOpen, Conn: id, Open: &Open{Copy: 1, Kind: uint8(update.Map), Space: "main",
		Object: queueName, From: prefix, End: update.PrefixEnd(prefix), Blocker: prefix != ""}})
}

func (s *lockSite) encode(writes ...update.Write) []byte {
	for i := range writes {
		writes[i].Kind = update.Map
		writes[i].Object = queueName
	}
	s.op.Confirmed = s.op.Number
	s.op.Number++
	return s.op.AppendTransact(nil, nil, writes)
}

func (s *lockSite) write(writes ...update.Write) {
	s.input(Input{Kind: InputEntries, Entries: [][]byte{s.encode(writes...)}})
}

// skip makes a write of which the daemon learns only by a snapshot.
func (s *lockSite) skip(w update.Write) {
	other, err := data.Restore(s.m.state.Snapshot(), nil)
	if err != nil {
		s.t.Fatal(err)
	}
	other.Apply(s.encode(w))
	s.input(Input{Kind: InputStatus, Status: Status{Commits: true}, Epoch: s.m.epoch, Snapshot: other.Snapshot()})
}

func (s *lockSite) input(in Input) {
	var fx Effects
	s.m.HandleInput(&in, &fx)
	for _, f := range fx.Frames {
		for _, id := range f.Conns {
			if s.waiters[id] != nil {
				s.bytes += len(f.Bytes)
				s.receive(s.waiters[id], f.Bytes)
			}
		}
	}
}

func (s *lockSite) receive(c *lockCopy, b []byte) {
	for len(b) > 0 {
		h, _ := frame.ParseNativeHeader(b)
		end := frame.NativeHeaderSize + h.Length
		kind, body, done, _ := c.assembly.Add(h, b[frame.NativeHeaderSize:end])
		b = b[end:]
		if done && kind == frame.NativeCopy {
			c.takePart(body)
		}
		if done && kind == frame.NativeChange {
			s.takeChanges(c, body)
		}
	}
}

func (c *lockCopy) takePart(body []byte) {
	part, _ := frame.ParseNativeCopy(body)
	if part.Flags&frame.NativeCopyFirst != 0 {
		c.versions = map[string]uint64{}
	}
	for e := range part.Entries.All() {
		c.versions[string(e.Key)] = e.Version
	}
	c.isWhole = part.Flags&frame.NativeCopyLast != 0
}

func (s *lockSite) takeChanges(c *lockCopy, body []byte) {
	info, _ := frame.ParseNativeChange(body)
	for x := range info.Changes.All() {
		before := oldestKey(c.versions)
		c.versions[string(x.Key)] = x.Position
		if x.Deleted {
			delete(c.versions, string(x.Key))
		}
		after := oldestKey(c.versions)
		isNewHolder := c.isWhole && after != before && after != ""
		if isNewHolder && after != oldestKey(s.entries()) {
			s.t.Fatalf("DATA-8: a change gives %q the lock, but the entries are %v", after, s.entries())
		}
	}
}

func (s *lockSite) entries() map[string]uint64 {
	all := map[string]uint64{}
	s.m.state.Scan("main", queueName, "", func(key, _ []byte, version uint64) bool {
		all[string(key)] = version
		return true
	})
	return all
}

// oldestKey returns the key that holds the lock. It is empty without entries, and with a blocker.
func oldestKey(versions map[string]uint64) (oldest string) {
	if versions[""] != 0 {
		return ""
	}
	for key, version := range versions {
		isOlder := version < versions[oldest] || (version == versions[oldest] && key < oldest)
		if oldest == "" || isOlder {
			oldest = key
		}
	}
	return oldest
}

// check demands that each whole copy shows the holder, or else a blocker.
func (s *lockSite) check() {
	holder := oldestKey(s.entries())
	for _, c := range s.waiters {
		isRight := c.versions[""] == 0 && oldestKey(c.versions) == holder
		if holder != "" && !strings.HasPrefix(holder, c.prefix) {
			isRight = c.versions[""] != 0
		}
		if c.isWhole && !isRight {
			s.t.Fatalf("DATA-8: %q holds the lock, but the copy of %q has %v", holder, c.prefix, c.versions)
		}
	}
}

func (s *lockSite) step(r *rand.Rand, mayBreak bool) {
	id := ConnID(10 + r.IntN(4))
	join := update.Write{Do: update.WriteEphemeral, Key: fmt.Sprint(prefixOf(id), r.Uint32()),
		Value: make([]byte, 1+r.IntN(2)*partBytes/2)}
	keys := append(slices.Sorted(maps.Keys(s.entries())), "missing")
	leave := update.Write{Do: update.WriteDelete, Key: keys[r.IntN(len(keys))]}
	if mayBreak && r.IntN(3) == 0 {
		leave.Do = update.WriteBreak
	}
	switch r.IntN(16) {
	case 0, 1:
		s.open(id, prefixOf(id))
	case 2:
		s.open(id, []string{"", prefixOf(10)}[r.IntN(2)])
	case 3:
		delete(s.waiters, id)
		s.input(Input{Kind: InputConnClosed, Conn: id})
	case 4, 5, 6, 7:
		s.write(join)
	case 8, 9, 10, 11:
		s.write(leave)
	case 12:
		s.write(join, leave)
	case 13:
		s.skip(leave)
	default:
		s.input(Input{Kind: InputMore, Conn: id, Copy: 1})
		s.input(Input{Kind: InputTime})
	}
}

// A copy shows an entry as the holder exactly if no older one exists, also after breaks, snapshots and new connections.
func TestBlockers(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 33, 100), 3000) {
		r := rand.New(rand.NewPCG(seed, 0))
		s := newLockSite(t)
		for i := range 120 {
			s.step(r, i > 80) // the stand-in for a broken entry stays, because no time passes
			s.check()
		}
	}
}

func TestBlockerNeedsLockAndRange(t *testing.T) {
	s := newLockSite(t)
	for object, from := range map[string]string{queueName: "", "map": "a"} {
		s.input(Input{Kind: InputOpen, Conn: 1, Open: &Open{Copy: 1, Kind: uint8(update.Map), Space: "main",
			Object: object, From: from, Blocker: true}})
		if s.m.copies != 0 {
			t.Errorf("the daemon has opened %q from %q", object, from)
		}
	}
}

// A waiter receives the same number of bytes, however many wait.
func TestBytesForWaiters(t *testing.T) {
	cost := func(n ConnID) int {
		const first = 1000
		s := newLockSite(t)
		for id := ConnID(first); id < first+n; id++ {
			s.open(id, prefixOf(id))
			s.write(update.Write{Do: update.WriteEphemeral, Key: prefixOf(id), Value: []byte("1")})
		}
		for id := ConnID(first); id < first+n; id++ {
			if oldestKey(s.waiters[id].versions) != prefixOf(id) {
				t.Fatalf("waiter %d does not get the lock", id)
			}
			s.write(update.Write{Do: update.WriteDelete, Key: prefixOf(id)})
		}
		return s.bytes
	}
	few := cost(50)
	many := cost(500)
	if many > 11*few {
		t.Errorf("50 waiters receive %d bytes, and 500 receive %d", few, many)
	}
}
