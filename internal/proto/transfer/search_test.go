// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"fmt"
	"maps"
	"math/bits"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// The search plays all short histories of three real machines. A history is a sequence of rings:
//
//   - Any set of members forms the next ring. A daemon without a program can give it the primary mark or deny that, so
//     each ring comes with and without the mark. If its members are those of their last view, they get no new view.
//   - One member may send an update, before or after any step that changes a machine.
//   - The exchange breaks after any step, at each member separately. So the update can be in flight.
//
// After each ring all members meet, and the search checks PRIMARY, TOLD and EQUAL. It continues only one of the
// histories whose members have the same descriptions, up to their names. A description omits the views without updates,
// which only break ties. No member leaves the group, or brings a History.

const searchMembers = "abc"

// A player is a machine with its program. It never changes once a history has it.
type player struct {
	m       *Machine
	view    uint32 // the ring in which its view began
	updates uint8  // that its state has, one bit for each
	marked  uint8  // those that it has applied under the mark in this view, and that do not count yet
	counted uint8  // by this member, ever
	isWhole bool   // its exchange has ended
	untold  bool   // a replacement has discarded an update without a warning
}

// A story is a history, with the states at its end.
type story struct {
	players [len(searchMembers)]*player
	rings   uint32
	dates   []uint32 // the ring of each update
	before  *story
	last    ring
}

// A ring is one step of a history.
type ring struct {
	members  uint8 // one bit for each
	isMarked bool
	sender   int // -1: there is no update
	after    int // so many messages precede the update
	steps    [len(searchMembers)]int
}

func (s *story) String() string {
	if s.before == nil {
		return ""
	}
	r := s.last
	text := fmt.Sprintf("%v\n\tring %d of %v", s.before, s.rings, namesIn(r.members))
	if r.sender >= 0 {
		text += fmt.Sprintf(", mark %t, an update of %c after %d messages", r.isMarked, searchMembers[r.sender], r.after)
	}
	return text + fmt.Sprintf("; the members receive %v messages", r.steps)
}

func namesIn(members uint8) (names []string) {
	for i := range len(searchMembers) {
		if members>>i&1 != 0 {
			names = append(names, searchMembers[i:i+1])
		}
	}
	return names
}

func (p *player) clone() *player {
	q, m := *p, *p.m
	q.m = &m
	m.state, m.tasks = m.state.clone(), queue{losses: m.tasks.losses, held: p.m.Held()}
	m.side, m.waiters = slices.Clone(m.side), slices.Clone(m.waiters)
	m.backlog, m.deferred = slices.Clone(m.backlog), slices.Clone(m.deferred)
	m.owed, m.candidates = maps.Clone(m.owed), slices.Clone(m.candidates)
	m.members, m.peers = slices.Clone(m.members), make(map[string]*peer, len(m.members))
	for i, old := range m.members {
		m.members[i] = new(*old)
		m.peers[old.name] = m.members[i]
	}
	if m.in != nil {
		m.in = new(*m.in)
		m.in.chunks = slices.Clone(m.in.chunks)
	}
	if m.out != nil {
		m.out = new(*m.out)
		m.out.acked, m.out.chunks, m.out.flight = maps.Clone(m.out.acked), slices.Clone(m.out.chunks), slices.Clone(m.out.flight)
	}
	return &q
}

// perform plays the program, whose snapshot is its set of updates.
func (p *player) perform(fx *Effects, hasMark bool, newest uint8) {
	var loss Loss
	for task := p.m.NextTask(1); task != nil; task = p.m.NextTask(1) {
		var result Result
		switch task.Action {
		case Apply:
			p.updates |= task.Ref.(uint8)
			if hasMark {
				p.marked |= task.Ref.(uint8) & newest
			}
		case Save:
			result.Chunks = [][]byte{{p.updates}}
		case Replace:
			loss = task.Loss
		case Load:
			p.untold = p.untold || (p.updates&^task.Chunks[0][0] != 0 && loss == Loss{} && p.discards(task.Chunks[0][0]))
			p.updates, p.marked = task.Chunks[0][0], 0
		case Fail:
			panic(task.Err)
		}
		p.m.HandleDone(1, result, fx)
	}
	if p.m.phase == current {
		p.counted, p.marked = p.counted|p.marked, 0
	}
}

