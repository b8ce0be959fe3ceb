// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/sim/virtual"
	"evensong/internal/testing/testseed"
)

// cluster runs machines in virtual time over an unreliable network. A stub replaces package order. It passes a token
// without messages, and installs a ring at a member's second visit, when all members have had their first.
type cluster struct {
	virtual.Network
	t       *testing.T
	nodes   []*daemon
	stored  map[string]uint64     // stable storage by name
	top     map[string]uint64     // highest ring installed by name (EVS-8)
	rings   map[evs.RingID]string // members of every ring installed (EVS-5)
	tweak   func(i int, c *Config)
	judge   func(d *daemon, conf *evs.Configuration) // stands in for the replicas after each install
	offered map[evs.ProcID]uint8
	twinOf  map[int]int            // daemons that use the name of another, by index
	outside map[netip.AddrPort]int // bytes sent to addresses where no daemon is
	failing map[int]bool           // stores fail
	aliases map[int]int            // second addresses of daemons, from which they do not send
	writes  map[int]time.Duration  // how much longer stores take than usual
	digest  uint64                 // of all packets sent, in order
	sends   int
}

// daemon is one incarnation.
type daemon struct {
	parts    packet.Parts
	c        *cluster
	i        int
	id       evs.ProcID
	disk     string // identity of its stable storage: the name, except for a second daemon with this name
	m        *Machine
	dead     bool
	paused   []func() // inputs that wait; nil: running
	isPaused bool
	born     time.Duration
	ring     evs.RingID // installed
	members  []evs.ProcID
	primary  evs.Primary
	installs []install
	notes    []timed

	// The stub's ring: the present one, operational or in recovery.
	sealer   *packet.Sealer // of tokens
	on       bool
	cur      evs.RingID
	curConf  *evs.Configuration
	me       int
	addrs    []netip.AddrPort
	hop      uint64 // of the last token accepted
	visits   int
	lossAt   time.Duration
	epoch    int // stub timers of an earlier ring are void
	promised evs.RingID
}

type timed struct {
	at time.Duration
	Note
}

type install struct {
	at      time.Duration
	ring    evs.RingID
	members []evs.ProcID
}

func newCluster(t *testing.T, seed uint64, n int) *cluster {
	c := &cluster{Network: virtual.NewNetwork(seed, n), t: t, stored: map[string]uint64{}, top: map[string]uint64{}, rings: map[evs.RingID]string{},
		nodes: make([]*daemon, n), failing: map[int]bool{}, writes: map[int]time.Duration{}, offered: map[evs.ProcID]uint8{}, outside: map[netip.AddrPort]int{}}
	c.Jitter = time.Millisecond
	return c
}

func (c *cluster) start(i int) {
	id := evs.ProcID{Rank: uint16(i), Name: fmt.Sprintf("d%02d", i), Inc: evs.Incarnation(c.Rand.Uint64() | 1)}
	d := &daemon{c: c, i: i, disk: id.Name, born: c.Now}
	if k, ok := c.twinOf[i]; ok {
		id.Rank, id.Name = uint16(k), fmt.Sprintf("d%02d", k)
	}
	d.id = id
	cfg := Config{Me: id, StoredRingSeq: c.stored[d.disk], Stable: true}
	for j := range c.nodes {
		cfg.Peers = append(cfg.Peers, virtual.Address(j))
	}
	if c.tweak != nil {
		c.tweak(i, &cfg)
	}
	cfg.Level = evs.LowestLevel + uint8(id.Inc>>1%2) // as during an upgrade
	c.offered[id] = cfg.Level
	m, err := New(cfg, packet.NewSealer("test", id), rand.New(rand.NewPCG(c.Rand.Uint64(), 1)), 0)
	if err != nil {
		c.t.Fatal(err)
	}
	d.m, d.sealer = m, packet.NewSealer("test", id)
	c.nodes[i], c.Hosts[i] = d, d
	d.input(func(now time.Duration, fx *Effects) { m.Start(now, fx) })
}

func (c *cluster) startAll(spread time.Duration) {
	for i := range c.nodes {
		c.After(time.Duration(c.Rand.Int64N(int64(spread)+1)), func() { c.start(i) })
	}
	c.Pass(spread + 1)
}

// form starts all daemons within spread, and requires one ring within limit.
func (c *cluster) form(spread, limit time.Duration) {
	c.t.Helper()
	c.startAll(spread)
	c.within(limit, "start", func() bool { return c.together(c.all()...) })
}

func (c *cluster) kill(i int) { c.nodes[i].dead, c.Hosts[i] = true, nil }

func (d *daemon) local() time.Duration { return d.c.Now - d.born }

