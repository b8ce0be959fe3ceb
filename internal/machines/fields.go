// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"evensong/internal/shared/statecodec"
)

// Programs of different releases of a service have different types. Their entries and snapshots list the fields, so
// that no operation stops a running copy, and no snapshot drops a stored value.

// fields are the outlines of this program's types, and their differences from the stored state.
type fields struct {
	operation, state         statecodec.Outline // nil: the format is not the default one
	operationText, stateText string
	dropped                  []string // see WithDroppedFields

	stored  statecodec.Outline          // of the last snapshot that had or showed its fields
	lost    []string                    // the fields of the restored snapshot that have values, and that the type lacks
	filled  map[statecodec.FieldID]bool // had values in a snapshot. See storeFilled
	readers map[string]reader           // the other operation types of running copies, by their text

	// These report the fields that have no values in the last writer's snapshot, and in the stored one; nil: not known.
	isEmptyAtWriter, isEmptyAtBase func(statecodec.FieldID) bool
}

// A reader is an operation type that differs from this program's.
type reader struct {
	outline statecodec.Outline
	program string // one that has it
}

func newFields(operation, state statecodec.Outline, dropped []string) fields {
	return fields{operation: operation, state: state, dropped: dropped,
		operationText: operation.String(), stateText: state.String()}
}

// noteMembers updates the readers and the use of batches after a change of the programs' entries.
func (r *replay) noteMembers() {
	r.noteReaders()
	r.noteBatching()
}

// noteReaders collects the operation types of the members, and finds an older program.
func (r *programs) noteReaders() {
	known := r.fields.readers
	r.fields.readers = map[string]reader{}
	for name, m := range r.members {
		if r.fields.operation == nil || m.Operation == "" || m.Operation == r.fields.operationText {
			continue
		}
		outline := known[m.Operation].outline
		if outline == nil {
			outline = statecodec.ParseOutline(m.Operation)
		}
		if outline != nil {
			r.fields.readers[m.Operation] = reader{outline, name}
		}
	}
	r.noteOlder()
	r.hasReaders.Store(len(r.fields.readers) > 0 || r.older != "")
}

// checkReaders refuses an operation that would stop a running copy.
func (f *logCopy) checkReaders(ctx context.Context, operation []byte) error {
	if !f.programs.hasReaders.Load() {
		return nil
	}
	err := f.refuseOlder(ctx)
	if err != nil {
		return err
	}
	var refusal error
	err = f.within(ctx, func() { refusal = f.programs.checkReaders(operation) })
	if refusal == nil {
		return err
	}
	err = f.rlockLatest(ctx) // the other program may have just stopped
	if err != nil {
		return err
	}
	defer f.mu.RUnlock()
	return f.programs.checkReaders(operation)
}

func (r *programs) checkReaders(operation []byte) error {
	if r.older != "" {
		return r.olderError()
	}
	for _, other := range r.fields.readers {
		field := other.outline.UnknownField(operation)
		if field != "" {
			return fmt.Errorf("%w: it sets the field %s, which the program %s lacks; leave the field unset until that "+
				"program is updated or stopped", errors.ErrUnsupported, field, other.program)
		}
	}
	return nil
}

// inspect compares the state type with a snapshot before its restore.
func (r *replay) inspect(s *snapshot) {
	own := &r.fields
	changes := statecodec.Changes{Stored: own.state}
	if own.state != nil && s.info.Shape != r.shape {
		changes = own.changes(s)
	}
	own.stored = changes.Stored
	own.lost = own.withoutDropped(changes.Lost)
}

func (x *fields) withoutDropped(titles []string) []string {
	return slices.DeleteFunc(titles, func(title string) bool { return slices.Contains(x.dropped, title) })
}

// storeFilled has a snapshot written if this program's operations have given a field its first value. Until then only
// the log has that value, so a release without the field would drop it unnoticed.
//
// At Close, a field also counts if a later snapshot has stored it empty. Before that, a field that is empty now and
// then would cause one snapshot after the other.
func (f *machineCopy) storeFilled(ctx context.Context, isClosing bool) {
	select {
	case f.filling <- struct{}{}: // beside mu, it guards fields.filled
		defer func() { <-f.filling }()
		f.isFillDue.Store(false)
	case <-ctx.Done():
		return
	}
	r := f.replay
	search := quickSearch
	if isClosing {
		search = thoroughSearch
	}
	isStored := func(id statecodec.FieldID, _ bool) bool {
		isEmptied := isClosing && r.fields.isEmptyAtBase != nil && r.fields.isEmptyAtBase(id)
		return r.fields.filled[id] && !isEmptied
	}
	var filled map[statecodec.FieldID]bool
	var at uint64
	_, _ = f.look(ctx, func() bool {
		if r.ownAt > r.base.Position {
			filled, at = r.states.filled(search), r.at
			maps.DeleteFunc(filled, isStored)
		}
		return true
	})
	if len(filled) == 0 {
		return
	}
	for range 2 { // a snapshot under way can be too early
		if f.usage().base >= at {
			break
		}
		f.startStoring(f.delegate)
		err := f.waitUntil(ctx, func() bool { return r.writer == "" && !f.storing.Load() })
		if err != nil || f.reach(ctx) != nil {
			return
		}
	}
	if last := f.snapshotError.Load(); last == nil || !Passes(last.err) { // a lasting failure is reported
		_ = f.within(ctx, func() { maps.Copy(r.fields.filled, filled) })
	}
}

// checkDrops fails if this program's snapshot would drop stored values. The restored snapshot may not have had them
// yet.
func (f *machineCopy) checkDrops(ctx context.Context) error {
	own := &f.replay.fields
	var missing []string
	err := f.within(ctx, func() { missing = own.withoutDropped(own.state.Lacks(own.stored)) })
	if len(missing) == 0 {
		return err
	}
	s, err := f.fetch(ctx)
	if errors.Is(err, errDamaged) { // a new snapshot repairs a damaged one
		return nil
	}
	if err != nil {
		return err
	}
	return lossError(own.withoutDropped(own.changes(s).Lost), s.info.Position)
}

func (x *fields) changes(s *snapshot) statecodec.Changes {
	return x.state.Changes(statecodec.ParseOutline(s.info.Fields), s.pieces, s.side.Table)
}

// reportNilMaps logs the maps that a new state has, and the restored one lacks.
func (f *machineCopy) reportNilMaps() {
	for _, title := range f.replay.states.nilMaps() {
		f.warnOnce("a map of a state machine is nil", fmt.Errorf("the constructor makes %s, but the stored state "+
			"has no such map; make it in Apply instead, before its first use", title))
	}
}

// lossError names the fields that have values in the snapshot at a position, and that the type lacks. It is nil if
// there are none.
func lossError(lost []string, at uint64) error {
	if len(lost) == 0 {
		return nil
	}
	quoted := make([]string, len(lost))
	for i, title := range lost {
		quoted[i] = strconv.Quote(title)
	}
	name := lost[0][strings.IndexByte(lost[0], '.')+1:]
	return fmt.Errorf("the snapshot at position %d has values in %s, which this program's type lacks. To keep them, "+
		"run a release that has these fields; after a rename, give the new field a tag such as `json:%q`. To drop "+
		"them, open the space with WithDroppedFields(%s)", at, strings.Join(lost, ", "), name, strings.Join(quoted, ", "))
}

// others returns the sorted names of the other programs with a copy.
func (r *replay) others() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.members)), func(name string) bool { return name == r.self })
}
