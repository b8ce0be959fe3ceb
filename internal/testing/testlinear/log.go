// SPDX-License-Identifier: Apache-2.0

package testlinear

import (
	"encoding/binary"
	"slices"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// Log is the replica of a daemon.
type Log interface {
	Epoch() update.Epoch
	Update(position update.Position) []byte
}

// log finds the places of calls.
type log struct {
	states  map[update.Epoch]*data.State
	sent    map[operation]*call
	places  int
	newest  *data.State // that has applied the last commit
	changed []string    // keys of the calls whose answers that commit has changed
}

// operation names an operation in the log.
type operation struct {
	epoch  update.Epoch
	client update.Registration
	number uint64
}

// send notes under which name a call is sent.
func (l *log) send(client update.Registration, c *call) {
	if l.sent == nil {
		l.sent = map[operation]*call{}
	}
	l.sent[operation{c.epoch, client, c.number}] = c
}

// Commit takes an entry that a daemon has committed, and reports whether it is the first one to do so. The test calls
// it for all entries of all daemons, when they commit.
func (h *History) Commit(r Log, position update.Position) (isFirst bool) {
	epoch := r.Epoch()
	s := h.states[epoch]
	if s == nil {
		if h.states == nil {
			h.states = map[update.Epoch]*data.State{}
		}
		s = data.New(epoch)
		h.states[epoch] = s
	}
	switch {
	case position < s.Index():
		return false
	case position > s.Index():
		panic("testlinear: entries are missing")
	}
	h.newest = s
	h.changed = h.changed[:0]
	encoded := r.Update(position)
	if encoded == nil {
		s.Skip()
		return true
	}
	before := h.contentsOf(s)
	a := s.Apply(encoded)
	after := h.contentsOf(s)
	h.changed = after.changedKeys(h.changed, &before)
	c := h.sent[operation{s.Epoch(), a.Client, a.Number}]
	hasEffect := a.Answer.Outcome == update.Done || a.Answer.Outcome == update.Conflict
	if c == nil || c.place != 0 || !hasEffect {
		h.addChanges(s.Epoch(), &after)
		return true
	}
	h.place(c)
	if c.verb == operate {
		h.changed = append(h.changed, machineKey)
	}
	return true
}

// place gives an update the next place.
func (h *History) place(c *call) {
	h.places++
	c.place = h.places
	c.committed = h.tick()
}

// addChanges adds calls for the changes of an update that is no call, such as the end of a session.
func (h *History) addChanges(epoch update.Epoch, now *contents) {
	for _, key := range h.changed {
		c := h.begin(&call{program: strangers, epoch: epoch, verb: replace, key: key, all: now.values, sum: now.sum})
		if key != "" {
			c.value = now.values[slices.Index(keys[:], key)]
		}
		h.place(c)
		h.end(c, update.Done)
		h.Replaced++
	}
}

// strangers is the number of the program for updates that are no calls.
const strangers = 9

// contentsOf returns the map and the counter in a state.
func (h *History) contentsOf(s *data.State) (c contents) {
	for i, key := range keys {
		value, _ := s.Value(h.space(), mapName, key)
		c.values[i] = string(value)
	}
	if value, version := s.Value(h.space(), counterName, ""); version != 0 {
		c.sum = int64(binary.BigEndian.Uint64(value))
	}
	return c
}

// changedKeys appends the keys of the calls that read other values than before. The counter has the empty key.
func (c *contents) changedKeys(list []string, before *contents) []string {
	for i, key := range keys {
		if c.values[i] != before.values[i] {
			list = append(list, key)
		}
	}
	if c.sum != before.sum {
		list = append(list, "")
	}
	return list
}

// consistent reports whether the outcome of a call agrees with the log.
func (c *call) consistent() bool {
	switch c.verb {
	case readCounter, readKey, readAll, readMachine:
		return true
	default:
		return c.outcome == 0 || (c.place != 0) != c.isRefused()
	}
}