// input runs one input of the machine and carries out its effects.
func (d *daemon) input(f func(now time.Duration, fx *Effects)) {
	if d.dead {
		return
	}
	if d.isPaused {
		d.paused = append(d.paused, func() { d.input(f) })
		return
	}
	var fx Effects
	f(d.local(), &fx)
	for i := 0; i < len(fx.Steps); i++ { // StepCommit appends
		d.step(fx.Steps[i], &fx)
	}
	if err := d.m.CheckInvariants(); err != nil {
		d.c.t.Fatalf("%v %v: %v", d.c.Now, d.id, err)
	}
	for _, n := range fx.Notes {
		d.notes = append(d.notes, timed{d.c.Now, n})
	}
	if len(d.notes) > 4000 {
		d.notes = d.notes[2000:]
	}
	for _, s := range fx.Stores {
		d.c.After(d.c.writes[d.i]+time.Millisecond+time.Duration(d.c.Rand.Int64N(int64(4*time.Millisecond))), func() {
			if d.dead {
				return
			}
			var err error
			if d.c.failing[d.i] {
				err = errors.New("disk full")
			} else {
				d.c.stored[d.disk] = max(d.c.stored[d.disk], s.RingSeq)
			}
			d.input(func(now time.Duration, fx *Effects) { d.m.HandleStored(now, s.ID, err, fx) })
		})
	}
	for _, s := range fx.Sends {
		h := fnv.New64a()
		h.Write(s.Bytes)
		d.c.digest = d.c.digest*31 + h.Sum64()
		d.c.sends += len(s.To)
		for k, to := range s.To {
			for alias, i := range d.c.aliases {
				if to == virtual.Address(alias) {
					s.To[k] = virtual.Address(i)
				}
			}
			if virtual.Index(to, len(d.c.nodes)) < 0 {
				d.c.outside[to] += len(s.Bytes)
			}
		}
	}
	d.c.Send(d.i, fx.Sends)
}

func (d *daemon) Deadline() time.Duration {
	if at := d.m.Deadline(); at != 0 && !d.isPaused {
		return d.born + at
	}
	return 0
}

func (d *daemon) Advance() {
	d.input(func(now time.Duration, fx *Effects) { d.m.Advance(now, fx) })
}

func (d *daemon) Receive(host int, b []byte) {
	from := virtual.Address(host)
	h, body, err := packet.Open(packet.ClusterID("test"), slices.Clone(b))
	if err != nil {
		d.c.t.Fatal(err)
	}
	switch h.Kind {
	case packet.KindJoin, packet.KindProbe:
		j, err := packet.ParseJoin(body)
		if err != nil || j.Procs[0].ID.Inc != h.Sender {
			d.c.t.Fatal("bad join", err)
		}
		j.Level = h.Level
		j.Flags = h.Flags
		j.Length = len(b)
		j.Condition = h.Condition
		d.input(func(now time.Duration, fx *Effects) { d.m.HandleJoin(now, from, h.Kind == packet.KindProbe, j, fx) })
	case packet.KindClaim:
		p, err := packet.ParseClaim(body)
		if err != nil {
			d.c.t.Fatal("bad claim", err)
		}
		d.input(func(now time.Duration, fx *Effects) { d.m.HandleClaim(now, from, h.Sender, &p, fx) })
	case packet.KindRoster:
		p, err := packet.ParseRoster(body)
		if err != nil {
			d.c.t.Fatal("bad roster", err)
		}
		d.input(func(now time.Duration, fx *Effects) { d.m.HandleRoster(now, from, h.Sender, len(b), &p, fx) })
	case packet.KindPart:
		if whole, err := d.parts.Take(h.Sender, body); err != nil {
			d.c.t.Fatal("bad part", err)
		} else if whole != nil {
			d.Receive(host, whole)
		}
	case packet.KindToken:
		t := packet.Token{}
		if err := packet.ParseToken(body, &t); err != nil {
			d.c.t.Fatal("bad token", err)
		}
		d.token(t.Ring, t.TokenSeq)
	case packet.KindCommit:
		t, err := packet.ParseCommit(body)
		if err != nil {
			d.c.t.Fatal("bad commit", err)
		}
		t.Level = h.Level
		d.input(func(now time.Duration, fx *Effects) { d.m.HandleCommit(now, from, t, d.entry(), fx) })
	}
}

func (d *daemon) entry() packet.CommitEntry { return packet.CommitEntry{OldRing: d.ring} }

