// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// site is a daemon with clients, and the state that its updates must make. A step is any input; after each, all copies
// that are whole must be equal to the state.
type site struct {
	t       *testing.T
	r       *rand.Rand
	m       *Machine
	state   *data.State // nil: none yet
	epoch   update.Epoch
	clients map[uint64]*program
	next    uint64   // number of the next session
	late    [][]byte // committed, and not handed over
	finds   []uint64 // questions without an answer
	lost    bool     // updates of the machine are lost
	fx      Effects
	due     bool // the machine waits for InputTime
	whole   int
	readies int
	answers int
	joined  int // changes with others of the same update
}

// program is a client with copies, as section 7 of evensong-protocol describes it.
type program struct {
	w      *site
	id     uint64
	asm    frame.NativeAssembly
	told   frame.NativeDataInfo
	copies map[uint32]*replicaOf
	number uint32
	reads  map[uint32]uint64 // position of the state when the client asked
	row    update.Registration
	last   uint64 // number of the last operation
	open   []open // operations without an answer
	sure   uint64 // position up to which all changes must have come
	more   uint64 // position of a change that another one belongs to
}

// ephemeralValue is the value of all ephemeral entries, and of no other.
const ephemeralValue = "ephemeral"

type open struct {
	number uint64
	update []byte
}

type replicaOf struct {
	object object
	kind   update.Kind
	keyRange
	marks bool
	since uint64 // it must be at least this new
	begun bool
	whole bool
	more  int // parts to ask for
	keys  map[string]frame.NativeEntry
}

func (w *site) input(in Input) {
	w.m.HandleInput(&in, &w.fx)
	for _, f := range w.fx.Frames {
		if !slices.IsSorted(f.Conns) || len(f.Conns) == 0 {
			w.t.Fatalf("a frame for the sessions %v", f.Conns)
		}
		for _, id := range f.Conns {
			if p := w.clients[uint64(id)]; p != nil {
				p.take(bytes.Clone(f.Bytes)) // the buffer is used again
			}
		}
	}
	for _, u := range w.fx.Updates {
		if !w.lost {
			w.late = append(w.late, u)
		}
	}
	w.finds = append(w.finds, w.fx.ReadIndexes...)
	w.due = w.fx.Deadline != 0 && w.fx.Deadline <= in.Now+1
	w.fx.Reset()
	w.compare()
}

func (p *program) take(b []byte) {
	t := p.w.t
	for len(b) > 0 {
		h, fault := frame.ParseNativeHeader(b)
		if fault != frame.NativeFine {
			t.Fatal(fault)
		}
		end := frame.NativeHeaderSize + h.Length
		typ, body, done, fault := p.asm.Add(h, b[frame.NativeHeaderSize:end])
		if b = b[end:]; fault != frame.NativeFine {
			t.Fatal(fault)
		}
		if done {
			p.frame(typ, body)
		}
	}
}

func (p *program) frame(typ frame.NativeType, body []byte) {
	t := p.w.t
	switch typ {
	case frame.NativeData:
		old := p.told
		if p.told, _ = frame.ParseNativeData(body); p.told.Epoch != old.Epoch {
			p.copies, p.sure, p.row, p.open = map[uint32]*replicaOf{}, 0, 0, nil
		}
	case frame.NativeAnswer:
		a, _ := frame.ParseNativeAnswer(body)
		p.sure = max(p.sure, a.Position)
		p.w.answers++
		switch {
		case a.Number == 0 && p.row == 0:
			p.row, p.last = update.Registration(a.Client), 0
		case a.Number == 0:
		case a.Client != uint64(p.row):
			t.Fatalf("answer to client %d, want %d", a.Client, p.row)
		default:
			p.open = slices.DeleteFunc(p.open, func(o open) bool { return o.number == a.Number })
		}
	case frame.NativeReady:
		r, _ := frame.ParseNativeReady(body)
		asked, ok := p.reads[r.Request]
		if !ok || r.Position < asked {
			t.Fatalf("READY %d at %d, asked at %d (%t)", r.Request, r.Position, asked, ok)
		}
		p.sure = max(p.sure, r.Position)
		delete(p.reads, r.Request)
		p.w.readies++
	case frame.NativeCopy:
		part, fault := frame.ParseNativeCopy(body)
		c := p.copies[part.Copy]
		if c == nil || fault != frame.NativeFine || part.Epoch != p.told.Epoch || part.Position < c.since || part.Kind != uint8(c.kind) {
			t.Fatalf("part %+v of the copy %+v, %v", part, c, fault)
		}
		if part.Flags&frame.NativeCopyFirst != 0 {
			c.begun, c.whole, c.keys = true, false, map[string]frame.NativeEntry{}
		}
		for e := range part.Entries.All() {
			if e.Version > c.keys[string(e.Key)].Version {
				c.keys[string(e.Key)] = e
			}
		}
		c.more++
		c.whole = part.Flags&frame.NativeCopyLast != 0
	case frame.NativeChange:
		i, _ := frame.ParseNativeChange(body)
		c := p.copies[i.Copy]
		for x := range i.Changes.All() {
			if x.Position <= p.sure || p.more != 0 && p.more != x.Position {
				t.Fatalf("a change at %d behind an answer at %d, and more are to come at %d", x.Position, p.sure, p.more)
			}
			if p.more = 0; c == nil {
				continue
			}
			if x.Ephemeral != (c.marks && string(x.Value) == ephemeralValue) {
				t.Fatalf("change %+v of a copy with marks %t", x, c.marks)
			}
			if !c.begun || x.Position <= c.keys[string(x.Key)].Version {
				t.Fatalf("change %+v of a copy with version %d", x, c.keys[string(x.Key)].Version)
			}
			e := frame.NativeEntry{Version: x.Position, Key: x.Key, Value: x.Value}
			if x.Deleted {
				e.Value = nil
			}
			c.keys[string(x.Key)] = e
		}
		if i.More {
			p.more = i.Position
			p.w.joined++
		}
	case frame.NativeReject:
		r, _ := frame.ParseNativeReject(body)
		c := p.copies[r.Request]
		if r.Type != frame.NativeOpen || c == nil {
			t.Fatalf("REJECT %+v", r)
		}
		delete(p.copies, r.Request)
	default:
		t.Fatalf("frame %v", typ)
	}
}