// discards reports whether the state has an update that neither a snapshot nor the queued tasks have.
func (p *player) discards(snapshot uint8) bool {
	for _, e := range p.m.tasks.entries[p.m.tasks.head:] {
		if e.action == Apply {
			snapshot |= e.ref.(uint8)
		}
	}
	return p.updates&^snapshot != 0
}

// A description has all of a player that later choices depend on. Its dates are the numbers of their updates.
type description struct {
	updates, counted, side, buffered     uint8
	date, pendingDate, unearned, pending uint8
	flags                                uint8
	sends, receives                      digest // the trails of its transfers
}

// describe describes the player as it would begin the next view.
func (p *player) describe(dates []uint32) description {
	if len(p.m.deferred) > 0 || len(p.m.backlog) > 0 {
		p = p.clone()
	} else { // the end of the view then changes no memory that the copies share
		p = new(*p)
		p.m = new(*p.m)
	}
	m := p.m
	m.endView(1)
	p.perform(new(Effects), false, 0)
	date := func(number uint64) uint8 {
		return uint8(slices.IndexFunc(dates, func(ring uint32) bool { return ring >= uint32(number>>32) })+1) *
			packBits(number != 0)
	}
	d := description{updates: p.updates, counted: uint8(bits.Len8(p.counted)), date: date(m.state.marked.number)}
	d.unearned, d.pending = uint8(m.state.unearned), uint8(m.pending.updates)
	d.pendingDate = date(m.pending.marked)
	for _, name := range m.side {
		d.side |= 1 << strings.Index(searchMembers, name)
	}
	for _, c := range m.backlog {
		d.buffered |= c.ref.(uint8)
	}
	d.flags = packBits(m.state.primary, m.pending.primary, m.obsolete, p.untold, m.state.marked.era > 0, m.state.touched)
	if m.out != nil {
		d.sends = m.out.trail
	}
	if m.in != nil {
		d.receives = m.in.trail
	}
	return d
}

var renamings = [][len(searchMembers)]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}

// A key identifies the histories with equal descriptions, apart from the names of the members.
type key [len(searchMembers)]uint64

func (s *story) key(all *[len(searchMembers)]stage) (least key) {
	var keeps [len(searchMembers)]uint8
	var ends [len(searchMembers)]description
	for i := range ends {
		d := all[i].description // a transfer matters only if it can resume
		receives := d.receives != 0 && slices.ContainsFunc(all[:], func(o stage) bool { return o.sends == d.receives })
		sends := d.sends != 0 && slices.ContainsFunc(all[:], func(o stage) bool { return o.receives == d.sends })
		d.flags, d.buffered = d.flags<<2|packBits(sends, receives), d.buffered*packBits(receives)
		ends[i], keeps[i] = d, s.viewOf(i)
	}
	for n, to := range renamings {
		var k key
		for i, d := range ends {
			var side, view uint8
			for j := range all {
				side, view = side|d.side>>j&1<<to[j], view|keeps[i]>>j&1<<to[j]
			}
			for _, b := range [...]uint8{d.updates, d.buffered, d.flags, side<<4 | view, d.date<<4 | d.pendingDate,
				d.unearned<<4 | d.pending, d.counted<<4 | uint8(len(s.dates))} {
				k[to[i]] = k[to[i]]<<8 | uint64(b)
			}
		}
		if n == 0 || slices.Compare(k[:], least[:]) < 0 {
			least = k
		}
	}
	return least
}

// viewOf returns the members of a player's view if all of them are in it, and have ended its exchange.
func (s *story) viewOf(player int) (members uint8) {
	for _, member := range s.players[player].m.members {
		i := strings.Index(searchMembers, member.name)
		if other := s.players[i]; !other.isWhole || other.view != s.players[player].view {
			return 0
		}
		members |= 1 << i
	}
	return members
}

