// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// Outcome returns the answer to a change that the state has answered. result is nil unless the state has applied the
// update just now.
func (r *Request) Outcome(s *data.State, a data.Answer, result *data.Result) Answer {
	switch {
	case r.Exact != nil:
		return r.exactOutcome(s, a)
	case r.Do == DoImport:
		return r.importOutcome(s, a, result)
	}
	return r.addRevision(s, r.outcome(s, a))
}

// outcome returns the answer to an ordinary operation.
func (r *Request) outcome(s *data.State, a data.Answer) Answer {
	if r.Do == DoTransact && (a.Outcome == update.Conflict || a.Outcome == update.WrongKind ||
		a.Outcome == update.Frozen) {
		return r.transactionOutcome(s, a)
	}
	switch a.Outcome {
	case update.Done:
		out := Answer{Outcome: Done, Version: a.Version}
		if r.Do == DoAdd {
			out.Value = number(a.Value)
		}
		if r.deletesRange() {
			out.Deleted = new(int64(binary.BigEndian.Uint64(a.Value)))
		}
		return out
	case update.Conflict:
		if _, isWrite := r.write(); isWrite { // a transaction answers with its own position
			_, a.Version = s.Value(r.Space, r.Map, r.Key)
		}
		return r.conflict(a.Version)
	case update.Refused:
		return Answer{Outcome: Refused, Text: cmp.Or(s.Refusal(r.Update()), "the change would disturb a lock; try again")}
	case update.Full:
		return Answer{Outcome: Full, Text: cmp.Or(string(a.Value), s.WhyFull(r.Space, update.Map))}
	case update.WrongKind:
		return r.wrongKind(s)
	case update.Frozen:
		return Answer{Outcome: Frozen, Text: fmt.Sprintf("%q accepts no more operations, because an operation failed on all daemons: %s", r.Object(), a.Value)}
	default:
		return Answer{Outcome: Invalid, Text: fmt.Sprintf("the daemons refused the operation (%v)", a.Outcome)}
	}
}

// conflict returns the answer with the present version of the key.
func (r *Request) conflict(version uint64) Answer {
	if version == 0 {
		return Answer{Outcome: Conflict, Text: fmt.Sprintf("%s does not exist", r.name())}
	}
	return Answer{Outcome: Conflict, Version: version, Text: fmt.Sprintf("%s has version %d", r.name(), version)}
}

var kindReasons = map[update.Kind]string{update.Counter: ReasonCounter, update.Map: ReasonMap,
	update.Log: ReasonMachine}

func (r *Request) wrongKind(s *data.State) Answer {
	kind := s.Kind(r.Space, r.Object())
	text := fmt.Sprintf("%q is a %v", r.Object(), kind)
	switch {
	case kind == update.Log && r.Do == DoDelete:
		text += "; to delete all of it: " + advice.Command("evensong kv delete --machine "+r.Object()).For(s.Reader)
	case kind == update.Log:
		text += "; only programs that open it can read and change it"
	}
	return Answer{Outcome: WrongKind, Text: text, Reason: kindReasons[kind]}
}

// Object returns the name of the map or counter.
func (r *Request) Object() string { return r.Map + r.Counter }

// name returns the name of the key or counter, for people.
func (r *Request) name() string {
	if r.Counter != "" {
		return r.Counter
	}
	if r.KeyBytes != nil {
		return fmt.Sprintf("%s/%.100q", r.Map, r.KeyBytes)
	}
	return r.Map + "/" + r.Key
}

// Read answers get and list from a state. most bounds the size of a list, in bytes. The answer shares no memory with
// the state.
func (r *Request) Read(s *data.State, most int) Answer { return r.addRevision(s, r.read(s, most)) }

func (r *Request) read(s *data.State, most int) Answer {
	switch kind := s.Kind(r.Space, r.Object()); {
	case r.Do == DoList && r.Map == "":
		return r.listSpace(s, most)
	case r.Counter != "" && kind > update.Counter, r.Map != "" && kind == update.Counter:
		return r.wrongKind(s)
	case kind == update.Log && s.DiskLog(r.Space, r.Map) != nil:
		return r.readDiskMachine(s, most)
	case r.Keys != nil:
		return r.readKeys(s, most)
	case r.Tree:
		return r.listTree(s, most)
	case r.Do == DoList:
		return r.listMap(s, most)
	}
	key := r.Key + string(r.KeyBytes)
	v, version := s.Value(r.Space, r.Object(), key)
	switch {
	case version == 0 && s.Kind(r.Space, r.Object()) == update.Log:
		return r.wrongKind(s)
	case version == 0 && r.Space == update.StoreSpace && s.Store() != nil && r.Counter != "":
		return Answer{Outcome: NotFound, Text: fmt.Sprintf("%s does not exist; the keys of etcd's clients are in the map "+
			"%[2]s, as in %[2]s/%[1]s", r.name(), update.StoreMap)}
	case version == 0:
		return Answer{Outcome: NotFound, Text: r.name() + " does not exist"}
	case r.Counter != "":
		return Answer{Outcome: Done, Version: version, Value: number(v)}
	}
	out := Answer{Outcome: Done, Version: version, TTL: SecondsOf(s.TTL(r.Space, r.Map, key))}
	out.Owned = s.IsOwned(r.Space, r.Map, key)
	if keep, ok := s.KeepTTL(r.Space, r.Map, key); ok && !out.Owned {
		out.Keep = new(SecondsOf(keep))
	}
	out.Value, out.Bytes = r.value(v)
	return out
}

