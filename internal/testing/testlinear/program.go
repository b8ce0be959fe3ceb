// SPDX-License-Identifier: Apache-2.0

package testlinear

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"strconv"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/slots"
	"evensong/internal/proto/update"
)

// Limits of a program.
const (
	maxUpdates = 3
	maxReads   = 2
	maxAdds    = 60 // of a history, one bit each
	// oneOf so many histories has transactions. Another one has a state machine.
	oneOf = 4
)

// The objects, which are also the numbers of the copies.
const (
	counterCopy = 1
	mapCopy     = 2
	machineCopy = 3 // in some histories
	copies      = machineCopy + 1
)

const (
	counterName = "n"
	mapName     = update.StoreMap
)

var (
	objects = [...]string{counterCopy - 1: counterName, mapCopy - 1: mapName, machineCopy - 1: "s"}
	keys    = [...]string{"a", "b"}
)

// Program is a client with a copy of a counter and of a map. It does what package replicated does, at random. Out has
// frames for its daemon; the caller takes them.
type Program struct {
	Out    []byte
	Latest bool // half of the reads are latest ones

	Page    Page // of the daemon, from before Connect on; nil: the program has none
	Paged   int  // reads that the page has answered
	Slotted int  // those of them that needed the slots

	AsksEarly  bool // reads ask for early answers; it needs a SlotPage
	Early      int  // reads that have ended before their final answer
	goals      []goal
	knowsEarly bool // see DATA

	Joined int // operations that have joined another one in a shared update

	Refusals bool // daemons may refuse operations, by their access rules or for lack of room on their disks
	Refused  int  // operations that daemons have refused for any reason

	h  *History
	r  *rand.Rand
	me int

	in              []byte
	asm             frame.NativeAssembly
	usable, commits bool   // see DATA
	shares          bool   // see DATA
	epoch           uint64 // the newest epoch seen
	position        uint64 // the newest position seen in that epoch
	shown           uint64 // up to which the copies that are whole have all updates
	secret          slots.Secret
	hasAsked        bool // for the secret

	id              uint64
	client          update.Registration
	last, confirmed uint64
	sent            []*call // number confirmed+1 and on
	waiting         []*call

	request uint32
	reads   map[uint32]*call
	ready   []*call // reads for which the copy was not whole
	copies  [copies]copied
	changes []change // of an update that arrives
}

// copied is a copy of an object.
type copied struct {
	whole   bool
	since   uint64 // the copy must be at least this new
	entries map[string]version
}

type change struct {
	copy uint32
	key  string
	version
	until string // of a deletion: all keys from key up to this one
}

type version struct {
	at    uint64
	value []byte // nil: deleted
}

// NewProgram returns a program that adds its calls to a history.
func NewProgram(h *History, r *rand.Rand, me int) *Program {
	if me == 0 {
		n := r.IntN(oneOf)
		h.together, h.machine = n == 0, n == 1
	}
	return &Program{h: h, r: r, me: me, reads: map[uint32]*call{}}
}

// Connect begins a session.
func (p *Program) Connect() {
	p.Out, p.in, p.asm = nil, nil, frame.NativeAssembly{Limit: frame.MaxNativeBody}
	p.usable, p.commits = false, false
	p.copies, p.changes = [copies]copied{}, nil
	p.secret = slots.Secret{}
	p.hasAsked = false
	p.goals = nil
	for _, c := range p.ready { // the next session has other copies
		p.ask(c)
	}
	p.ready = nil
}

// Lose ends the session.
func (p *Program) Lose() { p.usable, p.commits, p.Out = false, false, nil }

// Receive takes bytes from the daemon, cut anywhere.
func (p *Program) Receive(b []byte) error {
	p.in = append(p.in, b...)
	for len(p.in) >= frame.NativeHeaderSize {
		h, fault := frame.ParseNativeHeader(p.in)
		if fault != frame.NativeFine {
			return fmt.Errorf("PROTOCOL: header: %v", fault)
		}
		end := frame.NativeHeaderSize + h.Length
		if len(p.in) < end {
			return nil
		}
		t, body, done, fault := p.asm.Add(h, p.in[frame.NativeHeaderSize:end])
		if fault != frame.NativeFine {
			return fmt.Errorf("PROTOCOL: %v: %v", h.Type, fault)
		}
		p.in = p.in[end:]
		if !done {
			continue
		}
		if err := p.Frame(t, body); err != nil {
			return err
		}
	}
	return nil
}

