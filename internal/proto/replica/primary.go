// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"slices"
	"time"

	"evensong/internal/proto/evs"
)

// A configuration becomes a primary in three steps. Each replica sends its state. When all have done so, and a majority
// of the voters in the best log is among them, the choice of this log is final. Each replica adopts this log and says
// that it holds it. When a majority of the voters holds it, the primary starts.
//
// This is safe because no replica returns to an older configuration: an update commits only when every replica of its
// configuration has it, and each later majority includes one of these.

// copyBytes is how much of the log goes into one message.
const copyBytes = 128 << 10

// attempt is the state of the present configuration.
type attempt struct {
	ring    evs.RingID
	procs   []evs.ProcID
	members []string // their names
	ended   bool     // by the signal
	hole    bool     // a message is missing after the signal

	states     []stateOf // by arrival
	decided    bool
	best       extent    // the log to continue
	name       uint64    // of the data from then on. It differs from the log's name if new data begins
	donor      string    // daemon with that log; empty: all daemons whose states have it
	waiting    log       // entries of this configuration, to append to that log
	parts      *Snapshot // received parts of the snapshot that it begins with
	copiedFrom *Snapshot // the complete snapshot
	copied     log       // received entries of that log
	adopted    bool
	holders    []holder
	troubled   []troubled
	started    bool
	covered    uint64        // position up to which a majority of the voters has the log
	claimed    uint64        // the list of voters in which this daemon has asked for its seat; see claim
	quiet      time.Duration // no update commits before: an absent daemon may have a lease
	lease                    // of this daemon
}

type stateOf struct {
	name string
	extent
}

type holder struct {
	Voter
	through uint64 // it has the log up to this position, or inMemory
}

// inMemory is the position that a replica without a disk reports: it has each entry from its delivery on, and votes
// only while it remembers them.
const inMemory = 1<<64 - 1

// voter returns the daemon of this name in the present configuration. The ID is zero until its state has arrived.
func (m *Machine) voter(name string) Voter {
	v := Voter{Name: name}
	if i := slices.IndexFunc(m.states, func(s stateOf) bool { return s.name == name }); i >= 0 {
		v.ID = m.states[i].id
	}
	return v
}

// holds reports whether a voter holds the log.
func (m *Machine) holds(v Voter) bool {
	return slices.ContainsFunc(m.holders, func(h holder) bool { return h.is(v) })
}

func (m *Machine) extent() *extent {
	return &extent{id: m.cfg.ID, daemons: uint64(m.cfg.Daemons), votes: m.votes, data: m.data, last: m.last, length: m.log.length, list: m.voters()}
}

func (m *Machine) takeState(from string, e *extent, fx *Effects) {
	if slices.ContainsFunc(m.states, func(s stateOf) bool { return s.name == from }) {
		return
	}
	m.states = append(m.states, stateOf{from, *e})
	m.waitFor(e.wait)
	if len(m.states) < len(m.members) {
		return // the last one may know that an operator has given up the data of all others
	}
	m.decide()
	if !m.decided {
		m.found()
	}
	m.adopt(fx)
}

// complete reports whether all members of the configuration have sent their states.
func (m *Machine) complete() bool { return !m.ended && len(m.states) == len(m.members) }

// decide chooses the newest data for which a majority of its voters is connected. Newer data without its voters does
// not block older data, unless an operator has chosen it.
func (m *Machine) decide() {
	var names []uint64
	for i := range m.states {
		if s := &m.states[i]; s.votes {
			names = append(names, s.data)
		}
	}
	slices.Sort(names)
	for _, data := range slices.Backward(slices.Compact(names)) {
		if m.choose(data); m.decided || recovered(data) {
			return
		}
	}
}

// choose takes the best log of the given data, if a majority of its voters is connected.
func (m *Machine) choose(data uint64) {
	voting := func(v Voter) bool {
		return slices.ContainsFunc(m.states, func(s stateOf) bool {
			return s.votes && s.data == data && v.is(Voter{s.name, s.id})
		})
	}
	var best extent
	for i := range m.states {
		if s := &m.states[i]; s.votes && s.data == data && (!best.votes || s.compare(&best) > 0) {
			best = s.extent
		}
	}
	if best.list.majority(voting) {
		m.decided, m.best, m.name = true, best, data
	}
}

// found begins the data if all voters are connected, they agree on the list, and no daemon has an update. Some daemons
// may have the first entry already, from a configuration that ended at once.
func (m *Machine) found() {
	if m.Few() {
		return
	}
	var list []Voter
	for i := range m.states {
		s := &m.states[i]
		if s.length > 1 {
			return
		}
		if slices.ContainsFunc(s.list.Voters, func(v Voter) bool { return v.Name == s.name }) {
			list = s.list.Voters
		}
	}
	list = slices.Clone(list)
	for k, v := range list {
		i := slices.IndexFunc(m.states, func(s stateOf) bool { return s.name == v.Name })
		if i < 0 || !slices.EqualFunc(m.states[i].list.Voters, list, func(a, b Voter) bool { return a.Name == b.Name }) {
			return
		}
		list[k] = m.voter(v.Name)
	}
	if len(list) == 0 {
		return
	}
	name := uint64(0)
	for i := range m.states {
		s := &m.states[i]
		name = max(name, s.data+1)
		// Another daemon may read this configuration late, when the voters have begun the data in the next one. Its
		// clock would make this beginning the newer one.
		if slices.Contains(list, Voter{s.name, s.id}) {
			name = max(name, s.clock)
		}
	}
	m.begin(extent{}, founded(name), List{Voters: list})
}

