// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net/netip"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/path"
	"evensong/internal/proto/seq"
	"evensong/internal/sim/virtual"
	"evensong/internal/testing/testseed"
)

// script is a Source whose packets have one piece each: the number of the member and a counter.
type script struct {
	me      int
	waiting int
	next    uint32
	bulk    bool // packets are as long as they may be
	mean    int  // what Mean says
	safe    bool // its messages are Safe, else Agreed
	isOne   bool // the waiting packets are one message
}

func (s *script) Pending() int {
	if s.isOne {
		return min(s.waiting, 1)
	}
	return s.waiting
}

func (s *script) Mean() int { return s.mean }

func (s *script) Fill(_ seq.Num, dst []byte, _ bool) int {
	if s.waiting == 0 {
		return 0
	}
	s.waiting--
	s.next++
	n := 8
	if s.bulk {
		n = len(dst) - packet.PieceHeaderSize
	}
	service := evs.Agreed
	if s.safe {
		service = evs.Safe
	}
	b := packet.AppendPieceHeader(dst[:0], packet.Piece{Service: service, First: true, Last: true}, n)
	b = binary.LittleEndian.AppendUint32(b, uint32(s.me))
	binary.LittleEndian.AppendUint32(b, s.next)
	return packet.PieceHeaderSize + n
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli) // the fastest

// member is one daemon of a test ring, with the packets that it has delivered.
type member struct {
	parts  packet.Parts
	w      *net
	i      int
	m      *Machine
	pool   *Pool
	src    script
	fx     Effects
	got    []uint32     // checksums of the packets up to the aru, in order
	gone   seq.Num      // packets up to here are discarded
	mute   map[int]bool // members that do not hear this one
	short  map[int]bool // members that what is longer than usual and must not be cut does not reach from this one
	deaf   map[int]bool // members that the group address does not bring what this one sends
	said   []path.Reach
	probes int                    // of the path
	long   int                    // packets of data that were longer than usual
	calm   [2]int                 // new packets that a member waits for, and calm ones
	sent   map[packet.Kind][2]int // datagrams by kind: to one each, to the group address
}

// net is a ring in virtual time.
type net struct {
	virtual.Network
	t            *testing.T
	cluster      string
	members      []*member
	deafToProbes bool
	lost         []string
	tokens       []uint8 // by how many members each was accepted

	hostTime time.Duration // the part of Delay that a token waits in the next host
}

func newNet(t *testing.T, seed uint64, n int, cfg Config, accelerated bool) *net {
	w := &net{Network: virtual.NewNetwork(seed, n), t: t, cluster: "test"}
	w.Drop = w.drops
	if cfg.WholeVisit == 0 {
		cfg.WholeVisit = 1 // visits here are short, and shall have packets after the token
	}
	cfg = cfg.WithDefaults()
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	id := evs.RingID{Seq: 5, Rep: 100}
	var procs []evs.ProcID
	var addrs []netip.AddrPort
	for i := range n {
		procs = append(procs, evs.ProcID{Name: fmt.Sprintf("d%02d", i), Inc: evs.Incarnation(100 + i)})
		addrs = append(addrs, virtual.Address(i))
	}
	for i := range n {
		pool := NewPool(nil)
		m := &member{w: w, i: i, pool: pool, src: script{me: i}, mute: map[int]bool{}, short: map[int]bool{}, deaf: map[int]bool{}, sent: map[packet.Kind][2]int{}}
		m.m = New(cfg, id, procs, addrs, i, accelerated, packet.NewSealer(w.cluster, procs[i]), pool, 0)
		w.members, w.Hosts[i] = append(w.members, m), m
	}
	return w
}

// idleNet returns a ring that has been in operation for a moment.
func idleNet(t *testing.T, seed uint64, n int, cfg Config, accelerated bool) *net {
	w := newNet(t, seed, n, cfg, accelerated)
	w.start()
	w.Pass(100 * time.Millisecond)
	return w
}

// representative returns member 0 of an operational ring of two, without a network.
func representative(cfg Config) *Machine {
	procs := []evs.ProcID{{Name: "a", Inc: 1}, {Name: "b", Inc: 2}}
	id, sealer := evs.RingID{Seq: 1, Rep: 1}, packet.NewSealer("t", procs[0])
	m := New(cfg.WithDefaults(), id, procs, make([]netip.AddrPort, 2), 0, true, sealer, NewPool(nil), 0)
	m.Operational()
	return m
}

