// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// Condition is a version that a key or a counter must have for a transaction.
type Condition struct {
	Map     string  `json:"map,omitempty"`
	Counter string  `json:"counter,omitempty"` // instead of Map and Key
	Key     string  `json:"key,omitempty"`
	Version *uint64 `json:"version,omitempty"` // zero: it does not exist
	Machine bool    `json:"machine,omitempty"` // Map is an object of a state machine
}

// Step is one change of a transaction. Its fields mean the same as those of a request.
type Step struct {
	Do      string          `json:"do"`
	Map     string          `json:"map,omitempty"`
	Counter string          `json:"counter,omitempty"`
	Key     string          `json:"key,omitempty"`
	Value   json.RawMessage `json:"value,omitempty"`
	Bytes   []byte          `json:"bytes,omitzero"`
	TTL     *Seconds        `json:"ttl,omitempty"`
	// Restore lets an import put a permanent entry into the map of a lock: see update.WriteRestore.
	Restore bool `json:"restore,omitempty"`
	// Machine says that Map is an object of a state machine. Imports write its stored form. Without a Key, put appends
	// an operation, and delete deletes the state machine.
	Machine bool `json:"machine,omitempty"`
}

// ParseTransaction reads a transaction for a space. The error is for its sender.
func ParseTransaction(space string, b []byte) (Request, error) {
	r := Request{Do: DoTransact, Space: space}
	err := r.parse(b)
	if r.Do != DoTransact || r.Space != space {
		return r, fmt.Errorf(`omit "do" and "space" here: this is a transaction in the space %q`, space)
	}
	return r, err
}

// length is the greatest length of the JSON arrays that were decoded into it.
type length int

// UnmarshalJSON implements [json.Unmarshaler]. It needs no memory for the elements.
func (n *length) UnmarshalJSON(b []byte) error {
	var elements []struct{}
	_ = json.Unmarshal(b, &elements) // the request's own decoding reports other types
	*n = max(*n, length(len(elements)))
	return nil
}

// checkCounts refuses a request with too many conditions, changes or keys before it is decoded. Each would take up to
// fifty times the bytes of an empty object.
func (r *Request) checkCounts(b []byte) error {
	if bytes.Count(b, []byte(",")) <= 8*(update.MaxChecks+update.MaxWrites) {
		return nil
	}
	var lists struct {
		ID             string
		If, Then, Keys length
	}
	_ = json.NewDecoder(bytes.NewReader(b)).Decode(&lists) // the request's own decoding reports errors
	err := cmp.Or(checkLengths(int(lists.If), int(lists.Then)), checkKeyCount(int(lists.Keys)))
	if err != nil && len(lists.ID) <= maxID {
		r.ID = lists.ID
	}
	return err
}

func checkLengths(conditions, changes int) error {
	switch {
	case conditions > update.MaxChecks:
		return fmt.Errorf(`"if" has %d conditions; at most %d are allowed, so split the transaction`,
			conditions, update.MaxChecks)
	case changes > update.MaxWrites:
		return fmt.Errorf(`"then" has %d changes; at most %d are allowed, so split the transaction`,
			changes, update.MaxWrites)
	}
	return nil
}

// checkTransaction finds the mistakes of a transaction.
func (r *Request) checkTransaction() error {
	switch {
	case r.Map+r.Counter+r.Key != "" || r.Value != nil || r.Bytes != nil:
		return errors.New(`transact takes only "if" and "then"; write each change as an object in "then"`)
	case len(r.Then)+len(r.If) == 0:
		return errors.New(`transact needs "then", a list of changes such as {"do":"put","map":"limits","key":"eu","value":1}`)
	}
	err := checkLengths(len(r.If), len(r.Then))
	if err != nil {
		return err
	}
	for i := range r.If {
		c := &r.If[i]
		err := (&Request{Do: DoGet, Map: c.Map, Counter: c.Counter, Key: c.Key}).check()
		switch {
		case c.Counter == "" && (c.Map == "" || c.Key == ""):
			err = errors.New(`it needs a "map" and a "key", or a "counter"`)
		case err != nil:
		case c.Counter != "" && c.Key != "":
			err = errors.New(`a counter has no "key"`)
		case c.Version == nil:
			err = errors.New(`it needs the "version" from an earlier answer, or 0 if the key must not exist`)
		}
		if err != nil {
			return fmt.Errorf(`condition %d of "if": %w`, i+1, err)
		}
	}
	written := make(map[[3]string]bool, len(r.Then))
	for i := range r.Then {
		q := r.Then[i].request()
		err := r.Then[i].check(&q)
		if name := [3]string{q.Map, q.Counter, q.Key}; err == nil && written[name] {
			err = fmt.Errorf("%s is changed twice; a transaction can change each key and counter once", q.name())
		} else {
			written[name] = true
		}
		if err != nil {
			return fmt.Errorf(`change %d of "then": %w`, i+1, err)
		}
	}
	n := len(r.AppendUpdate(nil, &update.Operation{Space: r.Space}))
	if n > update.MaxUpdate {
		return fmt.Errorf("the transaction has %d bytes; at most %d are allowed", n, update.MaxUpdate)
	}
	return nil
}