// Frame takes a whole frame. Those that are not about data are ignored.
func (p *Program) Frame(t frame.NativeType, body []byte) (err error) {
	var fault frame.NativeFault
	switch t {
	case frame.NativeData:
		var d frame.NativeDataInfo
		d, fault = frame.ParseNativeData(body)
		p.status(&d)
	case frame.NativeAnswer:
		var a frame.NativeAnswerInfo
		a, fault = frame.ParseNativeAnswer(body)
		for more := true; more && err == nil; more = a.Next() {
			err = p.answer(&a)
		}
		p.shown = p.position
	case frame.NativeReady:
		var r frame.NativeReadyInfo
		r, fault = frame.ParseNativeReady(body)
		if r.Early {
			p.confirm(r)
			break
		}
		c := p.reads[r.Request]
		isRenewal := (r.Request == 0 || p.AsksEarly) && p.usable
		if c != nil || isRenewal {
			p.position = max(p.position, r.Position)
			p.shown = p.position
		}
		if c != nil {
			delete(p.reads, r.Request)
			p.read(c)
		}
	case frame.NativeSecret:
		var secret slots.Secret
		secret, fault = frame.ParseNativeSecret(body)
		p.takeSecret(secret)
	case frame.NativeCopy:
		var c frame.NativeCopyPart
		c, fault = frame.ParseNativeCopy(body)
		err = p.copy(&c)
	case frame.NativeChange:
		var c frame.NativeChangeInfo
		c, fault = frame.ParseNativeChange(body)
		if p.change(&c); !c.More {
			p.shown = p.position
		}
	case frame.NativeReject:
		var r frame.NativeRejectInfo
		r, fault = frame.ParseNativeReject(body)
		err = p.reject(&r)
	default:
	}
	if fault != frame.NativeFine {
		return fmt.Errorf("PROTOCOL: %v: %v", t, fault)
	}
	p.endReachedReads()
	return err
}

// reject cancels an operation that the access rules have refused.
func (p *Program) reject(r *frame.NativeRejectInfo) error {
	if !p.Refusals || r.Type != frame.NativeUpdate {
		return fmt.Errorf("PROTOCOL: REJECT of %v: %s", r.Type, r.Sentence)
	}
	if i := r.Request - uint32(p.confirmed) - 1; int64(i) < int64(len(p.sent)) && p.sent[i].outcome == 0 {
		p.Refused++
		p.sent[i].cancel = true
		p.send(p.sent[i])
	}
	return nil
}

// status learns how the data of the daemon are.
func (p *Program) status(d *frame.NativeDataInfo) {
	if d.Epoch > p.epoch { // open calls are unknown for ever
		p.epoch, p.position, p.shown, p.usable = d.Epoch, 0, 0, false
		p.id, p.client, p.sent, p.waiting, p.ready = 0, 0, nil, nil, nil
		clear(p.reads)
	}
	usable := d.Epoch != 0 && d.Epoch == p.epoch
	if usable && !p.usable {
		for i, name := range objects {
			id := uint32(i + 1)
			if id == machineCopy && !p.h.machine {
				continue
			}
			p.copies[id] = copied{since: p.position}
			p.Out = frame.AppendNativeOpen(p.Out, &frame.NativeOpenInfo{
				Copy: id, Kind: uint8(id), Epoch: p.epoch, Position: p.position, Space: []byte(p.h.space()), Object: []byte(name),
			})
		}
	}
	p.shares = d.Flags&frame.NativeDataShares != 0
	p.knowsEarly = d.Flags&frame.NativeDataEarly != 0
	p.usable, p.commits = usable, usable && d.Flags&frame.NativeDataCommits != 0
	if !p.commits {
		for _, c := range p.sent {
			c.sends++ // the daemon may skip its answer
		}
	}
	p.sendAll()
}