// start begins recovery with nothing to recover, as order does.
func (w *net) start() {
	m := w.members[0]
	m.m.Start(w.Now)
	w.visit(0)
}

func (w *net) visit(i int) {
	m := w.members[i]
	for {
		m.m.Visit(w.Now, &m.src, &m.fx)
		w.after(i)
		switch m.m.Pass(w.Now) {
		case AcceptedInstall:
			m.m.Operational()
		case Dropped, Held:
			return
		}
	}
}

// isProbe reports whether s is a probe of the path's MTU, or the acknowledgment of one.
func isProbe(s *packet.Send) bool {
	if s.Kind != packet.KindSize {
		return false
	}
	q, err := packet.ParseQuestion(s.Kind, s.Bytes[packet.HeaderSize:])
	return err == nil && q.Number>>31 != 0
}

// pathKnown tells m that packets of the full length reach every member. With enough load, larger ones do, too.
func pathKnown(m *Machine, load int) {
	for range 2 {
		var fx Effects
		m.path.Visit(0, true, load, &fx.Effects)
		answerAll(m, &fx)
	}
}

// answerAll answers all questions of m for the other members.
func answerAll(m *Machine, fx *Effects) {
	for _, s := range fx.Sends {
		if s.Kind != packet.KindReach && s.Kind != packet.KindSize {
			continue
		}
		if q, err := packet.ParseQuestion(s.Kind, s.Bytes[packet.HeaderSize:]); err == nil && q.Sender == q.Asker {
			for i := range m.n {
				q.Sender = uint16(i)
				m.HandleQuestion(s.Kind, q, fx)
			}
		}
	}
}

// after performs effects, checks invariants and delivers packets in order.
func (w *net) after(i int) {
	m := w.members[i]
	if m.fx.Reach != 0 {
		m.said = append(m.said, m.fx.Reach)
	}
	for _, s := range m.fx.Sends {
		if s.Kind == packet.KindData && len(s.Bytes) > m.m.cfg.PacketBytes {
			m.long++
		}
		switch {
		case s.Kind == packet.KindData && s.Calm:
			m.calm[1]++
		case s.Kind == packet.KindData:
			m.calm[0]++
		}
		if isProbe(&s) {
			m.probes++
			s.Kind = 0 // so that it does not count as a question about larger packets
		}
		c := m.sent[s.Kind]
		if s.Ring {
			c[1]++
		} else {
			c[0] += len(s.To)
		}
		m.sent[s.Kind] = c
	}
	w.Send(i, m.fx.Sends)
	if m.fx.Lost != 0 {
		w.lost = append(w.lost, fmt.Sprintf("%d: %v", i, m.fx.Lost))
	}
	m.fx.Reset()
	w.must(m.m.CheckInvariants())
	for n := seq.Num(len(m.got) + 1); n <= m.m.ARU(); n++ {
		m.got = append(m.got, crc32.Checksum(m.m.Packet(n).Pieces(), castagnoli))
	}
	if s := m.m.Stable(); m.m.Phase() == Operational && s > m.gone {
		m.m.Discard(s)
		m.gone = s
	}
	// A member that keeps the token delays only its own Safe messages.
	for k, o := range w.members {
		if m.m.rest.held && o != m && o.m.Stable() < m.m.newest.foreign {
			w.t.Fatalf("member %d keeps the token while member %d does not know %d to be stable", i, k, m.m.newest.foreign)
		}
	}
	// Every member has all packets up to the stable line of any member.
	for _, o := range w.members {
		if o.m.ARU() < m.m.Stable() {
			w.t.Fatalf("member %d holds %d to be stable, but a member has only %d (EVS-15)", i, m.m.Stable(), o.m.ARU())
		}
	}
}

// drops reports whether the network loses a datagram that member from sends.
func (w *net) drops(from, to int, s *packet.Send) bool {
	m := w.members[from]
	return m.mute[to] || s.Ring && m.deaf[to] || s.Whole && m.short[to] || w.deafToProbes && isProbe(s)
}

func (m *member) Deadline() time.Duration { return m.m.Deadline() }

func (m *member) Advance() {
	m.pool.Settle()
	if m.m.Advance(m.w.Now, &m.fx) {
		m.w.visit(m.i)
	}
	m.w.after(m.i)
}

