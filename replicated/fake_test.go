// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"evensong/client"
	"evensong/internal/machines"
	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A cluster plays the daemons: one log, and a state for each daemon, which can lag behind.
type cluster struct {
	t      testing.TB
	limits machines.Limits // of the spaces that open later

	mu      sync.Mutex
	epoch   update.Epoch
	ids     frame.NativeDataIDs // zero: the daemons are of 0.8.0
	commits bool
	advice  string
	log     [][]byte
	daemons []*fakeDaemon
	drop    int                         // so many updates get lost
	forbid  bool                        // the access rules permit no update
	refused int                         // requests that they have refused
	shared  int                         // operations that came in shared updates
	delay   time.Duration               // longest, of a frame to a daemon and from it
	keeps   map[update.Registration]int // by client: how often its session was kept
}

type fakeDaemon struct {
	c        *cluster
	name     string
	cluster  string
	down     bool // refuses sessions
	silent   bool // accepts, and does not answer
	alone    bool // cannot reach the others
	old      bool // a release without replicated data
	small    bool // a release before 0.8.0, which lacks the capability "large"
	noCopies bool // answers no OPEN
	blind    bool // its access rules permit no copy
	lastOpen bool // it becomes blind after the next OPEN
	lag      int  // updates that it applies later
	state    *data.State
	sessions map[*fakeSession]bool
	last     map[update.Registration]*fakeSession // by client: the session that sent last
	marks    map[update.Registration]func(at uint64)
	owner    update.Owner // of its sessions
}

type fakeSession struct {
	d     *fakeDaemon
	nc    net.Conn
	out   [][]byte // nil: the end
	open  bool     // after the handshake
	wake  chan struct{}
	opens map[uint32]*fakeCopy
}

type fakeCopy struct {
	frame.NativeOpenInfo
	following bool
	rest      []frame.NativeEntries // parts that wait for MORE
}

// has reports whether a key is in the range of the copy.
func (o *fakeCopy) has(key []byte) bool {
	return bytes.Compare(o.From, key) <= 0 && (len(o.End) == 0 || bytes.Compare(key, o.End) < 0)
}

const began = 1_000_000

func newCluster(t testing.TB, daemons int) *cluster {
	c := &cluster{t: t, limits: EagerLimits(), epoch: began, commits: true, keeps: map[update.Registration]int{}}
	// Virtual time stops with the test, so the delayed writes of closed sessions must end before it.
	t.Cleanup(func() { time.Sleep(100 * c.delay) })
	for i := range daemons {
		c.daemons = append(c.daemons, &fakeDaemon{c: c, name: string(rune('a' + i))})
		c.daemons[i].reset()
	}
	return c
}

func (d *fakeDaemon) reset() {
	d.state = data.New(d.c.epoch)
	d.sessions = map[*fakeSession]bool{}
	d.last = map[update.Registration]*fakeSession{}
	d.marks = map[update.Registration]func(uint64){}
	d.owner = update.Owner(rand.Uint64() | 1)
}

// open opens a space at the first daemon.
func (c *cluster) open(opts ...Option) *Space {
	c.t.Helper()
	s, err := c.tryOpen(opts...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { s.Close() })
	return s
}

func (c *cluster) tryOpen(opts ...Option) (*Space, error) {
	return Open(context.Background(), "a:1", "test", append(opts, c.options()...)...)
}

func (c *cluster) options() []Option {
	return []Option{WithClient(client.WithDialFunc(c.dial), client.WithCloseTimeout(time.Second)), WithLimits(c.limits)}
}

// dial connects to the daemon whose name is the host.
func (c *cluster) dial(_ context.Context, _, address string) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.daemons[address[0]-'a']
	if d.down {
		return nil, errors.New("the daemon is down")
	}
	ours, theirs := net.Pipe()
	s := &fakeSession{d: d, nc: theirs, wake: make(chan struct{}, 1), opens: map[uint32]*fakeCopy{}}
	go s.write()
	go s.serve()
	return ours, nil
}