// listBytes bounds a list even if its sender could receive more, because other requests wait meanwhile.
const listBytes = 512 << 10

// list is an answer with entries, of bounded size.
type list struct {
	Answer
	limit int // entries
	room  int // bytes for more entries
}

func newList(r *Request, imported uint64, most int) *list {
	l := &list{Answer: Answer{ID: r.ID, Outcome: Done, Entries: []Entry{}, More: true, Imported: imported}, limit: r.Limit}
	l.room = most - len(encode(&l.Answer))
	l.More = false
	return l
}

// add adds an entry if there is room for it. Otherwise the list ends here.
func (l *list) add(e Entry) bool {
	if len(l.Entries) == l.limit || len(l.encoded) >= listBytes {
		l.More = true
		return false
	}
	l.Entries = append(l.Entries, e)
	last, before := &l.Entries[len(l.Entries)-1], len(l.encoded)
	l.encoded = appendEncoded(l.encoded, last)
	if len(l.encoded)-before >= l.room && len(l.Entries) == 1 {
		last.Size = max(e.Size, len(e.Value)+len(e.Bytes)) // it would fit into no answer
		last.Value, last.Bytes, last.Disk = nil, nil, nil
		l.encoded = appendEncoded(nil, last)
	}
	l.encoded = append(l.encoded, ',')
	l.room -= len(l.encoded) - before
	if l.More = l.room < 0; l.More {
		l.Entries, l.encoded = l.Entries[:len(l.Entries)-1], l.encoded[:before]
	}
	return !l.More
}

// listMap lists the entries of a map.
func (r *Request) listMap(s *data.State, most int) Answer {
	l, prefix := newList(r, s.Imported(r.Space), most), r.prefix()
	from := prefix
	if after := r.After + string(r.AfterBytes); after != "" {
		from = max(from, after+"\x00") // the lowest key after it
	}
	if IsStore(r.Space, r.Map) {
		l.room -= len(`,"revision":9223372036854775807,"skipped":99999`)
	}
	if prefix == "" { // a prefix may match only a few keys
		l.Entries = make([]Entry, 0, min(r.Limit, s.Len(r.Space, r.Map), MaxPage))
	}
	skipped := 0
	s.Scan(r.Space, r.Map, from, func(key, v []byte, version uint64) bool {
		if len(key) < len(prefix) || string(key[:len(prefix)]) != prefix {
			return false
		}
		if !r.Binary && IsBinary(key) {
			skipped++
			l.More = skipped > MaxSkipped
			return !l.More
		}
		isAdded := l.add(r.entry(s, key, v, version))
		if isAdded {
			l.Skipped = skipped // the next page counts those after its last entry
		}
		return !l.More
	})
	switch {
	case !l.More:
		l.Skipped = skipped
	case len(l.Entries) > 0:
	case skipped > MaxSkipped:
		return Answer{Outcome: TooLarge, Text: fmt.Sprintf(`more than %d keys in a row are binary; list them with `+
			`"binary":true, or with a newer command or library`, MaxSkipped)}
	case IsStore(r.Space, r.Map):
		return Answer{Outcome: TooLarge, Text: "the next key is longer than this answer can carry; read it with a " +
			"program that has a copy, or by HTTP"}
	}
	return l.Answer
}

// entry returns an entry of a map for a list.
func (r *Request) entry(s *data.State, key, v []byte, version uint64) Entry {
	e := Entry{Version: version}
	e.Key, e.KeyBytes = SplitKey(string(key))
	if r.Cut > 0 && len(v) > r.Cut {
		e.Bytes = bytes.Clone(v[:r.Cut])
		e.Size = len(v)
	} else {
		e.Value, e.Bytes = r.value(v)
	}
	e.TTL = SecondsOf(s.TTL(r.Space, r.Map, e.AnyKey()))
	e.Permanent = update.HasHolder(r.Map) && s.IsPermanent(r.Space, r.Map, e.Key)
	return e
}

