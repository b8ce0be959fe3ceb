// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"fmt"
	"slices"

	"evensong/internal/proto/update"
)

const (
	// uploadWindow is how many pieces travel at once. The program's operations queue behind them.
	uploadWindow = 4
	// checkBytes is how much a stream writes at most before it asks for the free capacity again.
	checkBytes = 4 << 20
)

// An upload stores the pieces of a snapshot, while this program is the writer. After an error it stores no more.
type upload struct {
	*machineCopy
	position uint64
	pieces   int // pieces sent so far
	sent     int // bytes sent so far
	pending  int // pieces without an answer
	answers  chan error
	err      error

	allowed int // bytes that may be sent before the next check of the capacity
	reserve int // bytes that a stream leaves to other updates
}

// upload stores the contents of a snapshot. It restores the default format once as a test.
func (f *machineCopy) upload(s *snapshot) error {
	u := &upload{machineCopy: f, position: s.info.Position, answers: make(chan error, uploadWindow)}
	free := u.prepare()
	if s.write != nil {
		u.reserve = min(spareBytes, max(free, 0)/8)
		return u.stream(s)
	}
	if u.err != nil {
		return u.err
	}
	if sizeOf(&s.info) > free {
		return f.noRoom(sizeOf(&s.info))
	}
	if !f.replay.states.areLinked { // otherwise beginSnapshot has verified it
		u.err = f.replay.states.verify(s)
	}
	for _, piece := range s.allPieces() {
		u.put(piece)
	}
	u.await(0)
	return u.err
}

// prepare removes the pieces that a crashed writer has left, and returns the free capacity.
func (u *upload) prepare() (free int) {
	orphans := u.dropPieces(min(u.usage().base+1, u.position), u.position)
	_, u.err = u.space.host.Transact(u.space.ctx, u.writes(u.position), []update.Write{orphans})
	return u.free()
}

// free returns how many more bytes fit into the data.
func (u *upload) free() (bytes int) {
	u.await(0)
	if u.err == nil {
		bytes, u.err = u.measureBeside(u.sent)
	}
	return bytes
}

// put sends the next piece.
func (u *upload) put(piece []byte) {
	u.await(uploadWindow - 1)
	u.err = cmp.Or(u.err, u.why())
	if u.err != nil {
		return
	}
	w := u.piece(u.position, u.pieces, piece)
	u.pieces++
	u.sent += len(piece)
	u.pending++
	go func() {
		_, err := u.space.host.Transact(u.space.ctx, u.writes(u.position), []update.Write{w})
		u.answers <- err
	}()
}

// await waits until at most so many pieces have no answer.
func (u *upload) await(pending int) {
	for ; u.pending > pending; u.pending-- {
		u.err = cmp.Or(u.err, <-u.answers)
	}
}

// checkCapacity fails the upload unless a further piece fits beside the reserve. Other updates use the same capacity,
// so the checks become more frequent toward its end.
func (u *upload) checkCapacity(bytes int) {
	if u.sent+bytes <= u.allowed {
		return
	}
	free := u.free() - u.reserve
	u.allowed = u.sent + min(checkBytes, free/4)
	if u.err == nil && bytes > free {
		u.err = u.noRoom(u.sent + bytes)
	}
}

// stream passes the output of Freeze to the daemons, piece by piece. It runs that function also after an error,
// so that the function can release the frozen state.
func (u *upload) stream(s *snapshot) error {
	out := &stream{upload: u, buffer: s}
	err := s.write(out)
	if err != nil {
		u.err = cmp.Or(u.err, fmt.Errorf("take a snapshot: %w", err))
	}
	out.flush(0)
	u.await(0)
	s.info.Pieces = u.pieces
	s.info.Hash = s.sum()
	return u.err
}

// A stream is the writer for the function from Freeze.
type stream struct {
	upload *upload
	buffer *snapshot // has the pieces that were not sent yet
}

// Write implements [io.Writer].
func (s *stream) Write(b []byte) (n int, err error) {
	for part := range slices.Chunk(b, pieceBytes) {
		if s.upload.err != nil {
			break
		}
		_, _ = s.buffer.Write(part) // it cannot fail
		n += len(part)
		s.flush(1)
	}
	return n, s.upload.err
}

// flush sends the buffered pieces, except for the last keep of them.
func (s *stream) flush(keep int) {
	u := s.upload
	for len(s.buffer.pieces) > keep && u.err == nil {
		piece := s.buffer.pieces[0]
		s.buffer.pieces = slices.Delete(s.buffer.pieces, 0, 1)
		u.checkCapacity(len(piece))
		u.put(piece)
	}
}