// send queues frames. The lock is held.
func (s *fakeSession) send(b []byte) {
	s.out = append(s.out, b)
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *fakeSession) write() {
	defer s.nc.Close()
	for range s.wake {
		s.d.c.mu.Lock()
		out, open := s.out, s.open
		s.out = nil
		s.d.c.mu.Unlock()
		s.d.c.wait()
		end := slices.ContainsFunc(out, func(b []byte) bool { return b == nil })
		b := slices.Concat(out...)
		n := 0
		if open { // a connection can cut its bytes anywhere
			n = rand.IntN(len(b) + 1)
			s.nc.Write(b[:n])
			s.d.c.wait()
		}
		if _, err := s.nc.Write(b[n:]); err != nil || end {
			return
		}
		s.d.c.mu.Lock()
		s.open = true
		s.d.c.mu.Unlock()
	}
}

func (s *fakeSession) serve() {
	c := s.d.c
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(s.d.sessions, s)
		s.send(nil)
	}()
	in := bufio.NewReaderSize(s.nc, 64<<10)
	head := make([]byte, frame.NativeHelloHeader)
	if _, err := io.ReadFull(in, head); err != nil {
		return
	}
	b := append(head, make([]byte, uint32(head[4])|uint32(head[5])<<8)...)
	if _, err := io.ReadFull(in, b[len(head):]); err != nil {
		return
	}
	if h, n, _ := frame.ParseNativeHello(b); n == 0 || h.Membership {
		c.t.Errorf("hello %+v", h)
	}
	c.mu.Lock()
	if s.d.old {
		s.send(frame.AppendNativeClose(nil, &frame.NativeCloseInfo{Code: frame.ErrRejectVersion, Reason: "capability", Sentence: "no data"}))
		c.mu.Unlock()
		return
	}
	s.send(frame.AppendNativeMethods(nil, []frame.NativeMethod{{Name: "NULL"}}))
	w := &frame.NativeWelcomeInfo{Version: 1, MessageLimit: 1 << 20, GroupsLimit: 1, Private: "#x#" + s.d.name, Short: "#x#" + s.d.name, Daemon: s.d.name}
	for _, d := range c.daemons {
		if d != s.d {
			w.Daemons = append(w.Daemons, frame.NativeDaemon{Name: d.name, Addresses: []string{d.name + ":1"}})
		}
	}
	w.Cluster = s.d.cluster
	if !s.d.small {
		w.Capabilities = []string{frame.NativeCapData, frame.NativeCapLarge}
	}
	s.send(frame.AppendNativeWelcome(nil, w))
	s.d.sessions[s] = true
	s.tell()
	c.mu.Unlock()
	parts := frame.NativeAssembly{Limit: 4 << 20}
	for {
		var head [frame.NativeHeaderSize]byte
		if _, err := io.ReadFull(in, head[:]); err != nil {
			return
		}
		h, fault := frame.ParseNativeHeader(head[:])
		body := make([]byte, h.Length)
		if _, err := io.ReadFull(in, body); err != nil {
			return
		}
		t, whole, done, fault2 := parts.Add(h, body)
		if fault != frame.NativeFine || fault2 != frame.NativeFine {
			c.t.Errorf("%v: %v, %v", t, fault, fault2)
			return
		}
		if t == frame.NativeBye {
			return
		}
		if done {
			c.wait()
			c.mu.Lock()
			if s.d.sessions[s] && !s.d.silent {
				s.handle(t, whole)
			}
			c.mu.Unlock()
		}
	}
}

// wait passes the time that a frame travels.
func (c *cluster) wait() {
	c.mu.Lock()
	d := c.delay
	c.mu.Unlock()
	if d > 0 {
		time.Sleep(rand.N(d))
	}
}