// A stage is a player after the messages from first to last, in which its description stays the same.
type stage struct {
	*player
	description
	first, last int
}

// A sent message has the number of messages that its sender had received.
type sentMessage struct {
	Send
	from, basis int
}

// play runs the next ring to its end. It returns the stages of each player, and the messages in their order.
func (s *story) play(r ring, isRecorded bool) (next story, stages [len(searchMembers)][]stage, order []sentMessage) {
	next = story{players: s.players, rings: s.rings + 1, dates: s.dates, before: s, last: r}
	var newest uint8
	if r.sender >= 0 {
		newest, next.dates = 1<<len(s.dates), append(slices.Clip(s.dates), next.rings)
	}
	names, isNew := namesIn(r.members), s.viewOf(bits.TrailingZeros8(r.members)) != r.members
	each := func(received int, input func(i int, p *player, fx *Effects)) {
		for i, p := range next.players {
			if r.members>>i&1 == 0 {
				continue
			}
			var fx Effects
			input(i, p, &fx)
			p.perform(&fx, r.isMarked, newest)
			for _, send := range fx.Sends {
				order = append(order, sentMessage{send, i, received})
			}
			if !isRecorded {
				continue
			}
			if d, n := p.describe(next.dates), len(stages[i]); n > 0 && stages[i][n-1].description == d {
				stages[i][n-1].last = received
			} else {
				stages[i] = append(stages[i], stage{p.clone(), d, received, received})
			}
		}
	}
	for i, p := range s.players {
		if r.members>>i&1 != 0 {
			next.players[i] = p.clone()
		} else if isRecorded {
			stages[i] = []stage{{p, p.describe(next.dates), 0, 1 << 30}}
		}
	}
	each(0, func(_ int, p *player, fx *Effects) {
		if p.isWhole = false; isNew {
			p.view, p.marked = next.rings, 0
			p.m.HandleView(1, evs.ViewID{1, next.rings}, names, nil, fx)
		}
		p.m.HandlePrimary(1, r.isMarked, uint64(next.rings))
	})
	for n := 0; n < len(order) || (r.sender >= 0 && n == r.after); n++ {
		if r.sender >= 0 && n == r.after {
			order = slices.Insert(order, n, sentMessage{from: r.sender})
		}
		msg := order[n]
		each(n+1, func(i int, p *player, fx *Effects) {
			from := searchMembers[msg.from : msg.from+1]
			if msg.Data == nil {
				p.m.HandleUpdate(1, from, 0, []byte{newest}, newest, fx)
			} else if msg.To == nil || slices.Contains(msg.To, searchMembers[i:i+1]) {
				p.m.HandleMessage(1, from, msg.Data, fx)
			}
		})
	}
	for i, p := range next.players {
		if r.members>>i&1 != 0 {
			p.isWhole = true
		}
	}
	return next, stages, order
}

// isPossible reports whether the sender of each received message has come far enough to send it.
func isPossible(ends *[len(searchMembers)]stage, order []sentMessage) bool {
	farthest := 0
	for _, e := range ends {
		farthest = max(farthest, e.first)
	}
	return !slices.ContainsFunc(order[:farthest], func(m sentMessage) bool { return ends[m.from].last < m.basis })
}

type search struct {
	t       *testing.T
	updates int // in one history, with the one that all may share at first
	seen    map[key]bool
	found   []*story
	keeps   bool // found gets the new histories
}

// extend tries each next ring.
func (x *search) extend(s *story) {
	for members := uint8(1); members < 1<<len(searchMembers); members++ {
		places := x.breakUp(s, ring{members: members, sender: -1})
		for sender := 0; sender < len(searchMembers) && len(s.dates) < x.updates; sender++ {
			for _, after := range places {
				if members>>sender&1 != 0 {
					x.breakUp(s, ring{members: members, sender: sender, after: after})
					x.breakUp(s, ring{members: members, sender: sender, after: after, isMarked: true})
				}
			}
		}
	}
}