// sendAll sends all that waits for an answer.
func (p *Program) sendAll() {
	if !p.commits {
		return
	}
	for _, c := range p.sent {
		p.send(c)
	}
	for id := range p.request + 1 {
		if p.reads[id] != nil {
			p.sendRead(id)
		}
	}
	if p.client == 0 && p.id != 0 {
		p.enter()
	}
	p.pump()
}

func (p *Program) enter() {
	p.Out = frame.AppendNativeUpdate(p.Out, 0, update.AppendRegister(nil, p.id))
}

// pump sends updates that wait.
func (p *Program) pump() {
	switch {
	case !p.commits || len(p.waiting) == 0:
		return
	case p.client == 0:
		if p.id == 0 {
			p.id = p.h.name()
			p.enter()
		}
		return
	}
	for _, c := range p.waiting {
		p.last++
		c.number = p.last
		p.sent = append(p.sent, c)
		p.send(c)
	}
	p.waiting = nil
}

func (p *Program) send(c *call) {
	c.sends++
	p.h.send(p.client, c)
	o := update.Operation{Client: p.client, Number: c.number, Confirmed: p.confirmed, Space: p.h.space(),
		Object: mapName}
	if c.verb == add {
		o.Object = counterName
	}
	var b []byte
	switch {
	case c.cancel:
		b = o.AppendCancel(nil)
	case c.invalid:
		b = o.AppendPut(nil, "", nil)
	case c.verb == add:
		b = o.AppendAdd(nil, c.delta)
	case c.verb == put:
		b = o.AppendPut(nil, c.key, []byte(c.value))
	case c.verb == remove:
		b = o.AppendDelete(nil, c.key)
	case c.verb == putIf:
		b = o.AppendSwap(nil, c.key, c.version, []byte(c.value))
	case c.verb == removeIf:
		b = o.AppendRemove(nil, c.key, c.version)
	case c.verb == transact:
		o.Object = ""
		b = o.AppendTransact(nil, c.checks, []update.Write{
			{Do: update.WritePut, Kind: update.Map, Object: mapName, Key: keys[0], Value: []byte(c.value)},
			{Do: update.WriteAdd, Kind: update.Counter, Object: counterName, Delta: c.delta},
			{Do: update.WritePut, Kind: update.Map, Object: mapName, Key: keys[1], Value: []byte(c.value)},
		})
	default:
		o.Object = ""
		b = o.AppendTransact(nil, c.checks, c.writes)
	}
	if !p.shares || p.r.IntN(8) == 0 || !p.join(b) {
		p.Out = frame.AppendNativeUpdate(p.Out, 0, b)
	}
}

// join adds an operation to the last frame of Out, if that has the operation before it.
func (p *Program) join(operation []byte) (joined bool) {
	var last frame.NativeHeader
	at := 0
	for next := 0; next < len(p.Out); next += frame.NativeHeaderSize + last.Length {
		at = next
		last, _ = frame.ParseNativeHeader(p.Out[at:])
	}
	if last.Type != frame.NativeUpdate {
		return false
	}
	if i, _ := update.Inspect(p.Out[at+frame.NativeHeaderSize:]); i.Client == 0 || i.Number == 0 {
		return false // it is about a registration
	}
	p.Out, joined = update.Join(p.Out, at+frame.NativeHeaderSize, operation)
	p.Out = frame.EndNativeUpdate(p.Out, at)
	if joined {
		p.Joined++
	}
	return joined
}

