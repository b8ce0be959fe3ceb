// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"reflect"
)

var errDamaged = errors.New("the side table of the snapshot is damaged")

// A table is a parsed side table. Its edits are not checked yet.
type table struct {
	isWhole bool
	names   []string
	records []record // by number, which begins at 1
}

// A record describes a node.
type record struct {
	kind          reflect.Kind
	isInner       bool
	length, spare int // of a slice
	edit          []byte
	restored      []reflect.Value // the references to it. There are several if the types of its fields have diverged
}

func parseTable(b []byte) (*table, error) {
	end := len(b) - crc32.Size
	if end < 1 || binary.LittleEndian.Uint32(b[end:]) != crc32.Checksum(b[:end], castagnoli) {
		return nil, errDamaged
	}
	if b[0] != tablePatch && b[0] != tableWhole {
		return nil, fmt.Errorf("the side table of the snapshot has the unknown format %d; update the program", b[0])
	}
	t := &table{isWhole: b[0] == tableWhole}
	in := &input{rest: b[1:end]}
	for range in.uint(len(in.rest)) {
		t.names = append(t.names, string(in.bytes()))
	}
	count := 0
	for ahead := *in; len(ahead.rest) > 0; count++ {
		ahead.record(math.MaxInt)
	}
	t.records = make([]record, count+1)
	for range count {
		r, number := in.record(count)
		if number == 0 || t.records[number].kind != reflect.Invalid {
			return nil, errDamaged
		}
		t.records[number] = r
	}
	if count == 0 {
		return nil, errDamaged
	}
	return t, in.err
}

// input reads the parts of a table. After an error, it is empty and returns zeros.
type input struct {
	rest []byte
	err  error
}

func (in *input) fail() { *in = input{err: errDamaged} }

func (in *input) uint(most int) int {
	n, size := binary.Uvarint(in.rest)
	if size <= 0 || most < 0 || n > uint64(most) {
		in.fail()
		return 0
	}
	in.rest = in.rest[size:]
	return int(n)
}

func (in *input) bytes() []byte {
	n := in.uint(math.MaxInt)
	if n > len(in.rest) {
		in.fail()
		return nil
	}
	b := in.rest[:n]
	in.rest = in.rest[n:]
	return b
}

func (in *input) record(count int) (r record, number int) {
	switch in.uint(recordSlice) {
	case recordPointer:
		r.kind = reflect.Pointer
	case recordInner:
		r.kind = reflect.Pointer
		r.isInner = true
	case recordMap:
		r.kind = reflect.Map
	case recordSlice:
		r.kind = reflect.Slice
		r.length = in.uint(math.MaxInt)
		r.spare = in.uint(math.MaxInt)
	default:
		in.fail()
	}
	r.edit = in.bytes()
	return r, in.uint(count)
}
