// SPDX-License-Identifier: Apache-2.0

package data

import (
	"time"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

// Intent is one change that an update asks for.
type Intent struct {
	update.Write
	Space       string
	Conditional bool // it depends on the versions of keys
}

// Describe returns the changes that an update asks for, in their order. The update of a daemon or a registration has
// none. Dropping a counter is a WriteDelete of the kind Counter.
func Describe(encoded []byte) (list []Intent) {
	u, err := update.Parse(encoded)
	if err != nil {
		return nil
	}
	w := update.Write{Do: update.WritePut, Kind: u.Verb.Kind(), Object: string(u.Object), Key: string(u.Key), Value: u.Value, Delta: u.Delta}
	switch {
	case u.Verb == update.VerbTransact:
		return describeWrites(&u)
	case u.Verb == update.VerbStore:
		return describeStore(encoded)
	case u.Verb == update.VerbExact:
		return describeExact(&u)
	case u.Verb == update.VerbAdd:
		w.Do = update.WriteAdd
	case u.Verb.Deletes():
		w.Do = update.WriteDelete
	case u.Verb != update.VerbPut && u.Verb != update.VerbSwap:
		return nil
	}
	return []Intent{{w, string(u.Space), u.Verb == update.VerbSwap || u.Verb == update.VerbRemove}}
}

func describeWrites(u *update.Parsed) (list []Intent) {
	r := binfmt.Reader{Rest: u.Value}
	checks := r.Uint16()
	for range checks {
		update.ReadCheck(&r)
	}
	for range r.Uint16() {
		var w update.ParsedWrite
		w.Read(&r)
		if r.Short || !w.IsValid() {
			return nil
		}
		write := update.Write{Do: w.Do, Kind: w.Kind, Object: string(w.Object), Key: string(w.Key), End: string(w.End),
			Value: w.Value, Delta: w.Delta,
			TTL: time.Duration(w.TTL) * time.Millisecond}
		list = append(list, Intent{write, string(u.Space), checks > 0})
	}
	return list
}

// describeExact describes the commit of an exact import as the delete of its space. The importer has the entries.
func describeExact(u *update.Parsed) []Intent {
	x, ok := ParseExactStep(u.Value)
	if !ok || x.Do != ExactCommit {
		return nil
	}
	return []Intent{{update.DeleteSpace(), string(u.Space), true}}
}

// ParseStore returns the update of the store in an entry of the log; ok is false for other entries.
func ParseStore(encoded []byte) (_ StoreUpdate, ok bool) {
	u, err := update.Parse(encoded)
	if err != nil || u.Verb != update.VerbStore {
		return StoreUpdate{}, false
	}
	return parseStoreUpdate(u.Value)
}

// describeStore returns the puts and deletes in all branches of a transaction of the store, or in an import.
func describeStore(encoded []byte) (list []Intent) {
	s, _ := ParseStore(encoded)
	if s.Import != nil {
		for _, k := range s.Import.Keys {
			w := update.Write{Do: update.WritePut, Kind: update.Map, Object: update.StoreMap, Key: string(k.Key),
				Value: k.Value, TTL: k.TTL}
			list = append(list, Intent{w, update.StoreSpace, !s.Import.Replace})
		}
	}
	s.Txn.has(func(op *Op) bool {
		w := update.Write{Do: update.WritePut, Kind: update.Map, Object: update.StoreMap, Key: string(op.Key),
			Value: op.Value}
		if op.Kind == OpDelete {
			w.Do = update.WriteDelete
		}
		if _, end := op.Bounds(); len(op.End) > 0 {
			w.Do, w.End = update.WriteDeleteRange, string(end)
		}
		if op.Kind == OpPut || op.Kind == OpDelete {
			list = append(list, Intent{w, update.StoreSpace, len(s.Txn.If) > 0})
		}
		return false
	})
	return list
}
