// SPDX-License-Identifier: Apache-2.0

package data

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"evensong/internal/proto/update"
)

// modelImport is an exact import in the model.
type modelImport struct {
	id       uint64
	machines bool
	ends     uint64 // by the clock
	batches  int
	rest     []ExactEntry // that the importer has not sent
	space    modelSpace   // those that it has. A version of zero and an end are relative to the commit
}

// file returns the entries of a random file in their order.
func (w *modelTest) file(machines bool) (entries []ExactEntry) {
	r := w.r
	for _, name := range []string{"counter0", "counter1", modelLock, "map0", "map1", "state machine0", "state machine1"} {
		kind := map[byte]update.Kind{'c': update.Counter, 'l': update.Map, 'm': update.Map, 's': update.Log}[name[0]]
		if r.IntN(10) == 0 {
			kind = update.Kind(1 + r.IntN(3))
		}
		if r.IntN(2) == 0 || (kind == update.Log && !machines) {
			continue
		}
		keys := map[update.Kind][]string{update.Counter: {""}, update.Map: {"a", "c", "d"},
			update.Log: {"!base", "", ""}}[kind]
		for _, key := range keys {
			e := ExactEntry{Kind: kind, Object: name}
			e.Key = []byte(key)
			e.Value = encodeCount(r.Int64N(100))
			if kind == update.Map && name != modelLock && r.IntN(3) == 0 {
				e.TTL = time.Duration(1+r.IntN(8000)) * time.Millisecond
			}
			entries = append(entries, e)
		}
	}
	return entries
}

// exactStep returns the next step of an import of a space, and applies it to the model.
func (w *modelTest) exactStep(name string) (ExactStep, update.Outcome) {
	m := w.m
	g := m.imports[name]
	switch {
	case g == nil && w.r.IntN(4) == 0:
		return ExactStep{Do: ExactCommit, ID: 1}, update.Conflict
	case g == nil || w.r.IntN(30) == 0:
		g = &modelImport{id: m.at, machines: w.r.IntN(2) == 0, ends: m.begun() + 30000, space: modelSpace{}}
		g.rest = w.file(g.machines)
		step := ExactStep{Do: ExactBegin, ID: g.id, Size: ExactSize(name, slices.Values(g.rest)), Machines: g.machines}
		if step.Size > int64(m.room) && (m.rules < 5 || !g.machines) {
			return step, update.Full
		}
		m.imports[name] = g
		return step, update.Done
	case w.r.IntN(20) == 0:
		return ExactStep{Do: ExactCommit, ID: g.id, Batches: g.batches + 1}, update.Conflict
	case w.r.IntN(20) == 0:
		return ExactStep{Do: ExactCommit, ID: g.id + 1, Batches: g.batches}, update.Conflict
	case w.r.IntN(20) == 0:
		delete(m.imports, name)
		return ExactStep{Do: ExactCancel, ID: g.id}, update.Done
	case len(g.rest) == 0:
		return ExactStep{Do: ExactCommit, ID: g.id, Batches: g.batches}, m.commit(name, g)
	}
	step := ExactStep{Do: ExactAdd, ID: g.id, Batches: g.batches}
	previous := ""
	for more := true; more && len(g.rest) > 0; g.rest = g.rest[1:] {
		e := &g.rest[0]
		step.Entries = AppendExactEntry(step.Entries, e, previous)
		previous = e.Object
		g.add(e, m.at)
		more = w.r.IntN(8) > 0 && (e.Kind != update.Log || len(e.Key) > 0)
	}
	g.batches++
	g.ends = m.begun() + 30000
	return step, update.Done
}

func (g *modelImport) add(e *ExactEntry, at uint64) {
	o := cmp.Or(g.space[e.Object], &modelObject{kind: e.Kind, entries: map[string]modelEntry{}})
	g.space[e.Object] = o
	switch {
	case e.Kind == update.Counter:
		o.count = count(e.Value)
	case len(e.Key) == 0:
		o.entries[fmt.Sprintf("%016x", at)] = modelEntry{value: string(e.Value), version: at}
	default:
		o.entries[string(e.Key)] = modelEntry{value: string(e.Value), ends: uint64(e.TTL.Milliseconds())}
	}
}

// commit replaces a space, unless the file disturbs the data that stays.
func (m *model) commit(name string, g *modelImport) update.Outcome {
	if m.boundedSize(g.space, name) > m.room {
		return update.Full
	}
	sp := m.spaces[name].clone()
	for object, o := range sp {
		if o.kind == update.Log && !g.machines {
			continue
		}
		maps.DeleteFunc(o.entries, func(_ string, e modelEntry) bool {
			isBroken := object == modelLock && e.ends != 0
			return o.kind == update.Log || (e.client == 0 && !isBroken)
		})
		if len(o.entries) == 0 {
			delete(sp, object)
		}
	}
	for _, object := range slices.Sorted(maps.Keys(g.space)) {
		o := g.space[object]
		old := sp[object]
		if old != nil && (old.kind != update.Map || o.kind != update.Map || object == modelLock) {
			return update.Refused
		}
		sp[object] = cmp.Or(old, &modelObject{kind: o.kind, count: o.count, entries: map[string]modelEntry{}})
		if o.kind == update.Counter {
			sp[object].version = m.at
		}
		for key, e := range o.entries {
			e.version = cmp.Or(e.version, m.at)
			if e.ends != 0 {
				e.ends += m.begun()
			}
			sp[object].entries[key] = e
		}
	}
	m.spaces[name] = sp
	m.tidy()
	delete(m.imports, name)
	return update.Done
}

// importStep applies the next step of an exact import. It fails if the answers differ.
func (w *modelTest) importStep(row update.Registration) error {
	w.numbers[row]++
	o := update.Operation{Client: row, Number: w.numbers[row], Confirmed: w.numbers[row] - 1, Space: fmt.Sprint("s", w.r.IntN(2))}
	step, want := w.exactStep(o.Space)
	a := w.apply(o.AppendExact(nil, step.Append(nil)))
	commits := step.Do == ExactCommit && want == update.Done
	if a.Answer.Outcome != want || (a.Unlisted != nil) != commits || len(a.Changes) > 0 {
		return fmt.Errorf("the step %+v is %v with %d changes, want %v", step, a.Answer.Outcome, len(a.Changes), want)
	}
	if !commits {
		return nil
	}
	w.imported++
	maps.DeleteFunc(w.c, func(k [3]string, _ string) bool { return k[0] == a.Unlisted.Space })
	w.s.Objects(o.Space, "", func(object string) bool {
		w.s.Scan(o.Space, object, "", func(key, value []byte, _ uint64) bool {
			w.c[[3]string{o.Space, object, string(key)}] = string(value)
			return true
		})
		return true
	})
	return nil
}
