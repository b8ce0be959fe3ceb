// SPDX-License-Identifier: Apache-2.0

// Package testlinear checks that replicated data are linearizable: each call takes effect at one moment between its
// begin and its end, at most once. Its programs speak the frames of the capability data. The test carries the frames to
// daemons and back, while faults happen.
//
// The log of the daemons says which calls took effect, and in which order. So a check needs no long search, however
// many calls have no answer.
//
//	history.go  calls, and their check     program.go  a client with copies     machine.go  its state machine
//	log.go      calls in the log           model.go    which answers are right
//	page.go     reads without the daemon   stranger.go updates that are no calls
//	early.go    reads that end before their final answer
package testlinear

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"

	"evensong/internal/proto/update"
)

// History has the calls of all programs of a cluster. The zero History is empty.
type History struct {
	InStore  bool // the programs use the space of etcd's keys
	Replaced int  // changes by updates that are no calls

	now      int64 // counts begins and ends
	names    uint64
	together bool // there are transactions. Then all calls need one order
	machine  bool // there is a state machine
	calls    []*call
	log
}

type verb uint8

const (
	add verb = iota
	readCounter
	put
	remove
	putIf
	removeIf
	readKey
	transact // if the keys have these values, set all of them, and add to the counter
	readAll  // keys and counter
	operate  // on the state machine
	readMachine
	snapshot // replaces operations of the state machine
	replace  // the change by an update that is no call
)

var verbs = [...]string{"add", "read counter", "put", "remove", "put if", "remove if", "read", "transact", "read all", "operate", "read machine", "snapshot", "replace"}

// call is one call of a program. A call without an outcome may take effect at any later time, or never: the log shows
// it.
type call struct {
	program int
	epoch   update.Epoch // identity of the data that it belongs to
	verb    verb
	key     string
	invalid bool   // it is sent with an empty key, so the daemons refuse it
	value   string // to write; each is written once, so it names a version
	delta   int64
	old     string // putIf, removeIf: the value that must be there; empty: none
	version uint64 // of old; operate: of the operation
	all     values // transact: those that must be there; readAll: those that are
	checks  []update.Check
	writes  []update.Write // operate, snapshot

	begin, end int64
	outcome    update.Outcome // zero: unknown
	got        string         // readKey
	sum        int64          // add, readCounter; operate, readMachine: the state; zero: not known

	committed int64 // when the first daemon has committed it
	place     int   // in the order of all updates that took effect; zero: none of the log
	rank      int   // in the order that explains the answers; see arrange

	number uint64 // of the operation
	sends  int
	cancel bool
}

// values has the value of each key; empty: there is no such key.
type values [len(keys)]string

func (c *call) String() string {
	end := "open"
	if c.outcome != 0 {
		end = fmt.Sprint(c.end)
	}
	return fmt.Sprintf("%4d-%-4s place %-3d data %d program %d: %s key=%q value=%q delta=%#x old=%q all=%q -> %v %q %#x",
		c.begin, end, c.place, c.epoch, c.program, verbs[c.verb], c.key, c.value, c.delta, c.old, c.all, c.outcome, c.got, c.sum)
}

func (h *History) space() string {
	if h.InStore {
		return update.StoreSpace
	}
	return "linear"
}

func (h *History) tick() int64 {
	h.now++
	return h.now
}

// name is a number that no other call has.
func (h *History) name() uint64 {
	h.names++
	return h.names
}

func (h *History) begin(c *call) *call {
	c.begin = h.tick()
	h.calls = append(h.calls, c)
	return c
}

func (h *History) end(c *call, o update.Outcome) { c.end, c.outcome = h.tick(), o }

// Ended is the number of calls with an outcome.
func (h *History) Ended() (n int) {
	for _, c := range h.calls {
		if c.outcome != 0 {
			n++
		}
	}
	return n
}

// Check demands an order of the calls that explains all answers, with the updates as they are in the log. Data that
// began anew are another history. The error has the calls that have no such order.
func (h *History) Check() error {
	type part struct {
		epoch update.Epoch
		key   string
	}
	parts := map[part][]*call{}
	var names []part
	for _, c := range h.calls {
		if !c.consistent() {
			return fmt.Errorf("DATA-2: the answer contradicts the log, where the call has place %d: %v", c.place, c)
		}
		if c.isRefused() || c.outcome == 0 && c.place == 0 {
			continue // without any effect
		}
		p := part{c.epoch, c.key}
		if h.together {
			p.key = "*"
		}
		if parts[p] == nil {
			names = append(names, p)
		}
		parts[p] = append(parts[p], c)
	}
	for _, p := range names {
		m := entry
		switch p.key {
		case "":
			m = counter
		case "*":
			m = everything
		case machineKey:
			m = machine
		}
		var all []porcupine.Operation
		for _, c := range arrange(m, parts[p]) {
			all = append(all, porcupine.Operation{ClientId: c.program, Input: c, Call: c.begin, Return: c.until()})
		}
		if !porcupine.CheckOperations(inOrder(m), all) {
			var b strings.Builder
			for _, c := range parts[p] {
				fmt.Fprintf(&b, "\n%v", c)
			}
			return fmt.Errorf("DATA-2: no order explains the answers about key %q of data %d:%s", p.key, p.epoch, b.String())
		}
	}
	return nil
}

// until is when a call has taken effect. For an update that is its commit: from then on, any program may have seen it.
func (c *call) until() int64 {
	switch {
	case c.committed != 0 && c.outcome != 0:
		return min(c.committed, c.end)
	case c.committed != 0:
		return c.committed
	case c.outcome == 0:
		return math.MaxInt64
	}
	return c.end
}

// possible are the outcomes that a call may have.
func (c *call) possible(o update.Outcome) bool {
	if c.invalid && o != update.Canceled {
		return o == update.Invalid
	}
	isConflict := o == update.Conflict && slices.Contains([]verb{putIf, removeIf, transact, snapshot}, c.verb)
	return o == update.Done || (o == update.Canceled && c.cancel) || isConflict
}

// isRefused reports whether the answer says that the call has no place in the order.
func (c *call) isRefused() bool {
	return c.outcome == update.Canceled || c.outcome == update.Invalid || c.outcome == update.Full
}
