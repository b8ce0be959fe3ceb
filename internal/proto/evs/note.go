// SPDX-License-Identifier: Apache-2.0

package evs

// Level is the importance of a note. Error needs an operator. Warn is unusual, but heals without help. Info is about
// life cycle and configuration. Debug appears at most once per round.
type Level uint8

// The levels, in rising order.
const (
	Debug Level = iota + 1
	Info
	Warn
	Error
)

// Attr is one fact of a note. Use one of these keys if it fits, so that one search finds all lines: proc ring seq aru
// state from to reason group session peer.
type Attr struct {
	Key   string
	Value any
}

// Topic marks notes for the history that a daemon keeps ("evensong events"). Zero: the note is not in it.
type Topic uint8

// The topics, with the attributes that the history needs.
const (
	TopicView       Topic = iota + 1 // group, reason, session, members: a group has a new view
	TopicSlow                        // session: a client reads too slowly
	TopicCaughtUp                    // session: it has caught up
	TopicClosed                      // session, reason: the daemon closed the session of a client
	TopicClosedSlow                  // the same, because the client read too slowly
	TopicEvicted                     // the same, because an operator requested it
	TopicRingLeft                    // ring, token, pass, reason, peer: this daemon noticed a failed ring first
	TopicShortPath                   // peers: long packets do not reach some daemons
	TopicLongPath                    // peers: they do again
	TopicExpired                     // an operator's partition has expired
	TopicRingEnded                   // ring, token, pass: this daemon left the ring after another one, or for a merge
	TopicSilent                      // ring, peer, silence: a daemon did not answer the roll call
	TopicFlapping                    // peer: a daemon stays out; without peer: this one does
	TopicLossy                       // as TopicFlapping, because most links of the daemon lose packets
	TopicReturns                     // this daemon returns after staying out
	TopicLossEnds                    // as TopicReturns, after TopicLossy
	TopicLate                        // as TopicFlapping, because the network or its program delays the daemon
	TopicLateEnds                    // as TopicReturns, after TopicLate
)

// Note is an event of a machine for the shell to log and count. Text is constant for a kind of note. If a text repeats
// quickly, the shell logs the first 20 notes, and then omits most of them.
type Note struct {
	Topic Topic
	Level Level
	Text  string
	Attrs []Attr
}