// tell sends the state of the data.
func (s *fakeSession) tell() {
	i := frame.NativeDataInfo{Epoch: uint64(s.d.c.epoch), Sentence: s.d.c.advice, IDs: s.d.c.ids}
	if s.d.c.commits && !s.d.alone {
		i.Flags |= frame.NativeDataCommits
	}
	s.send(frame.AppendNativeData(nil, &i))
}

func (s *fakeSession) handle(t frame.NativeType, body []byte) {
	d := s.d
	if d.alone && (t == frame.NativeUpdate || t == frame.NativeRead || t == frame.NativeKeep) {
		return
	}
	switch t {
	case frame.NativeUpdate:
		if update.IsShared(body) {
			s.handleShared(body)
			return
		}
		if client, ok := clientOf(body); ok {
			d.last[client] = s
		}
		if d.c.forbid {
			d.c.refused++
			r := frame.NativeRejectInfo{Code: frame.ErrRejectAuth, Type: t, Sentence: "no right"}
			if len(body) > 16 { // else a registration, or its end
				r.Request = uint32(body[16])
			}
			s.send(frame.AppendNativeReject(nil, &r))
			return
		}
		if i := bytes.Index(body, []byte("secret")); i == 31 && body[0] != 3 { // "test" stands before; 3 is a cancellation
			s.send(frame.AppendNativeReject(nil, &frame.NativeRejectInfo{Request: uint32(body[16]), Code: frame.ErrRejectAuth, Type: t, Sentence: "no right"}))
			return
		}
		if d.c.drop > 0 {
			d.c.drop--
		} else if d.c.commits {
			if data.NeedsRaise(d.state.Rules()) {
				d.c.commit(update.AppendRules(nil, data.Rules))
			}
			d.c.commit(body)
		}
	case frame.NativeRead:
		n, _ := frame.ParseNativeNumber(body)
		if d.c.commits {
			d.mark(func(at uint64) { s.send(frame.AppendNativeReady(nil, frame.NativeReadyInfo{Request: n, Position: at})) })
		}
	case frame.NativeKeep:
		if n, client, _ := frame.ParseNativeKeep(body); d.c.forbid {
			s.refuse(t, n)
		} else if d.c.commits {
			s.keep(n, update.Registration(client))
		}
	case frame.NativeOpen:
		o, _ := frame.ParseNativeOpen(body)
		if d.blind {
			s.refuse(t, o.Copy)
			return
		}
		d.blind = d.lastOpen
		d.lastOpen = false
		if s.opens[o.Copy] != nil {
			d.c.t.Errorf("copy %d is open", o.Copy)
		}
		if o.Blocker { // all entries show the holder, too
			o.From, o.End = nil, nil
		}
		if o.Kind != uint8(update.Map) && len(o.From)+len(o.End) > 0 {
			d.c.t.Errorf("real daemons refuse a range, except in a map: %+v", o)
		}
		s.opens[o.Copy] = &fakeCopy{NativeOpenInfo: o}
		d.answerOpens()
	case frame.NativeMulticast:
		s.answerGet(body)
	case frame.NativeTerms:
		var grant frame.NativeGrantInfo
		grant.LeaseMillis = uint32(sessionTime.Milliseconds())
		s.send(frame.AppendNativeGrant(nil, grant))
	case frame.NativeMore:
		n, _ := frame.ParseNativeNumber(body)
		if o := s.opens[n]; o != nil && len(o.rest) > 0 {
			s.part(o, 0)
		}
	case frame.NativeDrop:
		n, _ := frame.ParseNativeNumber(body)
		delete(s.opens, n)
	case frame.NativePing:
		token, _ := frame.ParseNativeToken(body)
		s.send(frame.AppendNativePong(nil, token))
	}
}

