// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"evensong/internal/proto/data"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// The file "dropped" is the last trace of updates that have left the log. It is a sequence of items, the oldest first.
// Each item has its own checksum, so damage costs only the items that it hits.
//
//	item   "drop" · 1 for a tail, else 0: 1 · epoch 8 · position 8 · length 4 · bytes · checksum 4
const (
	droppedFile = "dropped"
	itemMark    = "drop"
	itemHead    = len(itemMark) + 21
	itemExtra   = itemHead + 4
	// droppedBytes bounds the file. The oldest items go first. If one write drops more, the file has its first items.
	droppedBytes = data.MaxLargeUpdate + 1<<20
)

// Dropped is an update that has left the log, or a tail.
type Dropped struct {
	Epoch    update.Epoch
	Position update.Position // in its log. That of a tail is zero if the head of its record is damaged
	Tail     bool            // Bytes are the remains of a record, not an update
	Bytes    []byte
}

// tailOf returns the item for the bytes after the last good record.
func tailOf(rest []byte, last *record) *Dropped {
	d := &Dropped{Epoch: last.epoch, Tail: true, Bytes: bytes.Clone(rest[:min(len(rest), droppedBytes-itemExtra)])}
	if h, ok := parseHead(rest, last.marker); ok {
		d.Epoch, d.Position = h.epoch, h.from
	}
	return d
}

// Updates returns the update, or those that can be read in a tail. No checksum confirms these.
func (d Dropped) Updates() (list []replica.Dropped) {
	if !d.Tail {
		return []replica.Dropped{{Epoch: d.Epoch, Position: d.Position, Update: d.Bytes}}
	}
	r := record{recordHeader{epoch: d.Epoch, from: d.Position}, d.Bytes[min(len(d.Bytes), recordHeaderBytes):]}
	return r.updates()
}

// updates returns the entries of a record that are updates.
func (r *record) updates() (list []replica.Dropped) {
	position := r.from
	for e := range r.change(0).Entries {
		if len(e) == 0 {
			break // the disk has not written this part
		}
		if e[0] == 0 { // the kind of an entry with an update
			list = append(list, replica.Dropped{Epoch: r.epoch, Position: position, Update: e[1:]})
		}
		position++
	}
	return list
}

func (d Dropped) encode() []byte {
	b := append(make([]byte, 0, itemExtra+len(d.Bytes)), itemMark+"\x00"...)
	if d.Tail {
		b[len(itemMark)] = 1
	}
	b = appendWords(b, uint64(d.Epoch), uint64(d.Position))
	b = append(binary.BigEndian.AppendUint32(b, uint32(len(d.Bytes))), d.Bytes...)
	return binary.BigEndian.AppendUint32(b, sum(b))
}

func decodeItem(b []byte) Dropped {
	fields := b[len(itemMark):]
	return Dropped{
		Tail: fields[0] == 1, Epoch: update.Epoch(binary.BigEndian.Uint64(fields[1:])), Position: update.Position(binary.BigEndian.Uint64(fields[9:])),
		Bytes: b[itemHead : len(b)-4],
	}
}

// splitItems returns the intact items of the file, and reports whether it has nothing else.
func splitItems(b []byte) (items [][]byte, intact bool) {
	intact = true
	for len(b) > 0 {
		if len(b) >= itemExtra && bytes.HasPrefix(b, []byte(itemMark)) {
			n := uint64(itemExtra) + uint64(binary.BigEndian.Uint32(b[itemHead-4:]))
			if n <= uint64(len(b)) && endsWithSum("", b[:n]) {
				items, b = append(items, b[:n]), b[n:]
				continue
			}
		}
		intact, b = false, b[1:]
	}
	return items, intact
}

// keepDropped adds the tail and these updates to the file, unless an earlier attempt has done so.
func (l *Log) keepDropped(updates []replica.Dropped) error {
	if l.tail == nil && len(updates) == 0 {
		return nil
	}
	var fresh [][]byte
	room := droppedBytes
	isFresh := map[string]bool{}
	add := func(d Dropped) {
		if itemExtra+len(d.Bytes) <= room {
			item := d.encode()
			fresh, room, isFresh[string(item)] = append(fresh, item), room-len(item), true
		}
	}
	if l.tail != nil {
		add(*l.tail)
	}
	for _, u := range updates {
		add(Dropped{Epoch: u.Epoch, Position: u.Position, Bytes: u.Update})
	}
	file, err := readFile(l.dir, droppedFile)
	if err != nil {
		return err
	}
	old, _ := splitItems(file)
	old = slices.DeleteFunc(old, func(item []byte) bool { return isFresh[string(item)] })
	first := len(old)
	for first > 0 && len(old[first-1]) <= room {
		first--
		room -= len(old[first])
	}
	err = l.replace(droppedFile, slices.Concat(old[first:], fresh)...)
	l.written.remove(droppedFile) // the durable state cannot repair it
	return err
}

// ReadDropped returns the updates and tails that a daemon has dropped from the log in a directory, the oldest first.
// The last ones can still be in the log: a tail, or intact updates after damage. It changes nothing. With ErrDamaged,
// it returns the intact items.
func ReadDropped(dir Dir) (list []Dropped, err error) {
	l, _, err := inspect(dir)
	if err != nil {
		return nil, err
	}
	file, err := readFile(dir, droppedFile)
	if err != nil {
		return nil, err
	}
	items, intact := splitItems(file)
	for _, item := range items {
		list = append(list, decodeItem(item))
	}
	for _, r := range l.stranded {
		for _, u := range r.updates() {
			list = append(list, Dropped{Epoch: u.Epoch, Position: u.Position, Bytes: u.Update})
		}
	}
	if l.tail != nil && !bytes.Contains(file, l.tail.encode()) {
		list = append(list, *l.tail)
	}
	if !intact {
		err = fmt.Errorf("%w: parts of the file %q cannot be read", ErrDamaged, droppedFile)
	}
	return list, err
}