// begin begins new data with the log of from, which may be empty.
func (m *Machine) begin(from extent, name uint64, list List) {
	m.decided, m.best, m.name = true, from, name
	waiting := m.waiting
	m.waiting = log{}
	m.waiting.append(appendBegin(nil, name, list))
	for p := range waiting.length {
		m.waiting.append(waiting.at(p))
	}
}

// adopt replaces the log of this replica by the best log, followed by the entries of this configuration. The old log
// counts until the whole new one has arrived.
func (m *Machine) adopt(fx *Effects) {
	if !m.decided || m.adopted || m.ended {
		return
	}
	loses := m.loses()
	switch {
	case m.best.length == 0:
		m.clear()
	case m.last == m.best.last && m.log.length >= m.best.length && m.base() <= m.best.length:
		if m.name != m.data { // an operator gives up the updates after it
			m.committed = m.base()
		}
		m.replace(m.best.length, newLog(m.best.length))
	case m.copied.length < m.best.length || m.copied.length == 0:
		m.want(fx)
		return
	default:
		if m.name != m.data {
			m.clear() // the whole log of the other data is here
		}
		if s := m.copiedFrom; s != nil { // it is committed: its owner has applied it
			m.log, m.lists, m.snapshot, m.committed = newLog(s.At), []List{s.List}, s, max(m.committed, s.At)
		}
		m.replace(m.copied.base, m.copied)
	}
	next := max(m.copied.length, m.best.length) - m.best.length // the snapshot may have some of the entries that wait
	m.copied, m.copiedFrom = log{}, nil
	for p := next; p < m.waiting.length; p++ {
		m.append(m.waiting.at(p))
	}
	m.waiting, m.health = log{}, Sound
	m.votes, m.data, m.last, m.adopted = true, m.name, m.ring, true
	if m.version++; loses {
		m.replaced = m.version
	}
	if !m.cfg.Durable {
		m.hold(inMemory, fx)
	}
	m.start()
	m.commit()
}

// loses reports whether this replica has updates that may not be in the best log, because that belongs to other data.
// An operator has chosen those, or the voters of the others have begun without this replica.
func (m *Machine) loses() bool {
	return m.name != m.data && m.log.length > 1 && (m.best.data != m.data || m.best.length < m.log.length)
}

// clear forgets the log.
func (m *Machine) clear() { m.committed, m.log, m.lists, m.snapshot = 0, log{}, nil, nil }

// replace keeps the log up to position p, and continues it with next.
func (m *Machine) replace(p uint64, next log) {
	if p < m.committed || next.length < m.committed {
		panic("replica: a committed entry would be lost")
	}
	m.log.cut(p)
	for len(m.lists) > 0 && m.lists[len(m.lists)-1].Since > p {
		m.lists = m.lists[:len(m.lists)-1]
	}
	for q := next.base; q < next.length; q++ {
		m.append(next.at(q))
	}
}

// want asks another replica for entries. The best log has all entries that are committed here.
func (m *Machine) want(fx *Effects) {
	if m.copied.length == 0 {
		from := m.committed
		switch {
		case m.data != m.name:
			from = 0
		case m.last == m.best.last:
			from = m.log.length
		}
		m.copied = newLog(from)
	}
	donor := m.donor
	if donor == "" {
		var donors []string
		for i := range m.states {
			if s := &m.states[i]; s.votes && s.last == m.best.last && s.length >= m.best.length {
				donors = append(donors, s.name)
			}
		}
		donor = donors[slices.Index(m.members, m.cfg.Me)%len(donors)]
	}
	b := appendTransfer(nil, kindWant, m.ring, m.copied.length, donor)
	at, offset := uint64(0), 0
	if m.parts != nil {
		at, offset = m.parts.At, m.parts.Length
	}
	fx.send(evs.Agreed, binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, at), uint64(offset)))
}

// give sends entries of the best log to a replica that lacks them.
func (m *Machine) give(to string, p *message, fx *Effects) {
	if p.to != m.cfg.Me || !m.adopted || p.from > m.best.length {
		return
	}
	if p.from < m.base() {
		m.giveSnapshot(to, p, fx)
		return
	}
	b := appendTransfer(nil, kindCopy, m.ring, p.from, to)
	for q := p.from; q < m.best.length && len(b) < copyBytes; q++ {
		e := m.log.at(q)
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(e))), e...)
	}
	fx.send(evs.Agreed, b)
}

func (m *Machine) takeCopy(p *message, fx *Effects) {
	if p.to != m.cfg.Me || m.adopted || p.from != m.copied.length {
		return
	}
	r := newReader(p.entries)
	for len(r.Rest) > 0 {
		e := r.Take(int(r.Uint32()))
		if len(e) == 0 {
			return
		}
		m.copied.append(e)
	}
	m.adopt(fx)
}

// hold tells the others that this replica has the log up to a position.
func (m *Machine) hold(through uint64, fx *Effects) {
	fx.send(evs.Agreed, appendHold(nil, m.ring, NoTrouble, through))
}

func (m *Machine) takeHold(from string, t Trouble, through uint64) {
	m.troubled = slices.DeleteFunc(m.troubled, func(x troubled) bool { return x.name == from })
	if t != NoTrouble {
		m.troubled = append(m.troubled, troubled{from, t})
		return
	}
	v := m.voter(from)
	i := slices.IndexFunc(m.holders, func(h holder) bool { return h.is(v) })
	if i < 0 {
		i = len(m.holders)
		m.holders = append(m.holders, holder{Voter: v})
	}
	m.holders[i].through = max(m.holders[i].through, through)
	m.start()
	m.commit()
}

// start lets updates commit once a majority of the voters holds the log, and no absent daemon has a lease.
func (m *Machine) start() {
	m.started = m.adopted && m.voters().majority(m.holds) && m.now >= m.quiet
	m.covered = m.majorityHolds()
}
