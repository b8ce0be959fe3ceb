// SPDX-License-Identifier: Apache-2.0

package update

import (
	"bytes"

	"evensong/internal/proto/binfmt"
)

// A Target is a part of the data that an update may change.
type Target struct {
	Space  []byte
	Object []byte // empty: any object of the space
	Key    []byte // empty: any key of the object
}

// A Forecast tells from the log alone what an update may change, before any daemon has applied it. It must get
// consecutive updates. The zero value can begin at any position.
//
// It does not foresee that more than MaxAnswers answers end a registration. Its owner must watch data.State.Answers.
type Forecast struct {
	clients map[Registration]*numbering
	last    *numbering // of the previous operation; operations come in runs
	targets []Target
	hinted  hinted // of the present transaction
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
	var u Parsed
	if u.Parse(encoded) != nil {
		return nil, true
	}
	if u.Verb == VerbAttach || u.Verb == VerbAttachShort || u.Verb == VerbKeepalive || u.Verb == VerbSum {
		return nil, true
	}
	if u.Verb == VerbReadBound {
		return nil, true
	}
	if u.Verb == VerbRules { // with rules 1, a confirmation proves nothing
		*f = Forecast{}
	}
	isOperation := u.Verb.isOperation() || u.Verb == VerbStore || u.Verb == VerbExact || u.Verb == VerbInvalid
	if !isOperation || f.mayEndSession(&u) {
		return nil, false
	}
	f.targets = f.targets[:0]
	switch u.Verb {
	case VerbCancel, VerbInvalid:
	case VerbStore:
		f.targets = append(f.targets, Target{Space: storeSpace})
	case VerbExact:
		f.targets = append(f.targets, Target{Space: u.Space})
	case VerbTransact:
		f.addWrites(&u)
	default:
		f.targets = append(f.targets, Target{u.Space, u.Object, u.Key})
	}
	return f.targets, true
}

// addWrites adds the targets of a transaction. A malformed one changes nothing.
func (f *Forecast) addWrites(u *Parsed) {
	r := binfmt.Reader{Rest: u.Value}
	f.hinted.read(&r)
	writes := min(r.Uint16(), MaxWrites)
	for range writes {
		var w ParsedWrite
		w.Read(&r)
		if r.Short {
			return
		}
		isHinted := len(f.hinted.parts) > 0 && writes == 1 && bytes.Equal(w.Object, f.hinted.object)
		if w.Do == WriteAppend && isHinted {
			f.targets = f.hinted.appendTargets(f.targets, u.Space)
			continue
		}
		hasOtherKeys := w.Do == WriteTrim || w.Do == WriteDeleteRange || w.Do == WriteBreak
		if hasOtherKeys || writes >= manyWrites {
			w.Key = nil
		}
		f.targets = append(f.targets, Target{u.Space, w.Object, w.Key})
	}
}

// mayEndSession reports whether an operation may end the registration of its client, with all ephemeral entries. That
// happens if the client confirms an answer that the state lacks, or leaves too many open: see applyOperation.
func (f *Forecast) mayEndSession(u *Parsed) bool {
	n := f.numberingOf(u.Client)
	mayEnd := u.Confirmed > n.applied || u.Number > u.Confirmed+MaxOpen
	n.applied = max(n.applied, u.Confirmed)
	if u.Number != n.to+1 { // the client may also have registered after its earlier operations
		n.from = u.Number
		n.applied = u.Confirmed
	}
	n.to = u.Number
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
