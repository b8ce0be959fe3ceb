// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"sync"

	"evensong/internal/proto/data"
)

// pieceBytes is the size of the pieces in which a space stores a snapshot.
const pieceBytes = 256 << 10

// A snapshot is written by a state machine.
type snapshot struct {
	info   data.SnapshotInfo
	keep   bool
	pieces [][]byte
	hash   hash.Hash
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
			s.pieces = append(s.pieces, nil)
			last++
		}
		n := min(len(rest), pieceBytes-len(s.pieces[last]))
		s.pieces[last] = append(s.pieces[last], rest[:n]...)
		rest = rest[n:]
	}
	return len(b), nil
}

func (s *snapshot) sum() string { return hex.EncodeToString(s.hash.Sum(nil)) }

// snapshot takes a snapshot of the present state.
func (r *replay) snapshot() (*snapshot, error) {
	s := newSnapshot(true)
	if err := r.save(s); err != nil {
		return nil, fmt.Errorf("take a snapshot: %w", err)
	}
	i := r.info()
	i.Bytes, i.Pieces, i.Hash = s.info.Bytes, len(s.pieces), s.sum()
	s.info = i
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

func (p *pieces) begin() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next = map[string]piece{}
}

func (p *pieces) set(key, value []byte, version uint64, deleted bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next == nil || p.next[string(key)].version >= version {
		return
	}
	v := piece{version: version}
	if !deleted {
		v.value = append([]byte{}, value...)
	}
	p.next[string(key)] = v
}

func (p *pieces) show() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next != nil {
		p.shown, p.next = p.next, nil
	}
}

func (p *pieces) stop(error) {}

var errDamaged = errors.New("the snapshot is damaged")

func (p *pieces) whole() (*data.SnapshotInfo, io.Reader, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := &data.SnapshotInfo{}
	if err := json.Unmarshal(p.shown[data.HeadKey].value, i); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	s := newSnapshot(false)
	var parts []io.Reader
	for n := range i.Pieces {
		b := p.shown[data.PieceKey(i.Position, n)].value
		s.Write(b)
		parts = append(parts, bytes.NewReader(b))
	}
	if s.sum() != i.Hash {
		return nil, nil, errDamaged
	}
	return i, io.MultiReader(parts...), nil
}