// breakUp ends a ring in each possible way. It returns the numbers of the messages that change a member.
func (x *search) breakUp(s *story, r ring) (places []int) {
	next, stages, order := s.play(r, true)
	var whole [len(searchMembers)]stage
	for i, p := range next.players {
		whole[i] = stages[i][len(stages[i])-1]
		whole[i].player, whole[i].first = p, len(order)*int(r.members>>i&1)
	}
	x.visit(&next, &whole)
	for _, a := range stages[0] {
		for _, b := range stages[1] {
			for _, c := range stages[2] {
				ends := [...]stage{a, b, c}
				if !isPossible(&ends, order) {
					continue
				}
				places = append(places, a.first, b.first, c.first)
				x.visit(&next, &ends)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(places)))
}

// visit judges a history that ends with some stages, unless an equal one has been judged.
func (x *search) visit(s *story, ends *[len(searchMembers)]stage) {
	for i, e := range ends {
		s.players[i], s.last.steps[i] = e.player, e.first
	}
	if k := s.key(ends); !x.seen[k] {
		x.seen[k] = true
		x.judge(new(*s))
	}
}

// judge lets all members meet.
func (x *search) judge(s *story) {
	if x.keeps {
		x.found = append(x.found, s)
	}
	end, _, _ := s.play(ring{members: 1<<len(searchMembers) - 1, sender: -1}, false)
	var counted, all uint8
	var earned []uint8 // the updates of each state that has earned all of them
	for _, p := range s.players {
		updates := p.describe(s.dates).updates // with those that an obsolete member defers until its view ends
		counted, all = counted|p.counted, all|updates
		if p.m.state.unearned == 0 {
			earned = append(earned, updates)
		}
	}
	isNewest := slices.Contains(earned, all)
	for i, p := range end.players {
		switch {
		case p.m.phase != current || p.updates != end.players[0].updates:
			x.t.Fatalf("EQUAL: the members differ after a merge that follows%v", s)
		case counted != 0 && p.updates>>(bits.Len8(counted)-1)&1 == 0:
			x.t.Fatalf("PRIMARY: a merge loses the counted update of ring %d after%v", s.dates[bits.Len8(counted)-1], s)
		case p.untold:
			x.t.Fatalf("TOLD: %c loses an update without a warning after%v", searchMembers[i], s)
		case isNewest && p.updates&all != all:
			x.t.Fatalf("SURVIVES: a merge loses updates, although one state has all of them, after%v", s)
		}
	}
}

// TestSearch checks the promise about merges in all histories of a few rings.
func TestSearch(t *testing.T) {
	searchAll(t, testlong.Size(t, 1, 4), 2, true)
}

// TestSearchWithoutFirstUpdate is too long for each change.
func TestSearchWithoutFirstUpdate(t *testing.T) {
	testseed.Range(t, 0, 1)
	searchAll(t, 4, 2, false)
}

// searchAll begins with members that share one marked update, or none.
func searchAll(t *testing.T, rings, updates int, isTouched bool) {
	defer debug.SetGCPercent(debug.SetGCPercent(200)) // the histories fill the heap
	x := &search{t: t, updates: updates, seen: map[key]bool{}}
	var first story
	for i := range first.players {
		first.players[i] = &player{m: New(Config{Private: searchMembers[i : i+1], Timeout: time.Hour, BacklogBytes: 1 << 20})}
	}
	all := ring{members: 1<<len(searchMembers) - 1, sender: -1}
	met, _, _ := first.play(all, false)
	if isTouched {
		all.sender, all.isMarked = 0, true
		x.updates++
	}
	begun, _, _ := met.play(all, false)
	begun.before, x.found = nil, []*story{&begun}
	for ring := range rings {
		stories := x.found
		x.found, x.keeps = nil, ring < rings-1
		for _, s := range stories {
			x.extend(s)
		}
		t.Logf("%d rings: %d different histories", ring+1, len(x.seen))
	}
}
