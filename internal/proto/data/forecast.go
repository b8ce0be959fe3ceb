// SPDX-License-Identifier: Apache-2.0

package data

import "evensong/internal/proto/binfmt"

// A Target is a part of the data that an update may change.
type Target struct {
	Space  []byte
	Object []byte // empty: any object of the space
	Key    []byte // empty: any key of the object
}

// A Forecast tells from the log alone what an update may change, before any daemon has applied it. It must get
// consecutive updates. The zero value can begin at any position.
//
// It does not foresee that more than MaxAnswers answers end a registration. Its owner must watch State.Answers.
type Forecast struct {
	clients map[Registration]*numbering
	last    *numbering // of the previous operation; operations come in runs
	targets []Target
}

// numbering has the numbers of a client's operations, as far as a forecast has seen them.
type numbering struct {
	client   Registration
	applied  uint64 // the state has applied this operation, unless the registration has ended
	from, to uint64 // the client's last operations in the log have these consecutive numbers
}

const (
	// forecastClients bounds the clients of a forecast. With a further one, it forgets all of them.
	forecastClients = 1 << 14
	// manyWrites is the size from which a transaction counts as a change of whole objects.
	manyWrites = 256
)

var storeSpace = []byte(StoreSpace)

// Targets returns the parts that the next update may change. If isBounded is false, it may change anything. The targets
// refer to the update, and are valid until the next call.
func (f *Forecast) Targets(encoded []byte) (_ []Target, isBounded bool) {
	var u update
	if u.parse(encoded) != nil {
		return nil, true
	}
	if u.verb == verbAttach || u.verb == verbAttachShort || u.verb == verbKeepalive || u.verb == verbSum {
		return nil, true
	}
	if u.verb == verbReadBound {
		return nil, true
	}
	if u.verb == verbRules { // with rules 1, a confirmation proves nothing
		*f = Forecast{}
	}
	isOperation := u.verb.isOperation() || u.verb == verbStore || u.verb == verbExact || u.verb == verbInvalid
	if !isOperation || f.mayEndSession(&u) {
		return nil, false
	}
	f.targets = f.targets[:0]
	switch u.verb {
	case verbCancel, verbInvalid:
	case verbStore:
		f.targets = append(f.targets, Target{Space: storeSpace})
	case verbExact:
		f.targets = append(f.targets, Target{Space: u.space})
	case verbTransact:
		f.addWrites(&u)
	default:
		f.targets = append(f.targets, Target{u.space, u.object, u.key})
	}
	return f.targets, true
}

// addWrites adds the targets of a transaction. A malformed one changes nothing.
func (f *Forecast) addWrites(u *update) {
	r := binfmt.Reader{Rest: u.value}
	writes := min(skipChecks(&r), MaxWrites)
	for range writes {
		var w write
		w.read(&r)
		if r.Short {
			return
		}
		hasOtherKeys := w.do == WriteTrim || w.do == WriteDeleteRange || w.do == WriteBreak
		if hasOtherKeys || writes >= manyWrites {
			w.key = nil
		}
		f.targets = append(f.targets, Target{u.space, w.object, w.key})
	}
}

// mayEndSession reports whether an operation may end the registration of its client, with all ephemeral entries. That
// happens if the client confirms an answer that the state lacks, or leaves too many open: see applyOperation.
func (f *Forecast) mayEndSession(u *update) bool {
	n := f.numberingOf(u.client)
	mayEnd := u.confirmed > n.applied || u.number > u.confirmed+MaxOpen
	n.applied = max(n.applied, u.confirmed)
	if u.number != n.to+1 { // the client may also have registered after its earlier operations
		n.from = u.number
		n.applied = u.confirmed
	}
	n.to = u.number
	if n.from <= n.applied+1 { // none of these operations came too early
		n.applied = max(n.applied, n.to)
	}
	return mayEnd
}

func (f *Forecast) numberingOf(client Registration) *numbering {
	if f.last != nil && f.last.client == client {
		return f.last
	}
	f.last = f.clients[client]
	if f.last == nil {
		if f.clients == nil || len(f.clients) == forecastClients {
			f.clients = map[Registration]*numbering{}
		}
		f.last = &numbering{client: client}
		f.clients[client] = f.last
	}
	return f.last
}

// Answers returns the number of answers that clients have not confirmed. An update adds at most one.
func (s *State) Answers() int { return s.table.answers }