// answerGet answers a request in JSON.
func (s *fakeSession) answerGet(body []byte) {
	cast, _ := frame.ParseNativeMulticast(body)
	r, err := datajson.ParseRequest(cast.Data)
	if err != nil || r.Do != datajson.DoGet {
		s.d.c.t.Errorf("the request %s: %v", cast.Data, err)
		return
	}
	a := r.Read(s.d.state, 4<<20)
	a.ID = r.ID
	if s.d.c.ids[0] == 0 {
		a.Keep, a.Owned = nil, false
	}
	me := [][]byte{[]byte("#x#" + s.d.name)}
	s.send(frame.AppendNativeMessage(nil, 1, cast.Type, cast.Hint, "#!data#"+s.d.name, me, a.Encode(4<<20)))
}

// refuse answers a request for which the program lacks the right.
func (s *fakeSession) refuse(t frame.NativeType, request uint32) {
	s.d.c.refused++
	r := frame.NativeRejectInfo{Request: request, Code: frame.ErrRejectAuth, Type: t, Sentence: "no right"}
	s.send(frame.AppendNativeReject(nil, &r))
}

// handleShared handles the operations of a shared update one by one.
func (s *fakeSession) handleShared(encoded []byte) {
	if _, err := update.Inspect(encoded); err != nil {
		s.d.c.t.Errorf("SHARED: a malformed shared update: %v", err)
		return
	}
	for operation := range update.Split(nil, encoded) {
		s.d.c.shared++
		s.handle(frame.NativeUpdate, operation)
	}
}

// mark calls f when the daemon has applied all updates until now.
func (d *fakeDaemon) mark(f func(at uint64)) {
	id := rand.Uint64()
	d.marks[update.Registration(id)] = f
	d.c.commit(update.AppendLeave(nil, update.Registration(id)))
}

// sessionTime is how long a session holds.
const sessionTime = 3 * time.Second

// keep keeps the session of a client, and ends it some time after the last promise.
func (s *fakeSession) keep(request uint32, client update.Registration) {
	d := s.d
	if owner, _, _, _ := d.state.Session(client); owner != d.owner {
		d.c.commit(update.AppendAttach(nil, client, d.owner))
	}
	d.c.commit(update.AppendKeepalive(nil, d.owner, 0))
	d.c.keeps[client]++
	kept := d.c.keeps[client]
	d.mark(func(at uint64) {
		i := frame.NativeKeptInfo{Request: request, Time: uint32(sessionTime.Milliseconds()), Position: at}
		if _, _, _, ok := d.state.Session(client); !ok { // no such registration
			i.Time = 0
		}
		s.send(frame.AppendNativeKept(nil, i))
		time.AfterFunc(sessionTime*11/10, func() {
			d.c.mu.Lock()
			defer d.c.mu.Unlock()
			if _, since, _, _ := d.state.Session(client); d.c.keeps[client] == kept {
				d.c.commit(update.AppendPart(nil, client, since))
			}
		})
	})
}

// clientOf reads the client of an operation; for a registration, the id. See package data for the layout.
func clientOf(encoded []byte) (update.Registration, bool) {
	if len(encoded) < 9 {
		return 0, false
	}
	n := uint64(0)
	for _, b := range encoded[1:9] {
		n = n<<8 | uint64(b)
	}
	return update.Registration(n), true
}

// commit appends an update, and lets the daemons apply what their lag allows.
func (c *cluster) commit(update []byte) {
	c.log = append(c.log, append([]byte(nil), update...))
	for _, d := range c.daemons {
		d.apply(len(c.log) - d.lag)
	}
}

func (d *fakeDaemon) apply(to int) {
	for int(d.state.At()) < to {
		a := d.state.Apply(d.c.log[d.state.At()])
		at := d.state.At()
		for s := range d.sessions {
			s.sendChanges(a.Changes)
		}
		who := a.Client
		if a.Number == 0 {
			who = update.Registration(a.Answer.Version)
		}
		if s := d.last[who]; s != nil && d.sessions[s] && a.Answer.Outcome != 0 {
			s.send(frame.AppendNativeAnswer(nil, 1, &frame.NativeAnswerInfo{Client: uint64(a.Client), Number: a.Number, Position: at, Version: a.Answer.Version, Outcome: uint8(a.Answer.Outcome), Value: a.Answer.Value}))
		}
		if f := d.marks[a.Client]; f != nil {
			f(at)
		}
		d.answerOpens()
	}
}

