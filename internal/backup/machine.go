// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/shared/dataclient"
)

// A backup has a state machine in its stored form: a snapshot, and the operations after it. That form has positions of
// the order, which mean nothing in other data. So an import puts the snapshot before all positions, and appends the
// operations again. It needs no program, and never decodes a state or an operation.

// storedMachines has the entries of state machines, by object and key.
type storedMachines map[string]map[string][]byte

func (s storedMachines) add(l *datajson.Line) {
	if s[l.Map] == nil {
		s[l.Map] = map[string][]byte{}
	}
	s[l.Map][l.Key] = append([]byte{}, l.Value...)
}

// machine is a state machine without positions.
type machine struct {
	name       string
	base       []byte   // describes the snapshot; nil: no program has written one yet
	version    []byte   // the value of VersionKey; nil: there is none
	copies     []byte   // the value of disklog.CopiesKey; nil: there is none
	pieces     [][]byte // of the state, and then of its side table
	operations [][]byte
	damage     error // its entries make no state machine
	isOnDisk   bool  // it is the complete log of a disk machine
	hasOrigin  bool  // a disk machine has begun this log
}

var (
	errPartial   = errors.New("an import has not finished it")
	errMeanwhile = errors.New("another program has opened or deleted it meanwhile")
)

// assemble returns the state machines, by name.
func (s storedMachines) assemble() (all []*machine) {
	for _, name := range slices.Sorted(maps.Keys(s)) {
		log := s[name]
		if log[update.BornKey] == nil {
			continue // it has the pieces of a snapshot
		}
		m := &machine{name: name, version: log[update.VersionKey], copies: log[disklog.CopiesKey], damage: errPartial}
		m.isOnDisk = disklog.IsBase(log[update.BaseKey])
		m.hasOrigin = log[disklog.OriginKey] != nil
		if string(log[update.BaseKey]) != update.Importing {
			m.damage = errors.Join(m.readSnapshot(log[update.BaseKey], s[name+update.SnapshotSuffix]), m.readOperations(log))
		}
		all = append(all, m)
	}
	return all
}

func (s storedMachines) byName() map[string]*machine {
	all := map[string]*machine{}
	for _, m := range s.assemble() {
		all[m.name] = m
	}
	return all
}

func (m *machine) readSnapshot(base []byte, pieces map[string][]byte) error {
	if base == nil {
		return nil
	}
	var info update.SnapshotInfo
	err := json.Unmarshal(base, &info)
	if err != nil {
		return err
	}
	hash := m.readPieces(pieces, info.Position, info.Pieces)
	if len(m.pieces) != info.Pieces || hash != info.Hash {
		return errors.New("its snapshot has another checksum")
	}
	hash = m.readPieces(pieces, info.Position, info.SidePieces)
	hasSide := info.SidePieces != 0 || info.SideHash != ""
	if hasSide && (len(m.pieces)-info.Pieces != info.SidePieces || hash != info.SideHash) {
		return errors.New("the side table of its snapshot has another checksum")
	}
	info.Position = update.FirstPosition
	m.base, err = json.Marshal(&info)
	return err
}

// readPieces takes the next pieces of the snapshot at a position, at most count, and returns their checksum.
func (m *machine) readPieces(pieces map[string][]byte, at uint64, count int) string {
	sum := sha256.New()
	for range min(count, len(pieces)) {
		piece := pieces[update.PieceKey(at, len(m.pieces))]
		m.pieces = append(m.pieces, piece)
		sum.Write(piece)
	}
	return hex.EncodeToString(sum.Sum(nil))
}

func (m *machine) readOperations(log map[string][]byte) error {
	for _, key := range slices.Sorted(maps.Keys(log)) {
		if key[0] == '!' {
			continue
		}
		e, err := update.ParseEnvelope(log[key])
		if err != nil {
			return advice.Errorf("operation %s: %w", key, err)
		}
		if e.Number != 0 { // otherwise it has only results
			e.Results = update.Results{}
			for _, single := range e.Singles { // a file from a command of 0.5.0 can have batches
				m.operations = append(m.operations, single.Append(nil))
			}
		}
	}
	return nil
}

// withoutBatches returns a page with a line for each operation of a batch.
func withoutBatches(lines []byte) (rewritten []byte) {
	if !bytes.Contains(lines, []byte(`{"machine":`)) {
		return lines
	}
	for line := range bytes.Lines(lines) {
		l, e := parseBatch(line)
		if e.Batched == 0 {
			rewritten = append(rewritten, line...)
			continue
		}
		key := l.Key
		for i, single := range e.Singles {
			l.Key, l.Value = update.ExportKey(key, i), single.Append(nil)
			rewritten = l.Append(rewritten)
		}
	}
	return rewritten
}