func (w *net) must(err error) {
	if err != nil {
		w.t.Helper()
		w.t.Fatal(err)
	}
}

func (m *member) Receive(from int, b []byte) {
	w, i := m.w, m.i
	m.pool.Settle()
	h, body, err := packet.Open(packet.ClusterID(w.cluster), b)
	w.must(err)
	switch h.Kind {
	case packet.KindData:
		var d packet.Data
		w.must(packet.ParseData(body, &d))
		if m.m.HandleData(w.Now, &d, b, nil) && m.m.Owes() {
			m.m.Acknowledge(&m.fx)
		}
	case packet.KindToken:
		var t packet.Token
		w.must(packet.ParseToken(body, &t))
		m.m.AddHostTime(&t, w.hostTime)
		verdict := m.m.Accept(w.Now, &t)
		if verdict != Dropped {
			w.tokens = append(w.tokens, make([]uint8, max(0, int(t.TokenSeq)+1-len(w.tokens)))...)
			w.tokens[t.TokenSeq]++
		}
		switch verdict {
		case AcceptedInstall:
			m.m.Operational()
			w.visit(i)
		case Accepted:
			w.visit(i)
		case Held:
			if m.src.waiting > 0 && m.m.Wake(w.Now, &m.fx) {
				w.visit(i)
			}
		}
	case packet.KindHurry:
		h, err := packet.ParseHurry(body)
		w.must(err)
		if m.m.HandleHurry(w.Now, int(h.Sender)) {
			w.visit(i)
		}
	case packet.KindPart:
		whole, err := m.parts.Take(h.Sender, body)
		w.must(err)
		if whole != nil {
			m.Receive(from, whole)
		}
	case packet.KindAck:
		a, err := packet.ParseAck(body)
		w.must(err)
		m.m.HandleAck(a, &m.fx)
	case packet.KindReach, packet.KindSize:
		p, err := packet.ParseQuestion(h.Kind, body)
		w.must(err)
		m.m.HandleQuestion(h.Kind, p, &m.fx)
	}
	w.after(i)
}

func (w *net) submit(i, n int) {
	m := w.members[i]
	m.src.waiting += n
	if m.m.Wake(w.Now, &m.fx) {
		w.visit(i)
	}
	w.after(i)
}

// submitAll gives each member n messages.
func (w *net) submitAll(n int) {
	for i := range w.members {
		w.submit(i, n)
	}
}

func (w *net) wantAll(total int) {
	w.t.Helper()
	for i, m := range w.members {
		if len(m.got) != total {
			w.t.Errorf("member %d has %d packets, want %d", i, len(m.got), total)
		}
		for k := range min(len(m.got), len(w.members[0].got)) {
			if m.got[k] != w.members[0].got[k] {
				w.t.Fatalf("members 0 and %d differ at position %d", i, k+1)
			}
		}
		if m.m.Stable() != seq.Num(total) {
			w.t.Errorf("member %d: stable line %d, want %d", i, m.m.Stable(), total)
		}
	}
	if len(w.lost) > 0 {
		w.t.Errorf("rings given up: %v", w.lost)
	}
}

// wantOneToken requires that no two members have accepted the same token.
func (w *net) wantOneToken(seed uint64) {
	w.t.Helper()
	for s, k := range w.tokens {
		if k > 1 {
			w.t.Errorf("seed %d: token %d was accepted by %d members (EVS-20)", seed, s, k)
		}
	}
}

func TestOneOrder(t *testing.T) {
	for _, accelerated := range []bool{false, true} {
		for n := 1; n <= 7; n++ {
			for seed := range testseed.Of(t, 1, 4) {
				t.Run(fmt.Sprintf("members=%d accelerated=%v seed=%d", n, accelerated, seed), func(t *testing.T) {
					w := newNet(t, seed, n, Config{}, accelerated)
					bad := (seed + 2) % 4 // first the worst network, then a perfect one
					w.Loss, w.Dup, w.Jitter = 0.05*float64(bad), 0.02*float64(bad), time.Duration(bad)*100*time.Microsecond
					w.start()
					total := 0
					for range 60 {
						k := w.Rand.IntN(80)
						w.submit(w.Rand.IntN(n), k)
						total += k
						w.Pass(time.Duration(w.Rand.Int64N(int64(8 * time.Millisecond))))
					}
					w.Pass(2 * time.Second)
					w.wantAll(total)
					w.wantOneToken(seed)
				})
			}
		}
	}
}

