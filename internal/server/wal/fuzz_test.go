// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"encoding/binary"
	"testing"

	"evensong/internal/proto/replica"
)

// FuzzOpen reads two segments. It corrects checksums first, otherwise it would not test the code after them. A readable
// log can be continued, and is read again.
func FuzzOpen(f *testing.F) {
	dir, _ := written(f)
	list := names(f, dir)
	for i := range list[1:] {
		a, err1 := dir.Read(list[i])
		b, err2 := dir.Read(list[i+1])
		if err1 != nil || err2 != nil {
			f.Fatal(err1, err2)
		}
		f.Add(a, b)
		f.Add(a, b[:len(b)-10])
	}
	f.Fuzz(func(t *testing.T, a, b []byte) {
		d := newDisk(nil)
		for _, b := range [][]byte{a, b} {
			if len(b) >= headerBytes {
				s := segment{first: binary.BigEndian.Uint64(b[headerBytes-12:])}
				d.now[s.name()] = &content{now: repair(b)}
			}
		}
		l, mem, err := Open(d, 7)
		if err != nil {
			return
		}
		s := stateOf(mem)
		from := len(s.log)
		s.epoch, s.log = max(s.epoch, 1), append(s.log, "\x00one more")
		c := s.since(from)
		if healthOf(mem) == replica.Damaged {
			c = s.whole(0)
		}
		if l.next < 1 || l.next > 1<<62 {
			return // no log counts so far
		}
		must(t, l.Write(c))
		if _, mem, err = Open(d, 7); err != nil || mem.Health != replica.Sound || !stateOf(mem).equal(s) {
			t.Fatalf("got %v, %v; want %v", stateOf(mem), err, s)
		}
	})
}

// FuzzOtherFiles reads the files beside the log, with correct checksums too. None of them changes the memory.
func FuzzOtherFiles(f *testing.F) {
	d, s := history(f, true)
	lineage := snapshotID{s.epoch, historyBase}.lineageName()
	f.Add(d.now[boundsFile].now[len(boundsLine):][:32])
	f.Add(d.now[lineage].now[len(lineageLine):])
	f.Add(Dropped{Epoch: 1, Position: 2, Tail: true, Bytes: make([]byte, 100)}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, files := range [][2][]byte{{b, b}, {seal(boundsLine, b), seal(lineageLine, b)}} {
			d := d.clone(nil)
			d.put(boundsFile, files[0])
			d.put(lineage, files[1])
			d.put(familyFile, seal(familyLine, b))
			d.put(droppedFile, b)
			if _, mem, err := Open(d, 7); err == nil && !stateOf(mem).equal(s) {
				t.Fatalf("got %v, want %v", stateOf(mem), s)
			}
			list, _ := ReadDropped(d)
			for _, item := range append(list, Dropped{Tail: true, Bytes: b}) {
				item.Updates()
			}
		}
	})
}

// FuzzSegments reads the list of segments, with a correct checksum too. A list can only make the log damaged, and a
// whole change repairs that.
func FuzzSegments(f *testing.F) {
	good, s := history(f, true)
	body, err := unseal(segmentsLine, good.now[segmentsFile].now)
	must(f, err)
	f.Add(body)
	f.Add(body[1:])
	f.Add(append(body[:len(body):len(body)], make([]byte, listedBytes)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = parseSegments(b) // only a panic is wrong
		d := good.clone(nil)
		d.put(segmentsFile, seal(segmentsLine, b))
		l, durable := reopen(t, d)
		if durable.Health != replica.Damaged && !stateOf(durable).equal(s) {
			t.Fatalf("got %v, want %v", stateOf(durable), s)
		}
		must(t, l.Write(s.whole(0)))
		_, durable = reopen(t, d)
		if durable.Health != replica.Sound || !stateOf(durable).equal(s) {
			t.Fatalf("after the repair: health %v with %v", durable.Health, stateOf(durable))
		}
	})
}

// repair corrects the checksums of the header and of consecutive records.
func repair(b []byte) []byte {
	b = append([]byte(nil), b...)
	binary.BigEndian.PutUint64(b[len(firstLine):], 7)
	binary.BigEndian.PutUint32(b[headerBytes-4:], sum(b[:headerBytes-4]))
	marker := b[headerBytes-20:][:8]
	for r := b[headerBytes:]; len(r) >= recordHeaderBytes; {
		n := binary.BigEndian.Uint64(r[recordHeaderBytes-16:])
		if n > uint64(len(r)-recordHeaderBytes) {
			break
		}
		copy(r, marker)
		binary.BigEndian.PutUint32(r[recordHeaderBytes-8:], sum(r[recordHeaderBytes:][:n]))
		binary.BigEndian.PutUint32(r[recordHeaderBytes-4:], sum(r[:recordHeaderBytes-4]))
		r = r[recordHeaderBytes+n:]
	}
	return b
}