// answer ends an update.
func (p *Program) answer(a *frame.NativeAnswerInfo) error {
	if a.Number == 0 {
		if p.client == 0 && p.id != 0 && a.Version == p.id {
			p.client = update.Registration(a.Client)
			p.last = 0
			p.confirmed = 0
			p.pump()
		}
		return nil
	}
	if update.Registration(a.Client) != p.client || a.Number <= p.confirmed || a.Number > p.last {
		return nil
	}
	c, outcome := p.sent[a.Number-p.confirmed-1], update.Outcome(a.Outcome)
	switch {
	case c.outcome != 0 || outcome == update.Early: // Act sends all again
		return nil
	case outcome == update.Gone:
		p.registerAgain()
		return nil
	case p.Refusals && (outcome == update.Full || outcome == update.Invalid): // rules 1 give the latter for full disks
	case !c.possible(outcome):
		return fmt.Errorf("OUTCOME: %v: %v", c, outcome)
	}
	p.position = max(p.position, a.Position)
	if c.verb == add && outcome == update.Done {
		c.sum = int64(binary.BigEndian.Uint64(a.Value))
	}
	p.h.end(c, outcome)
	if c.isRefused() && outcome != update.Canceled {
		p.Refused++
	}
	if c.verb == operate && outcome == update.Done {
		c.version, c.end = a.Version, math.MaxInt64 // the call ends with its result
		p.read(c)
	}
	for len(p.sent) > 0 && p.sent[0].outcome != 0 {
		p.sent = p.sent[1:]
		p.confirmed++
	}
	for key, e := range p.copies[mapCopy].entries {
		isAnswered := key == c.key || (c.verb == transact && outcome == update.Done)
		if p.copies[mapCopy].whole && e.at < a.Version && isAnswered {
			return fmt.Errorf("OWN: %v has version %d, but the copy has version %d", c, a.Version, e.at)
		}
	}
	return nil
}

// registerAgain begins with a new registration. An operation that was sent once did not take effect, so it goes again.
func (p *Program) registerAgain() {
	var again []*call
	for _, c := range p.sent {
		if c.outcome == 0 && c.sends == 1 && !c.cancel {
			c.sends = 0
			again = append(again, c)
		}
	}
	p.waiting, p.sent = append(again, p.waiting...), nil
	p.id, p.client = 0, 0
	p.pump()
}

// copy takes a part of a copy.
func (p *Program) copy(part *frame.NativeCopyPart) error {
	c := &p.copies[part.Copy]
	if part.Epoch != p.epoch {
		return nil // DATA says so next
	}
	if part.Position < c.since {
		return fmt.Errorf("BACK: a copy of position %d, where the program has seen %d", part.Position, c.since)
	}
	if part.Flags&frame.NativeCopyFirst != 0 {
		c.entries, c.whole = map[string]version{}, false
	}
	for e := range part.Entries.All() {
		if e.Version > c.entries[string(e.Key)].at {
			c.entries[string(e.Key)] = version{e.Version, append([]byte{}, e.Value...)}
		}
	}
	p.position = max(p.position, part.Position)
	if part.Flags&frame.NativeCopyLast == 0 {
		p.Out = frame.AppendNativeMore(p.Out, part.Copy)
		return nil
	}
	c.whole = true
	ready := p.ready
	p.ready = nil
	for _, r := range ready {
		p.read(r)
	}
	return nil
}

// change applies changes. The changes of one update count together.
func (p *Program) change(i *frame.NativeChangeInfo) {
	for c := range i.Changes.All() {
		v := version{at: c.Position}
		if !c.Deleted {
			v.value = append([]byte{}, c.Value...)
		}
		p.changes = append(p.changes, change{i.Copy, string(c.Key), v, string(c.Value)})
	}
	if i.More {
		return
	}
	for _, c := range p.changes {
		if entries := p.copies[c.copy].entries; entries != nil {
			if c.value == nil && c.until != "" {
				maps.DeleteFunc(entries, func(k string, _ version) bool { return k >= c.key && k < c.until })
			} else {
				entries[c.key] = c.version
			}
			p.position = max(p.position, c.at)
		}
	}
	p.changes = nil
}

// read ends a read once the copy is whole.
func (p *Program) read(c *call) {
	if !p.whole() {
		p.ready = append(p.ready, c)
		return
	}
	if c.verb == operate || c.verb == readMachine {
		c.sum = p.state(c)
		p.h.end(c, update.Done)
		return
	}
	if c.verb != readKey {
		if v := p.copies[counterCopy].entries[""].value; v != nil {
			c.sum = int64(binary.BigEndian.Uint64(v))
		}
	}
	entries := p.copies[mapCopy].entries
	c.got = string(entries[c.key].value)
	for i, key := range keys {
		c.all[i] = string(entries[key].value)
	}
	p.h.end(c, update.Done)
}

func (p *Program) whole() bool {
	return p.copies[counterCopy].whole && p.copies[mapCopy].whole && (!p.h.machine || p.copies[machineCopy].whole)
}