// ring.md, idle ring: a member holds the token, and one that wants to send gets it at once (P-34).
func TestIdleRingWakesAtOnce(t *testing.T) {
	w := newNet(t, 1, 3, Config{}, true)
	w.start()
	w.Run(time.Second)
	before := w.members[0].m.accepted
	w.Run(2 * time.Second)
	rounds := (w.members[0].m.accepted - before) / 3
	if rounds > 13 || rounds < 12 {
		t.Errorf("an idle ring made %d rounds in a second, want about 13: one per hold time of 75 ms", rounds)
	}
	for i := range 3 {
		start := w.Now
		w.submit(i, 1)
		for len(w.members[2].got) <= i && w.Now < start+time.Second {
			w.Pass(50 * time.Microsecond)
		}
		if took := w.Now - start; took > 2*time.Millisecond {
			t.Errorf("member %d: a message on an idle ring took %v", i, took)
		}
		w.Pass(time.Second)
	}
	w.wantAll(3)
}

// A lone sender keeps the token for a moment after each message, so the next one need not wait. Then the token goes
// round once, and rests with that member. Other members get it at once.
func TestLoneSenderKeepsTheToken(t *testing.T) {
	for _, accelerated := range []bool{false, true} {
		w := idleNet(t, 1, 4, Config{}, accelerated)
		sender := w.members[2]
		w.submit(2, 1)
		w.Pass(10 * time.Millisecond)
		first := sender.m.accepted
		atOnce := 0
		const messages = 1000
		for range messages {
			w.submit(2, 1)
			if sender.src.waiting == 0 {
				atOnce++
			}
			w.Pass(100 * time.Microsecond)
		}
		// A rotation takes 200 µs, two intervals, after a linger of 1041 µs.
		if rounds := (sender.m.accepted - first) / 4; atOnce < messages*8/10 || rounds > messages/10 || rounds < messages/20 {
			t.Errorf("accelerated %v: %d of %d messages went out at once, and the token made %d rounds", accelerated, atOnce, messages, rounds)
		}
		w.Pass(10 * time.Millisecond)
		if !sender.m.rest.held {
			t.Errorf("accelerated %v: the token does not rest with the last sender", accelerated)
		}
		// Another member asks for the token while it rests, and while it lingers.
		total := messages + 1
		for _, lingers := range []bool{false, true} {
			if lingers {
				w.submit(2, 1)
				total++
			}
			asked := w.Now
			w.submit(1, 1)
			total++
			for w.members[1].src.waiting > 0 && w.Now < asked+time.Second {
				w.Pass(50 * time.Microsecond)
			}
			if took := w.Now - asked; took > 150*time.Microsecond {
				t.Errorf("accelerated %v, lingers %v: member 1 waited %v for the token, want a hurry and a hop", accelerated, lingers, took)
			}
			w.Pass(20 * time.Millisecond)
			w.submit(2, 1)
			total++
			w.Pass(20 * time.Millisecond)
		}
		w.Pass(time.Second)
		w.wantAll(total)
	}
}

// Members with few messages get the token at once. No member holds it while another one wants it.
func TestFewMessagesWaitForNoTimer(t *testing.T) {
	for n := 2; n <= 5; n++ {
		for seed := range testseed.Of(t, 2, 20) {
			w := idleNet(t, seed, n, Config{}, seed%4 < 2)
			next := make([]time.Duration, n)  // when a member says something
			since := make([]time.Duration, n) // it wants the token
			longest, at := time.Duration(0), w.Now
			for end := w.Now + time.Second; w.Now < end; {
				// Until a message may have left, or a member submits one.
				soon, _ := w.Next(end)
				for i, m := range w.members {
					if m.src.waiting == 0 {
						soon = min(soon, next[i])
					}
				}
				w.Run(max(soon, w.Now) + 1)
				for i, m := range w.members {
					if m.src.waiting > 0 {
						if took := w.Now - since[i]; took > longest {
							longest, at = took, since[i]
						}
					} else if w.Now >= next[i] {
						m.src.safe = w.Rand.IntN(2) == 0
						w.submit(i, 1)
						since[i], next[i] = w.Now, w.Now+time.Duration(w.Rand.Int64N(int64(2*time.Millisecond)))
					}
				}
			}
			// A rotation takes 50 µs for each member.
			if most := time.Duration(2*n+1) * 50 * time.Microsecond; longest > most {
				t.Errorf("%d members, seed %d: at %v, one began to wait %v for the token, want at most %v", n, seed, at, longest, most)
			}
		}
	}
}

