// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// A client has a session at a daemon. It submits operations, repeats them at will, and learns from the state of the
// daemon how they ended. Each adds one to a counter.
type client struct {
	at        int                 // daemon; -1: no session
	seen      update.Position     // position of the newest state that it has read,
	epoch     update.Epoch        // of these data
	id        uint64              // that it registers with; a new one when the registration is gone
	row       update.Registration // its registration; zero: none known
	next      uint64              // number of the next operation
	first     uint64              // oldest one without an outcome
	confirmed uint64
}

// op names an operation for the judge.
type op struct{ id, number uint64 }

// judge knows which operations took effect, and the answers of clients.
type judge struct {
	sums    []uint64 // of the states after each position
	effects map[op]update.Position
	invoked map[op]int // positions that were shown when it was submitted
	told    map[op]update.Outcome
}

func (w *world) judgeOf(epoch update.Epoch) *judge {
	j := w.judges[epoch]
	if j == nil {
		j = &judge{effects: map[op]update.Position{}, invoked: map[op]int{}, told: map[op]update.Outcome{}}
		w.judges[epoch] = j
	}
	return j
}

// apply lets daemon d apply its committed updates.
func (w *world) apply(d int) {
	dm := &w.daemons[d]
	m := dm.replica
	if dm.state == nil || dm.stateOf != m.epoch || dm.resets != m.Resets() {
		dm.state, dm.stateOf, dm.resets = data.New(m.epoch), m.epoch, m.Resets()
	}
	if at := m.base(); dm.state.Index() < at {
		s, err := data.Restore(m.Snapshot().State, nil)
		if err != nil || s.Index() != at {
			w.fail("SNAPSHOT: %v", err)
			return
		}
		dm.state = s
	}
	j := w.judgeOf(m.epoch)
	for s := dm.state; s.Index() < m.Committed(); {
		p := s.Index()
		u := m.Update(p)
		if u == nil {
			s.Skip()
		} else if a := s.Apply(u); p == update.Position(len(j.sums)) && len(a.Changes) > 0 {
			o := op{w.ids[row{m.epoch, a.Client}], a.Number}
			if j.effects[o] != 0 {
				w.fail("DATA-3: operation %v takes effect at %d and %d", o, j.effects[o], p)
			}
			if j.told[o] != 0 {
				w.fail("HONEST: operation %v takes effect after its client was told %v", o, j.told[o])
			}
			if j.invoked[o] > int(p) {
				w.fail("TIME: operation %v takes effect before it was submitted", o)
			}
			j.effects[o] = p
		} else if u[0] == 1 { // a registration
			w.ids[row{m.epoch, a.Client}] = binary.BigEndian.Uint64(u[1:])
		}
		w.judgeToken(m.log.at(p), s)
		if p == update.Position(len(j.sums)) {
			j.sums = append(j.sums, s.Sum())
		} else if j.sums[p] != s.Sum() {
			w.fail("STATE: daemon %s has another state than others after position %d", w.names[d], p)
		}
	}
}

type row struct {
	epoch  update.Epoch
	client update.Registration
}

// submit sends the next operation.
func (w *world) submit(c *client) {
	if c.at < 0 || c.row == 0 {
		return
	}
	w.judgeOf(c.epoch).invoked[op{c.id, c.next}] = len(w.judgeOf(c.epoch).sums)
	c.next++
	w.operation(c, c.next-1, false)
}

func (w *world) operation(c *client, number uint64, cancel bool) {
	o := update.Operation{Client: c.row, Number: number, Confirmed: c.confirmed, Space: "main", Object: "n"}
	if cancel {
		w.operate(c.at, o.AppendCancel(nil))
	} else {
		w.operate(c.at, o.AppendAdd(nil, 1))
	}
}

// A purpose says why the model has sent an update. The judge asks this record, and never the product, which entries
// belong to users.
type purpose uint8