func (d *daemon) step(s Step, fx *Effects) {
	c := d.c
	switch s.Kind {
	case StepSingleton:
		if len(d.installs) > 0 {
			c.t.Fatalf("%v: singleton is not first", d.id)
		}
		d.install(&evs.Configuration{ID: evs.RegularID(s.Ring), Members: []evs.ProcID{d.id}, Primary: s.Primary, Level: c.offered[d.id]})
	case StepGather:
		d.on = false
		d.epoch++
	case StepCommit:
		d.m.HandleCommit(d.local(), netip.AddrPort{}, s.Commit, d.entry(), fx)
	case StepPromise:
		if d.on {
			c.t.Fatalf("%v promises while its ring turns", d.id)
		}
		d.promised = s.Ring
	case StepRecover:
		if d.promised != s.Ring || d.on {
			c.t.Fatalf("%v recovers unpromised %v", d.id, s.Ring)
		}
		conf := &evs.Configuration{ID: evs.RegularID(s.Ring), Primary: s.Primary, Level: s.Commit.Level}
		for i := range s.Commit.Entries {
			e := &s.Commit.Entries[i]
			if !e.Filled {
				c.t.Fatal("unfilled entry")
			}
			conf.Members, conf.Origins = append(conf.Members, e.ID), append(conf.Origins, e.OldRing)
		}
		if conf.Origins[s.Me] != d.ring || conf.Members[s.Me] != d.id {
			c.t.Fatalf("%v: origin %v, was in %v", d.id, conf.Origins[s.Me], d.ring)
		}
		d.epoch++
		d.on, d.cur, d.curConf, d.me, d.addrs, d.hop, d.visits = true, s.Ring, conf, s.Me, s.Addrs, 0, 0
		d.watch()
		if s.Me == 0 {
			epoch := d.epoch
			c.After(0, func() {
				if d.epoch == epoch {
					d.token(s.Ring, uint64(len(conf.Members)))
				}
			})
		}
	}
}

// token is the stub ring: hop counts up; member i accepts hops that are i modulo n.
func (d *daemon) token(ring evs.RingID, hop uint64) {
	if d.dead {
		return
	}
	if d.isPaused {
		d.paused = append(d.paused, func() { d.token(ring, hop) })
		return
	}
	n := uint64(len(d.addrs))
	if !d.on || ring != d.cur || hop <= d.hop || int(hop%n) != d.me {
		return
	}
	d.hop = hop
	d.visits++
	d.watch()
	d.input(func(now time.Duration, fx *Effects) { d.m.HandleToken(now, ring, fx) })
	if d.visits == 2 {
		d.install(d.curConf)
		d.input(func(now time.Duration, fx *Effects) { d.m.HandleInstalled(now, d.curConf, fx) })
	}
	wait := time.Duration(0)
	if d.me == 0 && d.visits > 2 {
		wait = 40 * time.Millisecond // hold
	}
	epoch := d.epoch
	d.c.After(wait, func() { d.forward(epoch, hop) })
}

func (d *daemon) forward(epoch int, hop uint64) {
	if d.dead || d.epoch != epoch || d.hop != hop {
		return
	}
	if len(d.addrs) == 1 {
		d.c.After(40*time.Millisecond, func() { d.token(d.cur, hop+1) })
		return
	}
	ring, to := d.cur, d.addrs[(d.me+1)%len(d.addrs)]
	b := packet.AppendToken(make([]byte, packet.HeaderSize, 128), &packet.Token{Ring: ring, TokenSeq: hop + 1})
	d.sealer.Seal(b, packet.KindToken)
	d.c.Send(d.i, []packet.Send{{To: []netip.AddrPort{to}, Kind: packet.KindToken, Bytes: b}})
	d.c.After(10*time.Millisecond, func() {
		if next := d.c.nodes[virtual.Index(to, len(d.c.nodes))]; next.cur != ring || next.hop <= hop { // it was lost
			d.forward(epoch, hop)
		}
	})
}

func (d *daemon) watch() {
	d.lossAt = d.c.Now + 250*time.Millisecond
	epoch, at := d.epoch, d.lossAt
	d.c.After(250*time.Millisecond, func() { d.maybeLose(epoch, at) })
}

func (d *daemon) maybeLose(epoch int, at time.Duration) {
	if d.isPaused {
		d.paused = append(d.paused, func() { d.maybeLose(epoch, at) })
		return
	}
	if !d.dead && d.on && d.epoch == epoch && d.lossAt == at {
		d.on = false
		d.input(func(now time.Duration, fx *Effects) { d.m.HandleTokenLost(now, ReasonTokenLost, fx) })
	}
}