// parseBatch reads a line that has an operation. For any other line, also a damaged one, e.Batched is zero.
func parseBatch(line []byte) (l datajson.Line, e update.Envelope) {
	_, key, _ := bytes.Cut(line, []byte(`,"key":"`))
	hasPosition := bytes.IndexByte(key, '"') == update.PositionDigits && key[0] != '!'
	if !hasPosition || !bytes.HasPrefix(line, []byte(`{"machine":`)) {
		return l, e
	}
	l, err := datajson.ParseLine(line)
	if err == nil {
		e, err = update.ParseEnvelope(l.Value)
	}
	if err != nil {
		return l, update.Envelope{}
	}
	return l, e
}

func (m *machine) equal(o *machine) bool {
	return m.damage == nil && bytes.Equal(m.base, o.base) && slices.EqualFunc(m.operations, o.operations, bytes.Equal)
}

// writeMachines writes the state machines that are missing or differ, and returns their number.
func (r *restore) writeMachines(ctx context.Context, t Target) (written int, err error) {
	for _, m := range r.machines {
		old := r.found[m.name]
		if old != nil && old.equal(m) {
			continue
		}
		err := m.write(ctx, t, r.name, old)
		if errors.Is(err, errMeanwhile) {
			err = advice.Errorf("%w; stop that program, and add %s", err, advice.Replace)
		}
		if err != nil {
			return written, advice.Errorf("state machine %q: %w", m.name, err)
		}
		written++
	}
	return written, nil
}

// removal returns the requests that delete a machine of the space. They fail if a disk machine has begun under its name
// since the comparison.
func (m *machine) removal(space string) (requests []datajson.Request) {
	mark := put(m.name, update.BaseKey, []byte(update.Importing))
	remove := datajson.Step{Do: datajson.DoDelete, Map: m.name, Machine: true}
	for _, step := range []datajson.Step{mark, remove} { // copies stop at the mark, and report an import
		q := datajson.Request{Do: datajson.DoTransact, Space: space, Then: []datajson.Step{step}}
		if !m.hasOrigin { // an interrupted import of 0.7.0 can leave its mark in a log that has begun
			q.If = []datajson.Condition{{Map: m.name, Machine: true, Key: disklog.OriginKey, Version: new(uint64)}}
		}
		requests = append(requests, q)
	}
	return requests
}

// needUndisturbed is needDone for a transaction of a state machine.
func needUndisturbed(_ *datajson.Request, a *datajson.Answer) error {
	if a.Outcome == datajson.Conflict {
		return errMeanwhile
	}
	return dataclient.Outcome(a)
}

// write writes a state machine in place of old, which may be nil. Until the last transaction, programs cannot open it,
// and a further import begins again.
func (m *machine) write(ctx context.Context, t Target, space string, old *machine) error {
	var born uint64 // each transaction depends on it
	transact := func(steps ...datajson.Step) datajson.Request {
		same := datajson.Condition{Map: m.name, Machine: true, Key: update.BornKey, Version: new(born)}
		return datajson.Request{Do: datajson.DoTransact, Space: space, If: []datajson.Condition{same}, Then: steps}
	}

	// The requests travel together, so that a program has little time to begin a fresh state between them.
	var first []datajson.Request
	mark := put(m.name, update.BaseKey, []byte(update.Importing))
	if old != nil {
		first = old.removal(space)
	}
	first = append(first, transact(put(m.name, update.BornKey, nil), mark))
	err := t.AskAll(ctx, slices.Values(first), func(q *datajson.Request, a *datajson.Answer) error {
		born = max(born, a.Version)
		return needUndisturbed(q, a)
	})
	if err != nil {
		return err
	}

	// A transaction can append one operation. The daemon keeps the order of a session's requests.
	err = t.AskAll(ctx, func(yield func(datajson.Request) bool) {
		for i, piece := range m.pieces {
			if !yield(transact(put(m.name+update.SnapshotSuffix, update.PieceKey(update.FirstPosition, i), piece))) {
				return
			}
		}
		for _, operation := range m.operations {
			if !yield(transact(put(m.name, "", operation))) {
				return
			}
		}
	}, needUndisturbed)
	if err != nil {
		return err
	}

	last := transact(put(m.name+update.SnapshotSuffix, update.HeadKey, m.base), put(m.name, update.BaseKey, m.base))
	if m.base == nil {
		unmark := datajson.Step{Do: datajson.DoDelete, Map: m.name, Machine: true, Key: update.BaseKey}
		last = transact(unmark, put(m.name, update.WantedKey, nil))
	}
	if m.version != nil {
		last.Then = append(last.Then, put(m.name, update.VersionKey, m.version))
	}
	if m.copies != nil {
		last.Then = append(last.Then, put(m.name, disklog.CopiesKey, m.copies))
	}
	return t.AskAll(ctx, slices.Values([]datajson.Request{last}), needUndisturbed)
}

// put returns the step that writes an entry of a state machine. Without a key, it appends an operation.
func put(object, key string, value []byte) datajson.Step {
	return datajson.Step{Do: datajson.DoPut, Map: object, Machine: true, Key: key, Bytes: append([]byte{}, value...)}
}
