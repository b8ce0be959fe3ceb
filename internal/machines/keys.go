// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"bytes"
	"context"
	"reflect"
	"strconv"

	"evensong/internal/proto/update"
)

// keyedOperation is replicated.Keyed.
type keyedOperation interface{ EvensongKeys() []string }

// hintsOf returns the concatenated hints for the keys of an operation. It is nil if the operation names none.
func hintsOf[Op any](operation Op) (hints []byte) {
	keyed, isKeyed := any(operation).(keyedOperation)
	if !isKeyed {
		keyed, isKeyed = any(&operation).(keyedOperation)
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
	keyed := reflect.TypeFor[keyedOperation]()
	return t.Kind() == reflect.Interface || t.Implements(keyed) || reflect.PointerTo(t).Implements(keyed)
}

// maxHintedBytes is the size of the largest entry with hints, so that these never make an update too large.
const maxHintedBytes = update.MaxSmallValue - 16<<10

// Two versions of a machine may name keys differently. So the log has the entry update.NamingKey, with the version
// whose hints it takes. Each transaction with hints checks that entry, and one that writes it counts for all keys. A
// reader relies on its key only if the entry has its own version, and stays the same during the read.

// addHints lets the transaction for an entry name all keys that it changes, or else prepares that for later entries.
func (f *logCopy) addHints(checks *[]update.Check, writes *[]update.Write, e *update.Envelope, hints []byte) {
	isOwnVersion := e.Version == f.programs.supported // otherwise Apply follows other rules than this program's
	fits := len(hints) <= update.MaxHints*update.HintBytes && len(e.Operation) <= maxHintedBytes
	if len(hints) == 0 || !isOwnVersion || !fits {
		return
	}
	naming := f.naming.Load()
	if naming == 0 {
		*writes = append(*writes, f.entry(update.WriteEphemeral, update.NamingKey, f.ownNaming()))
		return
	}
	*checks = append(*checks, update.Check{Kind: update.Log, Object: f.name, Key: update.NamingKey, Version: naming})
	*checks = update.AppendHints(*checks, f.name, hints)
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

func (o *Object[M, Op, R]) ReadKey(ctx context.Context, key string, f func(M)) error {
	return o.readAfter(ctx, o.awaitKey(ctx, key), f)
}

func (o *DiskObject[Op, R]) LatestKey(ctx context.Context, key string) error {
	return o.failed("read", o.run.use(ctx, func(f *diskCopy) error { return f.explain(f.awaitKey(ctx, key)) }))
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
	position, isHere := f.object.Position(hint, f.progress.appliedBelow()-1)
	if isHere && position < f.progress.appliedBelow() { // loaded again, so that it covers the updates that are here
		return f.unusable()
	}
	if !isHere {
		err := f.object.AwaitLatest(ctx, hint)
		if err != nil {
			return err
		}
	}
	return f.reach(ctx)
}
