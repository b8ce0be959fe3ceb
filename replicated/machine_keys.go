// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"strconv"

	"evensong/internal/proto/update"
)

// Keyed is an operation that names the keys whose reads it may change. [Object.ReadKey] and [DiskObject.LatestKey] then
// usually wait only for the operations on their key, and for those that name none. With [WithLatest], such reads stay
// local beside steady writes.
//
//	func (t Transfer) EvensongKeys() []string { return []string{t.From, t.To} }
//
// If an operation omits a key, reads of that key can be stale, and Evensong cannot detect it. So name every key whose
// read can have another result after the operation, also through an index, a total or an expiry. If that depends on the
// state, return nil, which stands for all keys. Test your keys with evensongtest.CheckKeys.
//
// You can add the method while programs run. To change which keys it returns, or which keys your reads name, return a
// higher number from Version: see [Machine]. Programs use their keys only while their own version is in force.
type Keyed interface {
	// EvensongKeys must be deterministic. It runs only in the program that calls Do.
	EvensongKeys() []string
}

// hintsOf returns the concatenated hints for the keys of an operation. It is nil if the operation names none.
func hintsOf[Op any](operation Op) (hints []byte) {
	keyed, isKeyed := any(operation).(Keyed)
	if !isKeyed {
		keyed, isKeyed = any(&operation).(Keyed)
	}
	if !isKeyed {
		return nil
	}
	keys := keyed.EvensongKeys()
	if len(keys) == 0 || len(keys) > update.MaxHints {
		return nil
	}
	hints = make([]byte, 0, len(keys)*update.HintBytes)
	for _, key := range keys {
		hint := update.HintOf(key)
		hints = append(hints, hint[:]...)
	}
	return hints
}

// mayBeKeyed reports whether values of a type can have keys. It spares other types the allocations of hintsOf.
func mayBeKeyed[Op any]() bool {
	t := reflect.TypeFor[Op]()
	keyed := reflect.TypeFor[Keyed]()
	return t.Kind() == reflect.Interface || t.Implements(keyed) || reflect.PointerTo(t).Implements(keyed)
}

// maxHintedBytes is the size of the largest entry with hints, so that these never make an update too large.
const maxHintedBytes = update.MaxValue - 16<<10

// Two versions of a machine may name keys differently. So the log has the entry update.NamingKey, with the version
// whose hints it takes. Each transaction with hints checks that entry, and one that writes it counts for all keys. A
// reader relies on its key only if the entry has its own version, and stays the same during the read.

// addHints lets the transaction for an entry name all keys that it changes, or else prepares that for later entries.
func (f *logCopy) addHints(op *operation, e *update.Envelope, hints []byte) {
	isOwnVersion := e.Version == f.programs.supported // otherwise Apply follows other rules than this program's
	fits := len(hints) <= update.MaxHints*update.HintBytes && len(e.Operation) <= maxHintedBytes
	if len(hints) == 0 || !isOwnVersion || !fits {
		return
	}
	naming := f.naming.Load()
	if naming == 0 {
		op.writes = append(op.writes, f.entry(update.WriteEphemeral, update.NamingKey, f.ownNaming()))
		return
	}
	op.checks = append(op.checks, update.Check{Kind: update.Log, Object: f.name, Key: update.NamingKey, Version: naming})
	op.checks = update.AppendHints(op.checks, f.name, hints)
}

func (f *logCopy) ownNaming() []byte { return strconv.AppendInt(nil, int64(f.programs.supported), 10) }

// noteNaming follows update.NamingKey. Call it for each entry that the copy takes.
func (f *logCopy) noteNaming(e *logEntry) {
	switch {
	case e.key == update.NamingKey && !e.deleted && bytes.Equal(e.value, f.ownNaming()):
		f.naming.Store(e.at)
	case e.key == update.NamingKey, e.start:
		f.naming.Store(0)
	}
}

// ReadKey is [Object.Read] for an f that looks only at the part of the state that belongs to a key. It includes all
// operations that ended before the call and that name this key or none: see [Keyed]. It may miss any other operation,
// so the result is stale if f looks at more, or if an operation changes it without naming the key.
func (o *Object[M, Op, R]) ReadKey(ctx context.Context, key string, f func(M)) error {
	err := o.rlockAfter(ctx, o.awaitKey(ctx, key))
	if err != nil {
		return fmt.Errorf("read state machine %q: %w", o.name, err)
	}
	defer o.mu.RUnlock()
	f(o.rules.machine)
	return nil
}

// LatestKey is [DiskObject.Latest] for a query that looks only at the data of a key. It waits for the operations that
// name this key or none: see [Keyed]. Do not use it with free SQL, triggers or cascades, which change rows that no key
// names.
func (o *DiskObject[Op, R]) LatestKey(ctx context.Context, key string) error {
	return o.failure("read", o.copy.explain(o.copy.awaitKey(ctx, key)))
}

// awaitKey is awaitLatest for the operations that name a key, or none.
func (f *logCopy) awaitKey(ctx context.Context, key string) error {
	if naming := f.naming.Load(); naming != 0 {
		hint := update.HintOf(key)
		err := f.awaitHint(ctx, string(hint[:]))
		if err != nil || f.naming.Load() == naming {
			return err
		}
	}
	return f.awaitLatest(ctx)
}

// awaitLatest waits until the copy has applied all operations that ended before this call.
func (f *logCopy) awaitLatest(ctx context.Context) error { return f.awaitHint(ctx, "") }

// awaitHint is awaitLatest for the entries with a hint, and those without any. An empty hint stands for all entries.
//
// A slot can name an update that never reaches this copy. So a reader that is behind waits for the count of the updates
// that are here, and not for a position.
func (f *logCopy) awaitHint(ctx context.Context, hint string) error {
	position, isHere := f.space.latestPosition(f.object, hint, f.progress.appliedBelow()-1)
	if isHere && position < f.progress.appliedBelow() { // loaded again, so that it covers the updates that are here
		return f.unusable()
	}
	if !isHere {
		err := f.space.awaitKey(ctx, f.object, hint)
		if err != nil {
			return err
		}
	}
	return f.reach(ctx)
}
