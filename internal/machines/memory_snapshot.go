// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"maps"
	"slices"
	"sync"

	"evensong/internal/proto/update"
	"evensong/internal/shared/statecodec"
)

// pieceBytes is the size of the pieces in which a space stores a snapshot.
const pieceBytes = 256 << 10

// A snapshot is written by a state machine.
type snapshot struct {
	info   update.SnapshotInfo
	keep   bool
	pieces [][]byte
	hash   hash.Hash
	side   statecodec.Side
	write  func(io.Writer) error // from Freeze; it writes the contents, and must run exactly once
}

// newSnapshot returns an empty snapshot. Without keep, it only computes the hash.
func newSnapshot(keep bool) *snapshot { return &snapshot{keep: keep, hash: sha256.New()} }

// Write implements [io.Writer].
func (s *snapshot) Write(b []byte) (int, error) {
	s.hash.Write(b)
	s.info.Bytes += len(b)
	for rest := b; s.keep && len(rest) > 0; {
		last := len(s.pieces) - 1
		if last < 0 || len(s.pieces[last]) == pieceBytes {
			s.pieces = append(s.pieces, make([]byte, 0, min(s.info.Bytes, pieceBytes)))
			last++
		}
		n := min(len(rest), pieceBytes-len(s.pieces[last]))
		s.pieces[last] = append(s.pieces[last], rest[:n]...)
		rest = rest[n:]
	}
	return len(b), nil
}

// Rewind implements [statecodec.Sink].
func (s *snapshot) Rewind() {
	s.hash.Reset()
	s.info.Bytes = 0
	s.pieces = nil
}

func (s *snapshot) sum() string { return hex.EncodeToString(s.hash.Sum(nil)) }

// sizeOf returns the bytes of a snapshot with its side table.
func sizeOf(i *update.SnapshotInfo) int { return i.Bytes + i.SideBytes }

// hashOf returns the checksum of some pieces.
func hashOf(pieces ...[]byte) string {
	s := newSnapshot(false)
	for _, p := range pieces {
		s.hash.Write(p)
	}
	return s.sum()
}

// reader returns the contents, without the side table.
func (s *snapshot) reader() io.Reader {
	var parts []io.Reader
	r := &sizedReader{}
	for _, p := range s.pieces {
		parts = append(parts, bytes.NewReader(p))
		r.N += int64(len(p))
	}
	r.R = io.MultiReader(parts...)
	return r
}

// A sizedReader tells [statecodec.Load] how large a buffer it needs.
type sizedReader struct{ io.LimitedReader }

// Len returns the number of unread bytes.
func (r *sizedReader) Len() int { return int(r.N) }

// allPieces returns the pieces of the contents, and then those of the side table.
func (s *snapshot) allPieces() [][]byte {
	return slices.AppendSeq(slices.Clip(s.pieces), slices.Chunk(s.side.Table, pieceBytes))
}

// seal completes the description of a snapshot that has all its pieces in memory.
func (s *snapshot) seal() {
	s.info.Pieces = len(s.pieces)
	s.info.Hash = s.sum()
	if len(s.side.Table) > 0 {
		s.info.SideBytes = len(s.side.Table)
		s.info.SidePieces = len(s.allPieces()) - len(s.pieces)
		s.info.SideHash = hashOf(s.side.Table)
	}
}

// snapshot takes a snapshot of the present state. For a machine with Freeze, it only freezes the state, and the caller
// must exclude all readers.
func (r *replay) snapshot() (s *snapshot, err error) {
	s = newSnapshot(true)
	s.info = r.info()
	if r.states.streams {
		s.write, err = r.states.freeze()
		return s, err
	}
	s.side, err = statecodec.Save(r.states.codec, r.states.current.machine, s)
	if err != nil {
		return nil, fmt.Errorf("take a snapshot: %w", err)
	}
	s.seal()
	return s, nil
}

// pieces are the contents of a snapshot's object. They are read once, when the copy is whole.
type pieces struct {
	mu    sync.Mutex
	next  map[string]piece
	shown map[string]piece
}

type piece struct {
	value   []byte // nil: deleted
	version uint64
}

func (p *pieces) Begin() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next = map[string]piece{}
}

func (p *pieces) Set(key, value []byte, version uint64, deleted bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if deleted && len(value) > 0 { // a newer snapshot has replaced these pieces
		maps.DeleteFunc(p.next, func(k string, v piece) bool {
			isInRange := k >= string(key) && k < string(value)
			return isInRange && v.version < version
		})
	}
	if p.next == nil || p.next[string(key)].version >= version {
		return
	}
	v := piece{version: version}
	if !deleted {
		v.value = append([]byte{}, value...)
	}
	p.next[string(key)] = v
}

func (p *pieces) Show() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next != nil {
		p.shown, p.next = p.next, nil
	}
}

func (p *pieces) Stop(error) {}

var errDamaged = errors.New("the snapshot is damaged")

// whole checks the newest snapshot, and hands its pieces over.
func (p *pieces) whole() (*snapshot, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer clear(p.shown)
	s := &snapshot{}
	i := &s.info
	if err := json.Unmarshal(p.shown[update.HeadKey].value, i); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	s.pieces = p.values(i.Position, 0, i.Pieces)
	s.side.Table = slices.Concat(p.values(i.Position, i.Pieces, i.SidePieces)...)
	hasTable := i.SidePieces > 0 || i.SideHash != ""
	isTableDamaged := hasTable && hashOf(s.side.Table) != i.SideHash
	if hashOf(s.pieces...) != i.Hash || isTableDamaged {
		return nil, errDamaged
	}
	return s, nil
}

// values returns some pieces of the snapshot at a position. The caller holds the lock.
func (p *pieces) values(at uint64, first, count int) (list [][]byte) {
	for n := range min(count, len(p.shown)) {
		list = append(list, p.shown[update.PieceKey(at, first+n)].value)
	}
	return list
}