// The token is near while a ring with a little to do turns. It is not near while it rests, under load, when it is late,
// or when a rotation takes long.
func TestTokenNear(t *testing.T) {
	for _, r := range []struct {
		what     string
		each     int           // messages that each member submits every 100 µs
		silence  time.Duration // nothing is submitted for so long before the look
		lossTime time.Duration // everything is lost for so long before the look
		slow     bool          // network
		want     bool
	}{
		{what: "a little", each: 1, want: true},
		{what: "nothing", silence: 20 * time.Millisecond},
		{what: "load", each: 40},
		{what: "a lost token", each: 1, lossTime: nearTime + 300*time.Microsecond},
		{what: "long rotations", each: 1, slow: true},
	} {
		w := newNet(t, 1, 4, Config{}, true)
		if r.slow {
			w.Jitter = 4 * time.Millisecond
		}
		w.start()
		w.Run(100 * time.Millisecond)
		near, looks := 0, 0
		for range 300 {
			w.submitAll(r.each)
			w.Pass(100 * time.Microsecond)
			if r.silence > 0 {
				w.Pass(r.silence)
			}
			if r.lossTime > 0 {
				w.Loss = 1
				w.Pass(r.lossTime)
			}
			for _, m := range w.members {
				looks++
				if m.m.TokenNear(w.Now) {
					near++
				}
			}
			if r.lossTime > 0 {
				w.Loss = 0
				w.Pass(100 * time.Millisecond)
			}
		}
		if share := float64(near) / float64(looks); r.want && share < 0.7 || !r.want && share > 0.05 {
			t.Errorf("%s: the token is near at %.0f %% of the looks, want that: %v", r.what, 100*share, r.want)
		}
	}
}

// The sender of a single message on an idle ring asks for the token, and marks its packets as calm. Under load, packets
// are not calm.
func TestCalm(t *testing.T) {
	w := idleNet(t, 1, 4, Config{}, true)
	asked := 0
	for i := range 100 {
		m := w.members[i*3%4]
		w.submit(i*3%4, 1)
		if m.m.Asked() {
			asked++
		}
		w.Pass(20 * time.Millisecond)
		if m.m.Asked() {
			t.Fatalf("message %d: the token came, and is still asked for", i)
		}
	}
	if asked < 90 {
		t.Errorf("the token was asked for for %d of 100 messages", asked)
	}
	for i, m := range w.members {
		if m.calm[0] > 0 || m.calm[1] < 20 {
			t.Errorf("member %d: somebody waits for %d packets, and nobody for %d", i, m.calm[0], m.calm[1])
		}
		m.calm = [2]int{}
	}
	asked = 0
	for range 300 {
		w.submitAll(40)
		w.Pass(100 * time.Microsecond)
		for _, m := range w.members {
			if m.m.Asked() {
				asked++
			}
		}
	}
	for i, m := range w.members {
		if m.calm[1] > 20 || m.calm[0] < 1000 { // the first few find a ring at rest
			t.Errorf("load, member %d: somebody waits for %d packets, and nobody for %d", i, m.calm[0], m.calm[1])
		}
	}
	if asked > 4 {
		t.Errorf("load: the token is asked for at %d of 1200 looks", asked)
	}
	w.Pass(time.Second)
	w.wantAll(100 + 300*4*40)
}

// A daemon alone pauses its ring, which rests and is woken meanwhile. After the pause, it sends again.
func TestThrottledAlone(t *testing.T) {
	w := idleNet(t, 1, 1, Config{}, true)
	w.members[0].m.Throttle(true)
	w.submit(0, 1)
	w.submit(0, 1)
	w.members[0].m.Throttle(false)
	w.submit(0, 1)
	w.Pass(time.Second)
	w.wantAll(3)
}