// compare demands that whole copies are equal to the state of the machine, and that no copy waits without a reason.
func (w *site) compare() {
	open := 0
	for _, conn := range w.m.conns {
		open += len(conn.copies)
	}
	if w.m.copies != open {
		w.t.Fatalf("%d copies are open, %d are counted", open, w.m.copies)
	}
	s := w.m.State()
	for _, p := range w.clients {
		if p.more != 0 {
			w.t.Fatalf("client %d waits for more changes at %d", p.id, p.more)
		}
		for id, c := range p.copies {
			if !c.begun && s != nil && s.At() >= c.since && p.told.Epoch == uint64(s.Epoch()) {
				w.t.Fatalf("copy %d does not begin", id)
			}
			if !c.whole {
				continue
			}
			w.whole++
			seen := 0
			s.Scan(c.object.space, c.object.name, c.from, func(key, value []byte, version uint64) bool {
				if c.end != "" && string(key) >= c.end {
					return false
				}
				seen++
				if e := c.keys[string(key)]; e.Version != version || !bytes.Equal(e.Value, value) {
					w.t.Fatalf("copy %d has %q=%.20x/%d, want %.20x/%d", id, key, e.Value, e.Version, value, version)
				}
				return true
			})
			for _, e := range c.keys {
				if e.Value != nil {
					seen--
				}
			}
			if seen != 0 {
				w.t.Fatalf("copy %d has %d keys too many", id, -seen)
			}
		}
	}
}

func (w *site) any() *program {
	ids := slices.Sorted(maps.Keys(w.clients))
	if len(ids) == 0 {
		return nil
	}
	return w.clients[ids[w.r.IntN(len(ids))]]
}

func (w *site) object() object {
	return object{"main", fmt.Sprint(w.r.IntN(4))}
}

func (w *site) rangeEnd() string { return fmt.Sprint(w.r.IntN(10))[:w.r.IntN(2)] }

// commit answers questions, and applies the first n entries.
func (w *site) commit(n int) {
	for len(w.finds) > 0 && w.state != nil {
		id := w.finds[0]
		w.finds = w.finds[1:]
		w.input(Input{Kind: InputReadIndex, ReadID: id, Position: w.m.State().Index() + update.Position(len(w.late))})
	}
	n = min(n, len(w.late))
	if n == 0 || w.state == nil {
		return
	}
	if w.r != nil && w.r.IntN(20) == 0 { // as if the changes cost too much
		p := w.any()
		if p != nil {
			w.m.suspend(w.m.conns[ConnID(p.id)])
		}
	}
	w.input(Input{Kind: InputEntries, Entries: w.late[:n:n]})
	w.late = w.late[n:]
}

func (w *site) status(commits bool) {
	w.finds = nil // lost with the last configuration
	w.input(Input{Kind: InputStatus, Status: Status{Commits: commits}, Epoch: w.epoch})
	if commits {
		for _, id := range slices.Sorted(maps.Keys(w.clients)) {
			w.clients[id].resend()
		}
	}
}