// request is the step as a request of its own.
func (s *Step) request() Request {
	r := Request{Do: s.Do, Map: s.Map, Counter: s.Counter, Key: s.Key, Value: s.Value, Bytes: s.Bytes, TTL: s.TTL}
	if s.Machine {
		r.Key = cmp.Or(s.Key, update.PositionKey(0)) // stands for the key that the daemons choose
	}
	r.isOfMachine = s.Machine
	return r
}

// check finds the mistakes of a step, whose request is r.
func (s *Step) check(r *Request) error {
	switch {
	case s.Machine && s.Map == "":
		return errors.New(`"machine" needs the name of a state machine in "map"`)
	case s.Machine && s.TTL != nil, s.Restore && (s.Machine || s.TTL != nil || s.Do != DoPut):
		return errors.New(`"ttl" and "restore" are for a put into a map, and cannot be combined`)
	case s.Do != DoPut && s.Do != DoDelete && s.Do != DoAdd:
		return fmt.Errorf(`"do" cannot be %.30q; use put, delete or add`, s.Do)
	case s.Do == DoDelete && s.Counter != "":
		return errors.New("a transaction cannot delete a counter; send a delete request for it")
	case s.Counter != "" && s.Key != "":
		return errors.New(`a counter has no "key"`)
	}
	return r.check()
}

// appendTransaction appends the request as the operation o.
func (r *Request) appendTransaction(b []byte, o *update.Operation) []byte {
	checks, writes := make([]update.Check, len(r.If)), make([]update.Write, 0, len(r.Then))
	for i := range r.If {
		c := &r.If[i]
		checks[i] = update.Check{Kind: kindOf(c.Counter, c.Machine), Object: c.Map + c.Counter, Key: c.Key, Version: *c.Version}
	}
	for i := range r.Then {
		writes = r.Then[i].appendWrites(writes)
	}
	return o.AppendTransact(b, checks, writes)
}

func (s *Step) appendWrites(writes []update.Write) []update.Write {
	q := s.request()
	w := update.Write{Do: update.WritePut, Kind: kindOf(s.Counter, s.Machine), Object: q.Object(), Key: s.Key}
	whole := s.Machine && s.Key == ""
	switch {
	case s.Do == DoAdd:
		_ = q.check() // it reads the number; checkTransaction has reported errors
		w.Do, w.Delta = update.WriteAdd, q.delta
	case s.Do == DoDelete && whole:
		return append(writes, update.DeleteMachine(s.Map)...)
	case s.Do == DoDelete:
		w.Do = update.WriteDelete
	case whole:
		w.Do, w.Value = update.WriteAppend, q.stored()
	case s.TTL != nil:
		w, _ = q.write()
	case s.Restore:
		w.Do, w.Value = update.WriteRestore, q.stored()
	default:
		w.Value = q.stored()
	}
	return append(writes, w)
}

// kindOf returns the kind of an object. The name of the counter is empty for a map.
func kindOf(counter string, machine bool) update.Kind {
	switch {
	case counter != "":
		return update.Counter
	case machine:
		return update.Log
	}
	return update.Map
}

// transactionOutcome returns the answer to a transaction that changed nothing.
func (r *Request) transactionOutcome(s *data.State, a data.Answer) Answer {
	switch a.Outcome {
	case update.Conflict:
		for i := range r.If {
			c := &r.If[i]
			q := Request{Space: r.Space, Map: c.Map, Counter: c.Counter, Key: c.Key}
			if _, version := s.Value(q.Space, q.Object(), q.Key); version != *c.Version {
				return q.conflict(version)
			}
		}
		return Answer{Outcome: Conflict, Text: "a key has changed; read the keys again"}
	case update.WrongKind:
		for i := range r.If {
			q := &Request{Space: r.Space, Map: r.If[i].Map, Counter: r.If[i].Counter}
			if !r.If[i].Machine && q.isWrongKind(s) {
				return q.wrongKind(s)
			}
		}
		for i := range r.Then {
			q := &Request{Space: r.Space, Map: r.Then[i].Map, Counter: r.Then[i].Counter}
			if !r.Then[i].Machine && q.isWrongKind(s) {
				return q.wrongKind(s)
			}
		}
		return Answer{Outcome: WrongKind, Text: "an object of the transaction is of another kind"}
	default: // frozen; the value names the object
		return Answer{Outcome: Frozen, Text: fmt.Sprintf("an object accepts no more operations, because an operation failed on all daemons: %s", a.Value)}
	}
}

// isWrongKind reports whether the object exists, and is of another kind than the request says.
func (r *Request) isWrongKind(s *data.State) bool {
	kind := kindOf(r.Counter, false)
	return cmp.Or(s.Kind(r.Space, r.Object()), kind) != kind
}