// A held token goes straight to the member that asks for it. Despite loss and duplicates, there is one order and one
// token, and no member lacks a stable packet (see after).
func TestHandOver(t *testing.T) {
	for seed := range testseed.Of(t, 8, 40) {
		n := 3 + int(seed%6)
		w := newNet(t, seed, n, Config{}, seed%2 == 0)
		w.Jitter = time.Duration(seed%4) * 100 * time.Microsecond
		w.start()
		w.Run(100 * time.Millisecond)
		w.Loss, w.Dup = float64(seed%5)/50, float64(seed%3)/20
		over, total := 0, 0
		visits := make([]uint64, n) // the token that each has accepted last
		check := func() {
			for i, m := range w.members {
				if m.m.accepted-visits[i] > uint64(n) {
					over++
				}
				visits[i] = m.m.accepted
			}
		}
		check()
		over = 0
		for range 300 {
			w.submit(w.Rand.IntN(n), 1+w.Rand.IntN(3))
			for until := w.Now + time.Duration(w.Rand.Int64N(int64(4*time.Millisecond))); w.Now < until; {
				w.Run(min(until, w.Now+10*time.Microsecond))
				check()
			}
		}
		w.Loss = 0
		w.Pass(time.Second)
		for _, m := range w.members {
			total += int(m.src.next)
		}
		w.wantAll(total)
		w.wantOneToken(seed)
		if over == 0 {
			t.Errorf("seed %d: nobody was passed over", seed)
		}
	}
}

// P-6, EVS-20: members drop old tokens, tokens out of turn, and tokens of unknown members.
func TestTokenDiscipline(t *testing.T) {
	w := idleNet(t, 1, 3, Config{}, true)
	m := w.members[1]
	expect := m.m.expect
	for _, bad := range []packet.Token{
		{TokenSeq: expect - 3, Sender: 0}, {TokenSeq: expect - 3, Sender: 2}, {TokenSeq: expect + 1, Sender: 2}, {TokenSeq: expect + 5, Sender: 0},
		{TokenSeq: expect, Sender: 1}, {TokenSeq: expect, Sender: 3}, {TokenSeq: 0, Sender: 0},
	} {
		bad.Ring, bad.ARUID = m.m.id, packet.NoMember
		if v := m.m.Accept(w.Now, &bad); v != Dropped {
			t.Errorf("token %d of member %d was accepted, want token %d or that of a later round, of another member", bad.TokenSeq, bad.Sender, expect)
		}
	}
	m.m.GiveUp()
	good := packet.Token{Ring: m.m.id, TokenSeq: expect, Sender: 0, ARUID: packet.NoMember}
	if v := m.m.Accept(w.Now, &good); v != Dropped {
		t.Error("a token was accepted after it had been declared lost")
	}
}

// A lost idle token is retransmitted late, since a member may hold it, but soon when a member wants it. A late token is
// not held again.
func TestLostIdleToken(t *testing.T) {
	for _, wanted := range []bool{false, true} {
		w := newNet(t, 3, 3, Config{}, true)
		w.start()
		w.Run(time.Second)
		w.sever(func(d virtual.Datagram) bool { return d.Kind() == packet.KindToken })
		lost, cfg := w.Now, w.members[0].m.cfg
		if wanted {
			w.submit(2, 1)
			w.Run(lost + cfg.HurryInterval + cfg.TokenRetransmit + 2*time.Millisecond)
			if len(w.members[0].got) != 1 {
				t.Error("a message waits for the lost token longer than a hurry interval and a retransmission time")
			}
			continue
		}
		before := w.members[1].m.accepted
		w.Run(lost + cfg.Hold)
		if w.members[1].m.accepted != before {
			t.Fatal("the token was not lost, or sent again while it might be held")
		}
		w.Run(lost + cfg.Hold*5/4 + 3*time.Millisecond)
		if rounds := (w.members[1].m.accepted - before) / 3; rounds < 2 || len(w.lost) > 0 {
			t.Errorf("%d rounds after the token was sent again, want 2: the first one late, the next one at once; rings given up: %v", rounds, w.lost)
		}
	}
}

// All other members notice a dead member within the token timeout.
func TestTokenLoss(t *testing.T) {
	w := idleNet(t, 3, 4, Config{}, true)
	w.Hosts[2] = nil
	died := w.Now
	w.Run(died + w.members[0].m.cfg.Hold + w.members[0].m.cfg.TokenTimeout + 5*time.Millisecond) // the token may have been held when it died, and passed the others after that
	if len(w.lost) != 3 {
		t.Errorf("after the death of a member: %v; want the three others to lose the token", w.lost)
	}
}