// begin lets the data begin anew.
func (w *site) begin() {
	w.epoch += 1 << 20
	w.state, w.late = data.New(w.epoch), [][]byte{liveRules}
	for _, p := range w.clients {
		for n := range p.reads {
			p.reads[n] = 0 // asked for the old data, and served all the same
		}
	}
	w.lost = false
	w.status(true)
}

// resend sends everything without an answer.
func (p *program) resend() {
	if p.row == 0 {
		p.w.input(Input{Kind: InputRegister, Conn: ConnID(p.id), ClientID: p.id})
		p.w.late = append(p.w.late, update.AppendRegister(nil, p.id))
	}
	for _, o := range p.open {
		p.w.late = append(p.w.late, o.update)
	}
}

func (w *site) step() {
	p := w.any()
	if w.due && w.r.IntN(3) == 0 {
		w.input(Input{Kind: InputTime})
	}
	switch w.r.IntN(24) {
	case 0:
		w.next++
		p = &program{w: w, id: w.next, copies: map[uint32]*replicaOf{}, reads: map[uint32]uint64{}, asm: frame.NativeAssembly{Limit: 1 << 24}}
		w.clients[p.id] = p
		w.input(Input{Kind: InputConnOpened, Conn: ConnID(p.id)})
	case 1:
		if p != nil && w.r.IntN(3) == 0 {
			delete(w.clients, p.id)
			w.input(Input{Kind: InputConnClosed, Conn: ConnID(p.id)})
		}
	case 2, 3:
		if p == nil || w.epoch == 0 {
			return
		}
		p.number++
		kind := update.Map
		if w.r.IntN(5) == 0 {
			kind = update.Counter
		}
		c := &replicaOf{object: w.object(), kind: kind}
		if w.r.IntN(4) == 0 {
			c.since = w.m.State().At() + uint64(w.r.IntN(5))
		}
		if kind == update.Map && w.r.IntN(2) == 0 {
			c.from, c.end = w.rangeEnd(), w.rangeEnd()
		}
		c.marks = w.r.IntN(2) == 0
		p.copies[p.number] = c
		w.input(Input{Kind: InputOpen, Conn: ConnID(p.id), Open: &Open{
			Copy: p.number, Kind: uint8(kind), Epoch: w.epoch, Position: c.since,
			Space: c.object.space, Object: c.object.name, From: c.from, End: c.end, Marks: c.marks,
		}})
	case 4:
		if p != nil {
			for _, id := range slices.Sorted(maps.Keys(p.copies)) {
				delete(p.copies, id)
				w.input(Input{Kind: InputDrop, Conn: ConnID(p.id), Copy: id})
				break
			}
		}
	case 5, 6:
		if p != nil && w.epoch != 0 {
			p.number++
			p.reads[p.number] = w.m.State().At() + uint64(len(w.late))
			w.input(Input{Kind: InputRead, Conn: ConnID(p.id), Request: p.number})
		}
	case 7, 8, 9, 10:
		if p != nil {
			p.askMore()
		}
	case 11:
		w.commit(len(w.late))
	case 12:
		w.status(w.r.IntN(2) == 0)
	case 13:
		if w.r.IntN(20) == 0 {
			w.begin()
		}
	case 14: // this daemon was away, and takes a snapshot of another one
		if w.state != nil && w.r.IntN(5) == 0 {
			s, err := data.Restore(w.m.State().Snapshot(), nil)
			if err != nil {
				w.t.Fatal(err)
			}
			for _, e := range w.late {
				s.Apply(e)
			}
			w.late = nil
			w.input(Input{Kind: InputStatus, Epoch: w.epoch, Snapshot: s.Snapshot()})
			w.status(true)
		}
	case 15, 16, 17:
		w.commit(1 + w.r.IntN(3))
	default:
		if p == nil || p.row == 0 {
			return
		}
		w.input(Input{Kind: InputClient, Conn: ConnID(p.id), Client: p.row})
		for range 1 + w.r.IntN(5) {
			p.last++
			o := update.Operation{Client: p.row, Number: p.last, Confirmed: 0, Space: "main", Object: w.object().name}
			key := fmt.Sprint(w.r.IntN(12))
			var u []byte
			switch w.r.IntN(9) {
			case 8:
				x := update.Write{Do: update.WriteEphemeral, Kind: update.Map, Object: o.Object, Key: key, Value: []byte(ephemeralValue)}
				if w.r.IntN(3) == 0 {
					x = update.DeletePrefix(o.Object, w.rangeEnd())
				}
				o.Object = ""
				u = o.AppendTransact(nil, nil, []update.Write{x})
			case 0:
				u = o.AppendAdd(nil, 1)
			case 6, 7:
				o.Object = ""
				var writes []update.Write
				for i := range 1 + w.r.IntN(4) {
					writes = append(writes, update.Write{Do: update.WritePut, Kind: update.Map, Object: w.object().name, Key: fmt.Sprint(key, i), Value: []byte{byte(i)}})
				}
				u = o.AppendTransact(nil, nil, writes)
			case 1:
				u = o.AppendDelete(nil, key)
			default:
				u = o.AppendPut(nil, key, bytes.Repeat([]byte{byte(p.last)}, w.r.IntN(60000)))
			}
			p.open, w.late = append(p.open, open{p.last, u}), append(w.late, u)
		}
	}
}

