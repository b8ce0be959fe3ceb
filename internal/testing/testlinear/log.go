// SPDX-License-Identifier: Apache-2.0

package testlinear

import "evensong/internal/proto/data"

// Log is the replica of a daemon.
type Log interface {
	Epoch() data.Epoch
	Update(position data.Position) []byte
}

// log finds the places of calls.
type log struct {
	states map[data.Epoch]*data.State
	sent   map[operation]*call
	places int
}

// operation names an operation in the log.
type operation struct {
	epoch  data.Epoch
	client data.Registration
	number uint64
}

// send notes under which name a call is sent.
func (l *log) send(client data.Registration, c *call) {
	if l.sent == nil {
		l.sent = map[operation]*call{}
	}
	l.sent[operation{c.epoch, client, c.number}] = c
}

// Commit takes an entry that a daemon has committed. The test calls it for all entries of all daemons, when they
// commit.
func (l *log) Commit(r Log, position data.Position) {
	epoch := r.Epoch()
	s := l.states[epoch]
	if s == nil {
		if l.states == nil {
			l.states = map[data.Epoch]*data.State{}
		}
		s = data.New(epoch)
		l.states[epoch] = s
	}
	switch {
	case position < s.Index():
		return // another daemon was faster
	case position > s.Index():
		panic("testlinear: entries are missing")
	}
	update := r.Update(position)
	if update == nil {
		s.Skip()
		return
	}
	a := s.Apply(update)
	c := l.sent[operation{s.Epoch(), a.Client, a.Number}]
	if c != nil && c.place == 0 && (a.Answer.Outcome == data.Done || a.Answer.Outcome == data.Conflict) {
		l.places++
		c.place = l.places
	}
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