const (
	routine    purpose = iota // new data has such entries before any client arrives
	forSession                // a client registers, or its daemon keeps the session
	forUser                   // an operation
)

// send submits an update that is no operation of a user.
func (w *world) send(d int, u []byte) {
	p := forSession
	switch update.Verb(u[0]) {
	case update.VerbLeave, update.VerbRules, update.VerbSessionLease, update.VerbSettle, update.VerbReadBound:
		p = routine
	}
	w.sendFor(p, d, u)
}

// operate submits an operation of a user.
func (w *world) operate(d int, u []byte) { w.sendFor(forUser, d, u) }

func (w *world) sendFor(p purpose, d int, u []byte) {
	head := []byte{byte(kindUpdate)}
	w.purposes[string(head)+string(u)] = p
	if update.IsShared(u) {
		for entry := range update.Split(head, u) {
			w.purposes[string(entry)] = p
		}
	}
	w.daemons[d].out = append(w.daemons[d].out, &sent{d, true, AppendUpdate(nil, u)})
}

func (w *world) isOperation(entry []byte) bool { return w.purposes[string(entry)] == forUser }

// repeat sends everything without an outcome once more, in order.
func (w *world) repeat(c *client) {
	if c.at < 0 {
		return
	}
	if c.row == 0 {
		w.send(c.at, update.AppendRegister(nil, c.id))
		return
	}
	for n := c.first; n < c.next; n++ {
		w.operation(c, n, false)
	}
}

// follow lets a client read the state of its daemon, unless it has read a newer one.
func (w *world) follow(c *client) {
	if c.at < 0 || w.daemons[c.at].state == nil {
		return
	}
	dm := &w.daemons[c.at]
	s := dm.state
	if dm.stateOf < c.epoch || dm.stateOf == c.epoch && s.Index() < c.seen {
		return
	}
	if c.epoch != dm.stateOf { // the data began anew: open operations are unknown forever
		w.rename(c)
		c.epoch = dm.stateOf
	}
	c.seen = s.Index()
	if c.row == 0 {
		c.row = s.Registration(c.id)
		return
	}
	last, ok := s.Client(c.row, c.id)
	if !ok { // removed
		w.rename(c)
		return
	}
	j := w.judgeOf(c.epoch)
	for ; c.first <= last; c.first++ {
		o := op{c.id, c.first}
		outcome := s.Answer(c.row, c.first).Outcome
		if (outcome == update.Done) != (j.effects[o] != 0) {
			w.fail("HONEST: the client of operation %v is told %v; it took effect at %d", o, outcome, j.effects[o])
		}
		if j.told[o] = outcome; w.r.IntN(2) == 0 {
			c.confirmed = c.first
		}
		w.outcomes++
	}
}

// rename gives a client a new registration.
func (w *world) rename(c *client) {
	w.updates++
	c.id, c.row, c.next, c.first, c.confirmed = w.updates, 0, 1, 1, 0
}

var clientActions = []action{
	{8, func(w *world, d int) {
		c := w.anyClient()
		if w.r.IntN(2) == 0 {
			w.follow(c)
		}
		for range 1 + w.r.IntN(3) {
			w.submit(c)
		}
	}},
	{5, func(w *world, d int) { w.repeat(w.anyClient()) }},
	{5, func(w *world, d int) { w.follow(w.anyClient()) }},
	{1, func(w *world, d int) { w.anyClient().at = -1 }},
	{4, func(w *world, d int) {
		if c := w.anyClient(); c.at < 0 {
			c.at = d
		}
	}},
	{1, func(w *world, d int) {
		if c := w.anyClient(); c.at >= 0 && c.first < c.next {
			w.operation(c, c.first, true)
		}
	}},
	{1, func(w *world, d int) {
		if c := w.anyClient(); c.row != 0 {
			w.send(d, update.AppendLeave(nil, c.row)) // it may still be alive
		}
	}},
}

func (w *world) anyClient() *client { return w.clients[w.r.IntN(len(w.clients))] }