// askMore asks for the next parts of all copies, and reports whether there were some to ask for.
func (p *program) askMore() (some bool) {
	for _, id := range slices.Sorted(maps.Keys(p.copies)) {
		if c := p.copies[id]; c != nil && c.more > 0 && !c.whole {
			c.more--
			some = true
			p.w.input(Input{Kind: InputMore, Conn: ConnID(p.id), Copy: id})
		}
	}
	return some
}

func crowd(t *testing.T, seed uint64, steps int) *site {
	w := &site{t: t, r: rand.New(rand.NewPCG(seed, 1)), m: New(seed << 32), clients: map[uint64]*program{}}
	w.status(false)
	for i := range steps {
		if i == 19 {
			w.begin()
		}
		w.step()
	}
	w.status(true)
	for len(w.late)+len(w.finds) > 0 {
		w.commit(len(w.late))
	}
	for _, p := range w.clients {
		for p.askMore() || w.due {
			w.input(Input{Kind: InputTime})
		}
		if len(p.reads)+len(p.open) > 0 {
			t.Errorf("seed %d: client %d still waits for %d reads and %d answers", seed, p.id, len(p.reads), len(p.open))
		}
		for id, c := range p.copies {
			if !c.whole && c.since <= w.m.State().At() {
				t.Errorf("seed %d: client %d still waits for copy %d", seed, p.id, id)
			}
		}
	}
	return w
}

// Clients open, change and drop objects at random, while the daemon loses and gains data.
func TestClients(t *testing.T) {
	runs, whole, readies, answers, joined := 0, 0, 0, 0, 0
	for seed := range testseed.Of(t, 6, 30) {
		runs++
		w := crowd(t, seed, 500)
		whole, readies, answers, joined = whole+w.whole, readies+w.readies, answers+w.answers, joined+w.joined
	}
	isSparse := whole < 10000*runs/30 || readies < 500*runs/30 || answers < 5000*runs/30 || joined < 500*runs/30
	if testseed.Several() && isSparse {
		t.Errorf("%d whole copies, %d reads, %d answers, %d changes with others", whole, readies, answers, joined)
	}
}

func FuzzClients(f *testing.F) {
	f.Add(uint64(1), uint16(300))
	f.Fuzz(func(t *testing.T, seed uint64, steps uint16) { crowd(t, seed, 20+int(steps%2000)) })
}

// A delete of very many keys sends no changes. The copies that have some of these keys begin again, before the answer.
func TestLargeDelete(t *testing.T) {
	w := &site{t: t, m: New(1 << 32), clients: map[uint64]*program{}}
	p := &program{w: w, id: 1, copies: map[uint32]*replicaOf{}, asm: frame.NativeAssembly{Limit: 1 << 24}}
	w.clients[1] = p
	w.input(Input{Kind: InputConnOpened, Conn: 1})
	w.begin()
	w.commit(len(w.late))
	o := update.Operation{Client: p.row, Space: "main"}
	transact := func(writes ...update.Write) {
		o.Number++
		w.late = append(w.late, o.AppendTransact(nil, nil, writes))
		w.commit(1)
	}
	for i := range 1500 {
		transact(update.Write{Do: update.WritePut, Kind: update.Map, Object: "m",
			Key: fmt.Sprintf("%d/%01000d", i%5/4, i)})
	}
	settle := func() {
		for p.askMore() || w.due {
			w.input(Input{Kind: InputTime})
		}
	}
	for i, keys := range []keyRange{{}, {"0/", "00"}, {"1/", ""}} {
		p.copies[uint32(i)] = &replicaOf{object: object{"main", "m"}, kind: update.Map, keyRange: keys}
		w.input(Input{Kind: InputOpen, Conn: 1, Open: &Open{
			Copy: uint32(i), Kind: uint8(update.Map), Space: "main", Object: "m", From: keys.from, End: keys.end,
		}})
	}
	settle()
	transact(update.DeletePrefix("m", "0/"))
	if p.copies[0].whole || p.copies[1].whole || !p.copies[2].whole {
		t.Error("exactly the first two copies must begin again")
	}
	settle()
	if n := len(p.copies[0].keys); n != 300 || !p.copies[0].whole || !p.copies[1].whole {
		t.Errorf("the copy has %d keys, want 300", n)
	}
}