// sendChanges sends the changes of an update to the copies of a session.
func (s *fakeSession) sendChanges(changes []data.Change) {
	var out [][]byte
	for i := len(changes) - 1; i >= 0; i-- { // the last one has the flag for the end
		ch := &changes[i]
		for _, o := range s.opens {
			if o.following && string(o.Space) == ch.Space && string(o.Object) == ch.Object && o.has(ch.Key) {
				c := frame.NativeChanged{Deleted: ch.Value == nil, Position: ch.Version, Key: ch.Key, Value: ch.Value}
				c.Ephemeral = ch.Ephemeral && o.Marks
				out = append(out, frame.AppendNativeChange(nil, 1, o.Copy, len(out) > 0, &c))
			}
		}
	}
	for _, b := range slices.Backward(out) {
		s.send(b)
	}
}

// answerOpens begins the copies that this daemon is new enough for.
func (d *fakeDaemon) answerOpens() {
	for s := range d.sessions {
		for _, o := range s.opens {
			if d.noCopies || o.following || o.Epoch == uint64(d.c.epoch) && o.Position > d.state.At() {
				continue
			}
			if k := d.state.Kind(string(o.Space), string(o.Object)); k != 0 && k != update.Kind(o.Kind) {
				s.send(frame.AppendNativeReject(nil, &frame.NativeRejectInfo{Request: o.Copy, Code: frame.ErrIllegalMessage, Type: frame.NativeOpen, Sentence: "this is a " + k.String()}))
				delete(s.opens, o.Copy)
				continue
			}
			o.following = true
			o.rest = d.parts(o)
			if string(o.Object) == update.CapacityName {
				o.rest = make([]frame.NativeEntries, 1)
				d.state.ScanCapacity(string(o.Space), func(key string, value []byte) {
					o.rest[0] = o.rest[0].Append(d.state.At(), key, value)
				})
			}
			s.part(o, frame.NativeCopyFirst)
		}
	}
}

// part sends the next part of a copy.
func (s *fakeSession) part(o *fakeCopy, flags frame.NativeCopyFlags) {
	if len(o.rest) <= 1 {
		flags |= frame.NativeCopyLast
	}
	p := frame.NativeCopyPart{Copy: o.Copy, Flags: flags, Kind: o.Kind, Epoch: uint64(s.d.c.epoch), Position: s.d.state.At()}
	if len(o.rest) > 0 {
		p.Entries, o.rest = o.rest[0], o.rest[1:]
	}
	s.send(frame.AppendNativeCopy(nil, 1, &p))
}

// keys are some that tests use.
var keys = func() (k []string) {
	for i := range 100 {
		k = append(k, fmt.Sprintf("k%02d", i))
	}
	return k
}()

// parts are the entries of an object, at most ten in a part.
func (d *fakeDaemon) parts(o *fakeCopy) (parts []frame.NativeEntries) {
	var part frame.NativeEntries
	n := 0
	d.state.Scan(string(o.Space), string(o.Object), string(o.From), func(key, value []byte, version uint64) bool {
		if !o.has(key) {
			return false
		}
		part = part.Append(version, string(key), value)
		if n++; n%10 == 0 {
			parts, part = append(parts, part), nil
		}
		return true
	})
	return append(parts, part)
}

// change changes the cluster, and tells all sessions.
func (c *cluster) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
	for _, d := range c.daemons {
		for s := range d.sessions {
			s.tell()
		}
	}
}

// cut ends all open sessions of a daemon.
func (c *cluster) cut(i int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.daemons[i]
	for s := range d.sessions {
		if s.open {
			delete(d.sessions, s)
			s.nc.Close()
		}
	}
}
