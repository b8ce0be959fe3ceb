// SPDX-License-Identifier: Apache-2.0

package wal

import "encoding/binary"

const (
	// fillerBytes bounds the filler after the last record.
	fillerBytes = bufferBytes
	// largeRecord is the size from which on a record gets no filler. Writing its bytes twice would cost too much.
	largeRecord = fillerBytes / 4
)

// SetFilling says whether Write may put filler after a record. That takes up to 256 KiB, and makes later syncs faster.
func (l *Log) SetFilling(on bool) { l.filling = on }

// fill writes filler after a record that has used up the last one. The sync of that record covers it, so filler is torn
// only when a record could be. A segment at most doubles, because the filler of a crashed daemon stays on disk.
func (l *Log) fill(h *recordHeader) {
	from := l.file.size
	to := min((from+min(from, fillerBytes))&^7, l.limit)
	if !l.filling || h.length >= largeRecord || from < l.filled || from >= to {
		return
	}
	b := l.buf.AvailableBuffer()
	for at := from &^ 7; at < to; at += 8 {
		b = binary.BigEndian.AppendUint64(b, fillerWord(h.marker, at/8))
	}
	// A full disk must not fail a record that fits. A part of the filler is valid, and the sync reports other errors.
	n, _ := l.file.WriteAt(b[from%8:][:to-from], int64(from))
	l.filled = from + uint64(n)
}

// cutFiller removes the filler from the last segment. If it stays, it does no harm.
func (l *Log) cutFiller() {
	if l.filled > l.file.size {
		l.written.setFiller(0, 0)
		_ = l.file.Truncate(int64(l.file.size))
	}
	l.filled = 0
}

// fillerWord returns the eight bytes of filler with this index in a segment. They depend on segment and place, so a
// misplaced block is no filler. No byte is zero, and none equals the first byte of a record. So neither a zeroed record
// nor the shortest part of one is filler.
func fillerWord(marker, index uint64) uint64 {
	const odd, lowBits = 0x9e3779b97f4a7c15, 0x0101010101010101
	w := (marker + index) * odd
	w = (w ^ w>>32) * odd
	return w&^(lowBits<<7) | (^marker>>63)*(lowBits<<7) | lowBits
}

// beforeFiller returns the length of b without the filler at its end. b begins at this offset of a segment.
func beforeFiller(b []byte, marker, offset uint64) int {
	for n := len(b); n > 0; n-- {
		if at := offset + uint64(n-1); b[n-1] != byte(fillerWord(marker, at/8)>>(56-at%8*8)) {
			return n
		}
	}
	return 0
}