// A daemon takes a snapshot from another one while many clients have copies. The copies begin again at once, but the
// entries follow bit by bit.
func TestManyCopiesAgain(t *testing.T) {
	s := data.New(1000)
	s.Apply(liveRules)
	id := s.Apply(update.AppendRegister(nil, 1)).Client
	for i := range uint64(60) {
		o := update.Operation{Client: id, Number: i + 1, Confirmed: i, Space: "main", Object: "m"}
		s.Apply(o.AppendPut(nil, string(rune('a'+i)), make([]byte, 1000)))
	}
	m := New(1 << 32)
	var fx Effects
	input := func(in Input) (frames, bytes int) {
		in.Now = time.Second
		m.HandleInput(&in, &fx)
		for _, f := range fx.Frames {
			bytes += len(f.Bytes)
		}
		frames = len(fx.Frames)
		fx.Reset()
		return frames, bytes
	}
	status := func() Input {
		return Input{Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1000, Snapshot: s.Snapshot()}
	}
	input(status())
	const clients = 500
	for i := range uint64(clients) {
		input(Input{Kind: InputConnOpened, Conn: ConnID(i + 1)})
		input(Input{Kind: InputOpen, Conn: ConnID(i + 1), Open: &Open{Copy: 1, Kind: uint8(update.Map), Space: "main", Object: "m"}})
	}
	s.Skip()
	frames, bytes := input(status())
	if frames < clients || bytes > 100*clients {
		t.Errorf("%d frames with %d bytes begin %d copies again", frames, bytes, clients)
	}
	for more := 1; more > 0; {
		more, frames = input(Input{Kind: InputTime})
		bytes += frames
		if frames > (partsInRow+1)*partBytes {
			t.Fatalf("%d bytes at a time", frames)
		}
	}
	if bytes < 60*1000*clients {
		t.Errorf("%d bytes for %d copies of 60 entries", bytes, clients)
	}
}

// A holder whose lock was broken while it was away gets no lease before its new copy shows that.
func TestLeaseWaitsForLockCopy(t *testing.T) {
	s := withLock().s
	holder := s.Registration(99)
	o := update.Operation{Client: holder, Number: 1, Space: "locks"}
	for i := range 100 { // more than the first part of a copy
		o.Number++
		wait := update.Write{Do: update.WriteEphemeral, Kind: update.Map, Object: "lock:l",
			Key: fmt.Sprintf("%01000d", i)}
		s.Apply(o.AppendTransact(nil, nil, []update.Write{wait}))
	}
	w := &oneDaemon{t: t, m: New(1 << 32)}
	var types []frame.NativeType
	w.observe = func(fx *Effects) {
		for _, f := range fx.Frames {
			for b := f.Bytes; len(b) > 0; {
				h, _ := frame.ParseNativeHeader(b)
				types, b = append(types, h.Type), b[frame.NativeHeaderSize+h.Length:]
			}
		}
	}
	input := func(in Input) { w.input(time.Second, in) }
	input(Input{Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1000, Snapshot: s.Snapshot()})
	input(Input{Kind: InputConnOpened, Conn: 1})
	input(Input{Kind: InputOpen, Conn: 1, Open: &Open{Copy: 1, Kind: uint8(update.Map), Space: "locks", Object: "lock:l"}})
	input(Input{Kind: InputKeepalive, Conn: 1, Client: holder})
	early := slices.Contains(types, frame.NativeKept)
	input(Input{Kind: InputTime})
	if early || types[len(types)-1] != frame.NativeKept {
		t.Errorf("the frames are %v; KEPT must follow the last part of the copy", types)
	}
	// The first copy with a further number delays no lease, but its replacement does.
	further := &Open{Copy: 2, Kind: uint8(update.Map), Space: "locks", Object: "lock:l"}
	for _, isNew := range []bool{true, false} {
		types = nil
		input(Input{Kind: InputOpen, Conn: 1, Open: further})
		input(Input{Kind: InputKeepalive, Conn: 1, Client: holder})
		if slices.Contains(types, frame.NativeKept) != isNew {
			t.Errorf("new copy %t: the frames are %v", isNew, types)
		}
		input(Input{Kind: InputTime})
	}
}
