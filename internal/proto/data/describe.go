// SPDX-License-Identifier: Apache-2.0

package data

import (
	"time"

	"evensong/internal/proto/binfmt"
)

// Intent is one change that an update asks for.
type Intent struct {
	Write
	Space       string
	Conditional bool // it depends on the versions of keys
}

// Describe returns the changes that an update asks for, in their order. The update of a daemon or a registration has
// none. Dropping a counter is a WriteDelete of the kind Counter.
func Describe(update []byte) (list []Intent) {
	u, err := parse(update)
	if err != nil {
		return nil
	}
	w := Write{Do: WritePut, Kind: u.verb.kind(), Object: string(u.object), Key: string(u.key), Value: u.value, Delta: u.delta}
	switch {
	case u.verb == verbTransact:
		return u.describeWrites()
	case u.verb == verbStore:
		return describeStore(update)
	case u.verb == verbExact:
		return u.describeExact()
	case u.verb == verbAdd:
		w.Do = WriteAdd
	case u.verb.deletes():
		w.Do = WriteDelete
	case u.verb != verbPut && u.verb != verbSwap:
		return nil
	}
	return []Intent{{w, string(u.space), u.verb == verbSwap || u.verb == verbRemove}}
}

func (u *update) describeWrites() (list []Intent) {
	r := binfmt.Reader{Rest: u.value}
	checks := r.Uint16()
	for range checks {
		readCheck(&r)
	}
	for range r.Uint16() {
		var w write
		w.read(&r)
		if r.Short || !w.isValid() {
			return nil
		}
		write := Write{w.do, w.kind, string(w.object), string(w.key), string(w.end), w.value, w.delta,
			time.Duration(w.ttl) * time.Millisecond}
		list = append(list, Intent{write, string(u.space), checks > 0})
	}
	return list
}

// describeExact describes the commit of an exact import as the delete of its space. The importer has the entries.
func (u *update) describeExact() []Intent {
	x, ok := ParseExactStep(u.value)
	if !ok || x.Do != ExactCommit {
		return nil
	}
	return []Intent{{DeleteSpace(), string(u.space), true}}
}

// ParseStore returns the update of the store in an entry of the log; ok is false for other entries.
func ParseStore(update []byte) (_ StoreUpdate, ok bool) {
	u, err := parse(update)
	if err != nil || u.verb != verbStore {
		return StoreUpdate{}, false
	}
	return parseStoreUpdate(u.value)
}

// describeStore returns the puts and deletes in all branches of a transaction of the store, or in an import.
func describeStore(update []byte) (list []Intent) {
	s, _ := ParseStore(update)
	if s.Import != nil {
		for _, k := range s.Import.Keys {
			w := Write{Do: WritePut, Kind: Map, Object: StoreMap, Key: string(k.Key), Value: k.Value, TTL: k.TTL}
			list = append(list, Intent{w, StoreSpace, !s.Import.Replace})
		}
	}
	s.Txn.has(func(op *Op) bool {
		w := Write{Do: WritePut, Kind: Map, Object: StoreMap, Key: string(op.Key), Value: op.Value}
		if op.Kind == OpDelete {
			w.Do = WriteDelete
		}
		if _, end := op.Bounds(); len(op.End) > 0 {
			w.Do, w.End = WriteDeleteRange, string(end)
		}
		if op.Kind == OpPut || op.Kind == OpDelete {
			list = append(list, Intent{w, StoreSpace, len(s.Txn.If) > 0})
		}
		return false
	})
	return list
}