// LIVE-6: a member gets tokens but no data, and no member can help it. It leaves.
func TestCannotReceive(t *testing.T) {
	w := idleNet(t, 3, 3, Config{}, true)
	// The predecessor of member 2 is member 1. The network drops only data on the way to member 2.
	cut := w.members[2].m
	w.submit(0, 1)
	for w.Now < 2*time.Second && len(w.lost) == 0 {
		w.Lose(func(d virtual.Datagram) bool { return d.To == 2 && d.Kind() == packet.KindData })
		w.Pass(20 * time.Microsecond)
	}
	if cut.Phase() != Lost || len(w.lost) != 1 || w.lost[0] != "2: "+CannotReceive.String() {
		t.Errorf("lost: %v; want member 2 to leave because it cannot receive", w.lost)
	}
}

// P-11: a member that retransmits in vain lets others try.
func TestRetransmissionByOthers(t *testing.T) {
	w := idleNet(t, 4, 4, Config{}, true)
	w.members[0].mute[2] = true // 0 cannot reach 2, and neither can 3
	w.members[3].mute[2] = true
	w.submit(0, 50)
	w.Pass(time.Second)
	w.wantAll(50)
}

// ring.md, step 4: a lone sender with equal windows is not stalled by its own count of the round before.
func TestLoneSenderSendsEachRound(t *testing.T) {
	w := idleNet(t, 1, 3, Config{PersonalWindow: 10, GlobalWindow: 10, AcceleratedWindow: 0}, false)
	w.submit(1, 100)
	first := w.members[1].m.accepted
	for len(w.members[1].got) < 100 && w.Now < time.Second {
		w.Pass(10 * time.Microsecond)
	}
	if rounds := (w.members[1].m.accepted - first) / 3; rounds > 12 {
		t.Errorf("100 packets with a window of 10 took %d rounds", rounds)
	}
}

func TestMergeRanges(t *testing.T) {
	r := func(v ...uint64) (rs []packet.Range) {
		for i := 0; i < len(v); i += 2 {
			rs = append(rs, packet.Range{First: seq.Num(v[i]), Count: uint32(v[i+1])})
		}
		return rs
	}
	for _, c := range []struct{ a, b, want []packet.Range }{
		{nil, nil, r()},
		{r(1, 3), nil, r(1, 3)},
		{r(1, 3), r(2, 1), r(1, 3)},
		{r(1, 3), r(4, 2), r(1, 5)},
		{r(1, 1, 5, 1), r(3, 1), r(1, 1, 3, 1, 5, 1)},
		{r(1, 10), r(5, 10, 20, 1), r(1, 14, 20, 1)},
	} {
		if got := mergeRanges(c.a, c.b); fmt.Sprint(got) != fmt.Sprint(c.want) {
			t.Errorf("mergeRanges(%v, %v) = %v, want %v", c.a, c.b, got, c.want)
		}
	}
}

func TestConfigValidate(t *testing.T) {
	if err := (Config{}).WithDefaults().Validate(); err != nil {
		t.Errorf("defaults: %v", err)
	}
	bad := Config{PersonalWindow: 200, GlobalWindow: 100, AcceleratedWindow: 300, MaxGap: 10, PacketBytes: 10, Hold: time.Second}.WithDefaults()
	err := bad.Validate()
	for _, want := range []string{"window 100: must be at least", "accelerated window 300", "maximum gap 10", "packet size 10", "hold time 1s"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Validate: %v; want it to mention %q", err, want)
		}
	}
}

// The delivery path of a ring allocates nothing for a packet after a warm-up.
func TestNoAllocationPerPacket(t *testing.T) {
	m := representative(Config{})
	m.Start(0)
	src := script{}
	fx := Effects{}
	src.waiting = 30
	m.Visit(1, &src, &fx)
	tok := packet.Token{Ring: m.id, TokenSeq: 2, Sender: 1, ARUID: packet.NoMember}
	round := func() {
		m.pool.Settle()
		fx.Sends = fx.Sends[:0]
		tok.Seq, tok.ARU = m.token.Seq, m.token.Seq
		src.waiting = 30
		if m.Accept(2, &tok) != Accepted {
			t.Fatal("token not accepted")
		}
		m.Visit(2, &src, &fx)
		m.Discard(m.Stable())
		tok.TokenSeq += 2
	}
	for range 100 {
		round()
	}
	if n := testing.AllocsPerRun(200, round); n > 0 {
		t.Errorf("%v allocations per visit of 30 packets, want none", n)
	}
}