func (d *daemon) install(conf *evs.Configuration) {
	c, ring, members := d.c, conf.ID.New, conf.Members
	if !slices.Contains(members, d.id) {
		c.t.Fatalf("EVS-4: %v not in %v", d.id, members)
	}
	text := fmt.Sprint(members, conf.Primary)
	if old, ok := c.rings[ring]; ok && old != text {
		c.t.Fatalf("EVS-5: %v is %v and %v", ring, old, text)
	}
	c.rings[ring] = text
	if ring.Seq <= c.top[d.disk] {
		c.t.Fatalf("EVS-8: %v installs %v after %d", d.id, ring, c.top[d.disk])
	}
	c.top[d.disk] = ring.Seq
	if c.stored[d.disk] < ring.Seq {
		c.t.Fatalf("EVS-8: %v installs %v, stored %d", d.id, ring, c.stored[d.disk])
	}
	names := map[string]bool{}
	for _, p := range members {
		if names[p.Name] {
			c.t.Fatalf("EVS-18: two of %s in %v", p.Name, members)
		}
		names[p.Name] = true
	}
	all := uint8(math.MaxUint8)
	for _, p := range members {
		all = min(all, c.offered[p])
		if got := d.m.LevelOf(p); got != c.offered[p] {
			c.t.Fatalf("%v installs %v and believes that %v offers %v, not %v", d.id, ring, p, got, c.offered[p])
		}
	}
	if conf.Level != all {
		c.t.Fatalf("%v installs %v with level %v, all offer %v", d.id, ring, conf.Level, all)
	}
	if len(d.installs) == 0 && len(members) != 1 {
		c.t.Fatalf("EVS-18: first configuration %v", members)
	}
	d.ring, d.members, d.primary = ring, members, conf.Primary
	d.installs = append(d.installs, install{c.Now, ring, members})
	if c.judge != nil {
		c.judge(d, conf)
	}
	if testing.Verbose() && !testseed.Several() { // a developer repeats one seed
		c.t.Logf("%v d%02d installs %v with %d: %v", c.Now, d.i, ring, len(members), members)
	}
}

// suspect tells d that a member cannot receive.
func (d *daemon) suspect(member *daemon) {
	d.input(func(now time.Duration, fx *Effects) { d.m.Suspect(now, member.id, ReasonFailedToReceive, fx) })
}

// leave shuts d down in order, and stops its ring.
func (d *daemon) leave() {
	d.input(d.m.Leave)
	d.on = false
	d.epoch++
}

func (d *daemon) pause() { d.isPaused = true }

// resume handles the backlog before any timer, as the shell does.
func (d *daemon) resume() {
	d.isPaused = false
	work := d.paused
	d.paused = nil
	for _, f := range work {
		f()
	}
}

// together reports whether exactly these daemons are operational in one configuration.
func (c *cluster) together(who ...int) bool {
	first := c.nodes[who[0]]
	if first == nil {
		return false
	}
	for _, i := range who {
		d := c.nodes[i]
		if d == nil || d.m.State() != StateOperational || d.ring != first.ring || len(d.members) != len(who) {
			return false
		}
	}
	return true
}

func (c *cluster) all() (out []int) {
	for i, d := range c.nodes {
		if d != nil && !d.dead {
			out = append(out, i)
		}
	}
	return out
}

// within runs until ok and returns how long it took; more than limit is a failure.
func (c *cluster) within(limit time.Duration, what string, ok func() bool) time.Duration {
	c.t.Helper()
	began := c.Now
	for c.Now-began <= limit {
		if ok() {
			return c.Now - began
		}
		c.Pass(time.Millisecond)
	}
	c.dump()
	c.t.Fatalf("%s: not within %v", what, limit)
	return 0
}

func (c *cluster) dump() {
	for _, d := range c.nodes {
		if d == nil {
			continue
		}
		c.t.Logf("%v dead=%v %v ring %v members %v proposal %v",
			d.id, d.dead, d.m.State(), d.ring, d.members, d.m.table.IDs(d.m.proposal))
		d.m.refreshSelf(d.local())
		for _, s := range d.m.table.Order {
			r := d.m.table.Rows[s]
			c.t.Logf("    row %v state %d ring %v seq %d heard %v dead=%v age %v proposed %v %v backoff %v",
				r.ID, r.State, r.Ring, r.RingSeq, len(d.m.table.IDs(r.Heard)), r.Dead, d.local()-r.RowAt,
				r.Proposed, len(d.m.table.IDs(r.Proposal)), d.m.backoffs.Of(r).backoffUntil-d.local())
		}
		for _, n := range d.notes[max(0, len(d.notes)-30):] {
			if n.Kind == NoteState || n.Kind == NoteSuspect {
				c.t.Logf("    %v %v -> %v: %v (%v) %v", n.at, n.From, n.To, n.Reason, n.Peer, n.Ring)
			}
		}
	}
}

func (c *cluster) installsSince(i int, at time.Duration) (n int) {
	for _, in := range c.nodes[i].installs {
		if in.at >= at {
			n++
		}
	}
	return n
}
