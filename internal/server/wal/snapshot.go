// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"

	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

const (
	snapshotLine = "evensong snap 1\n"
	snapshotHead = len(snapshotLine) + 44
)

// snapshotID is the position of a snapshot in an epoch.
type snapshotID struct {
	epoch update.Epoch
	at    update.Position
}

func (p snapshotID) name() string { return fmt.Sprintf("snapshot-%016x-%016x", p.epoch, p.at) }

// A snapshot replaces the entries before a position. Its file is complete when it has its final name.
//
//	"evensong snap 1\n" · daemon 8 · epoch 8 · position 8 · length of the list 8 · length of the state 8 ·
//	checksum of the state 4 · list · checksum of all before it 4 · state
//	list   since 8 · count 1 · per voter: id 8, length of the name 1, name

// Snapshot writes a snapshot, and returns when it is on disk. It may run beside all other methods. The log uses it from
// the call of Compact on.
func (l *Log) Snapshot(epoch update.Epoch, s *replica.Snapshot) error {
	p := snapshotID{epoch, s.At}
	defer l.attempts.add(p)
	list := s.List.Append(nil)
	b := appendWords([]byte(snapshotLine), l.id, uint64(epoch), uint64(s.At), uint64(len(list)), uint64(s.Length))
	_, check := measure(castagnoli, s.State)
	b = binary.BigEndian.AppendUint32(b, check)
	b = append(b, list...)
	check = sum(b)
	err := l.writeLineage(p, check, s.Lineage)
	if err == nil {
		err = l.replace(p.name(), append([][]byte{binary.BigEndian.AppendUint32(b, check)}, s.State...)...)
	}
	if err != nil {
		return fmt.Errorf("write a snapshot of replicated data: %w", err)
	}
	return nil
}

// attempts lists the snapshots whose files Snapshot may have left. The log never begins with one that has failed, or
// that a later one has overtaken before the call of Compact.
type attempts struct {
	mu   sync.Mutex
	list []snapshotID
}

func (a *attempts) add(p snapshotID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.list = append(a.list, p)
}

// takeUseless removes and returns the snapshots that are no later start for a log.
func (a *attempts) takeUseless(start snapshotID, all bool) (useless []snapshotID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.list = slices.DeleteFunc(a.list, func(p snapshotID) bool {
		later := !all && p.epoch == start.epoch && p.at > start.at
		if !later {
			useless = append(useless, p)
		}
		return !later
	})
	return useless
}

// readSnapshot reads the snapshot at the beginning of the log.
func (l *Log) readSnapshot(p snapshotID) (*replica.Snapshot, error) {
	pieces, err := readPieces(l.dir, p.name())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%w: %s is missing", ErrDamaged, p.name())
	case err != nil:
		return nil, fmt.Errorf("cannot read the replicated data: %w", err)
	}
	b := pieces[0]
	s, check, ok := l.parseSnapshot(b, pieces[1:], p)
	if ok && string(b[:len(snapshotLine)]) == snapshotLine {
		l.written.add(p.name(), pieces...)
		s.Lineage, err = l.readLineage(p, check)
		return s, err
	}
	if !ok && hasLaterVersion(b, snapshotLine) {
		return nil, ErrNewer
	}
	return nil, fmt.Errorf("%w: %s is damaged", ErrDamaged, p.name())
}

// parseSnapshot reads a snapshot as if its first line were right. check is the checksum that covers all of the file.
// The first piece, b, has all that precedes the state.
func (l *Log) parseSnapshot(b []byte, rest [][]byte, p snapshotID) (s *replica.Snapshot, check uint32, ok bool) {
	if len(b) < snapshotHead+4 {
		return nil, 0, false
	}
	var v [5]uint64
	for i := range v {
		v[i] = binary.BigEndian.Uint64(b[len(snapshotLine)+8*i:])
	}
	if v[3] > uint64(len(b)-snapshotHead-4) {
		return nil, 0, false
	}
	end := snapshotHead + int(v[3])
	state := append([][]byte{b[end+4:]}, rest...)
	length, stateSum := measure(castagnoli, state)
	check = sumAs(snapshotLine, b[:end])
	list, ok := replica.ParseList(b[snapshotHead:end])
	isOurs := ok && v[0] == l.id && (snapshotID{update.Epoch(v[1]), update.Position(v[2])}) == p
	if !isOurs || check != binary.BigEndian.Uint32(b[end:]) ||
		v[4] != length || stateSum != binary.BigEndian.Uint32(b[snapshotHead-4:]) {
		return nil, 0, false
	}
	return &replica.Snapshot{At: p.at, List: list, State: state, Length: int(length)}, check, true
}