// ask sends a request for a read.
func (p *Program) ask(c *call) {
	p.request++
	p.reads[p.request] = c
	p.noteGoal(c)
	if p.commits {
		p.sendRead(p.request)
	}
}

func (p *Program) sendRead(id uint32) {
	var flags frame.NativeReadFlags
	if p.Latest && p.r.IntN(2) == 0 {
		flags |= frame.NativeReadLatest
	}
	if p.AsksEarly && p.knowsEarly {
		flags |= frame.NativeReadEarly
	}
	p.Out = frame.AppendNativeReadWith(p.Out, id, flags)
}

// Read begins reads of everything.
func (p *Program) Read() {
	if p.epoch == 0 {
		return
	}
	if p.h.together {
		p.ask(p.h.begin(&call{program: p.me, epoch: update.Epoch(p.epoch), verb: readAll}))
		return
	}
	if p.h.machine {
		p.ask(p.h.begin(&call{program: p.me, epoch: update.Epoch(p.epoch), verb: readMachine, key: machineKey}))
	}
	p.ask(p.h.begin(&call{program: p.me, epoch: update.Epoch(p.epoch), verb: readCounter}))
	for _, key := range keys {
		p.ask(p.h.begin(&call{program: p.me, epoch: update.Epoch(p.epoch), verb: readKey, key: key}))
	}
}

// ReadOne begins a read, unless the program has enough of them.
func (p *Program) ReadOne() {
	if p.epoch == 0 || len(p.reads)+len(p.ready) >= maxReads {
		return
	}
	c := p.anyRead()
	if p.r.IntN(4) == 0 || !p.readLocally(c) {
		p.ask(p.h.begin(c))
	}
}

// Act does something that a program may do.
func (p *Program) Act() {
	if p.epoch == 0 {
		return
	}
	switch x := p.r.IntN(40); {
	case x == 0 && p.client != 0 && p.commits: // daemons also end registrations by themselves
		p.Out = frame.AppendNativeUpdate(p.Out, 0, update.AppendLeave(nil, p.client))
	case x == 1 && len(p.sent) > 0:
		c := p.sent[p.r.IntN(len(p.sent))]
		if c.outcome == 0 {
			c.cancel = true
		}
		p.sendAll()
	case x < 6:
		p.sendAll()
	case x < 18:
		p.ReadOne()
	default:
		for range 1 + p.r.IntN(2)*p.r.IntN(maxUpdates) { // several callers at once
			if len(p.sent)+len(p.waiting) < maxUpdates {
				p.update()
			}
		}
	}
}

// transact begins a transaction.
func (p *Program) transact() {
	n := p.h.name()
	c := &call{program: p.me, epoch: update.Epoch(p.epoch), verb: transact, value: strconv.FormatUint(n, 10)}
	if n < maxAdds {
		c.delta = 1 << n
	}
	for i, key := range keys {
		check := update.Check{Kind: update.Map, Object: mapName, Key: key}
		if e := p.copies[mapCopy].entries[key]; e.value != nil {
			c.all[i], check.Version = string(e.value), e.at
		}
		c.checks = append(c.checks, check)
	}
	p.waiting = append(p.waiting, p.h.begin(c))
	p.pump()
}

// update begins an update.
func (p *Program) update() {
	if p.h.together && p.r.IntN(2) == 0 {
		p.transact()
		return
	}
	if p.h.machine && p.r.IntN(3) > 0 {
		p.operate()
		return
	}
	c := &call{program: p.me, epoch: update.Epoch(p.epoch), verb: [...]verb{add, add, put, put, remove, putIf, putIf, removeIf}[p.r.IntN(8)]}
	n := p.h.name()
	if c.verb == add {
		if n >= maxAdds {
			return
		}
		c.delta = 1 << n
	} else {
		c.key = keys[p.r.IntN(len(keys))]
	}
	c.invalid = c.verb == put && p.r.IntN(6) == 0
	if c.verb == put || c.verb == putIf {
		c.value = strconv.FormatUint(n, 10)
	}
	if c.verb == putIf || c.verb == removeIf {
		e := p.copies[mapCopy].entries[c.key]
		if e.value != nil {
			c.old, c.version = string(e.value), e.at
		}
	}
	p.waiting = append(p.waiting, p.h.begin(c))
	p.pump()
}