// listSpace lists the objects of a space.
func (r *Request) listSpace(s *data.State, most int) Answer {
	l := newList(r, s.Imported(r.Space), most)
	s.Objects(r.Space, max(r.After, r.prefix()), func(name string) bool {
		if !strings.HasPrefix(name, r.prefix()) {
			return false
		}
		if name == r.After {
			return true
		}
		return l.add(objectEntry(s, r.Space, name))
	})
	return l.Answer
}

// objectEntry describes an object.
func objectEntry(s *data.State, space, name string) Entry {
	kind := s.Kind(space, name)
	if kind == update.Counter {
		v, version := s.Value(space, name, "")
		return Entry{Counter: name, Version: version, Value: number(v)}
	}
	e := Entry{Map: name, Size: s.Len(space, name), Machine: kind == update.Log}
	if log := s.DiskLog(space, name); log != nil {
		e.Disk = new(log.Overview(s.Epoch(), 0, advice.Operator))
	}
	return e
}

// readDiskMachine answers a list with one entry that describes the machine. It refuses to read keys, because the
// entries of the stores have secrets.
func (r *Request) readDiskMachine(s *data.State, most int) Answer {
	if r.Do != DoList {
		return r.wrongKind(s)
	}
	l := newList(r, s.Imported(r.Space), most)
	l.add(objectEntry(s, r.Space, r.Map))
	return l.Answer
}

// ListSpaces lists the spaces that the sender may read, as this daemon has them.
func (r *Request) ListSpaces(s *data.State, mayRead func(space string) bool, most int) Answer {
	l := newList(r, 0, most)
	l.room -= len(`,"hidden":true`)
	s.Spaces(r.After, func(name string) bool {
		if name == update.StoreSpace && s.IsStoreUnused() {
			return true
		}
		ok := mayRead(name)
		l.Hidden = l.Hidden || !ok
		return !ok || name == r.After || l.add(Entry{Space: name, Size: s.Size(name)})
	})
	return l.Answer
}

// number returns the value of a counter in JSON.
func number(v []byte) json.RawMessage {
	return strconv.AppendInt(nil, int64(binary.BigEndian.Uint64(v)), 10)
}

// value returns a stored value for an answer: raw if it is JSON, else other.
func (r *Request) value(v []byte) (raw json.RawMessage, other []byte) {
	if !r.Raw && isJSON(v) {
		return bytes.Clone(v), nil
	}
	return nil, append([]byte{}, v...)
}

// Mistake returns the answer to a request that ParseRequest or Check has refused.
func Mistake(err error) Answer {
	a := Answer{Outcome: Invalid, Text: err.Error()}
	_, isUnsupported := errors.AsType[unsupportedError](err)
	if isUnsupported {
		a.Reason = ReasonUnsupported
	}
	return a
}

// Size returns the bytes that the answer has in memory without its encoding, roughly.
func (a *Answer) Size() int {
	const entryBytes = 200
	n := entryBytes + len(a.Text) + len(a.Value) + len(a.Bytes) + len(a.Lines) + len(a.Auth)
	for i := range a.Entries {
		e := &a.Entries[i]
		n += entryBytes + len(e.Key) + len(e.KeyBytes) + len(e.Value) + len(e.Bytes)
	}
	return n
}

// Encode returns the answer as JSON. If it is longer than most, it returns an answer that says so. Lists are never too
// long.
func (a *Answer) Encode(most int) []byte {
	rest := *a
	if len(a.encoded) > 0 {
		rest.Entries = []Entry{}
	}
	b := encode(&rest)
	if len(a.encoded) > 0 {
		const opening = `"entries":[`
		b = slices.Insert(b, bytes.Index(b, []byte(opening))+len(opening), a.encoded[:len(a.encoded)-1]...)
	}
	if len(a.Lines) > 0 {
		b = append(append(b, '\n'), a.Lines...)
	}
	if len(b) <= most {
		return b
	}
	return encode(&Answer{ID: a.ID, Outcome: TooLarge, Version: a.Version,
		Text: fmt.Sprintf("the value has %d bytes, more than this answer can carry; read it with a program that has "+
			"a copy, or by HTTP", len(a.Value)+len(a.Bytes))})
}

// unescaped are the options with which values come back as they were stored.
var unescaped = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.EscapeForHTML(false))

func encode(v any) []byte { return appendEncoded(nil, v) }

func appendEncoded(to []byte, v any) []byte {
	b := bytes.NewBuffer(to)
	if err := jsonv2.MarshalWrite(b, v, unescaped); err != nil {
		panic("datajson: an answer that is no JSON: " + err.Error()) // value has checked it
	}
	return b.Bytes()
}
