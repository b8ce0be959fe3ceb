// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
)

// A table sorts more records than fit into memory, by an external merge sort. It writes sorted runs to a spool, and a
// cursor merges them. Sorted input makes a single run. Records with equal keys keep their order.
//
//	record  key length · value length, both uvarint · key · value
type table struct {
	spool   *spool
	runs    []run
	last    []byte // key at the end of the last run
	buffer  []byte // has the keys and values of the records
	records []record
}

// A run is a part of the spool with sorted records.
type run struct{ from, to int64 }

// A record is a place in table.buffer. The value follows the key.
type record struct{ key, value, end int32 }

const (
	recordBytes = 12
	// runBufferBytes is the memory that a cursor needs for each run, beside one key.
	runBufferBytes = 16 << 10
)

var errShortTable = errors.New("a temporary file is truncated")

// add adds a record, and keeps neither slice.
func (t *table) add(key, value []byte) error {
	at := len(t.buffer)
	t.buffer = append(append(t.buffer, key...), value...)
	t.records = append(t.records, record{int32(at), int32(at + len(key)), int32(len(t.buffer))})
	if len(t.buffer)+recordBytes*len(t.records) < t.spool.limit {
		return nil
	}
	return t.writeRun()
}

func (t *table) keyOf(r record) []byte { return t.buffer[r.key:r.value] }

// writeRun moves the records from memory to the spool.
func (t *table) writeRun() error {
	if len(t.records) == 0 {
		return nil
	}
	slices.SortFunc(t.records, func(a, b record) int {
		return cmp.Or(bytes.Compare(t.keyOf(a), t.keyOf(b)), cmp.Compare(a.key, b.key))
	})
	n := len(t.runs)
	continues := n > 0 && t.runs[n-1].to == t.spool.size && bytes.Compare(t.last, t.keyOf(t.records[0])) <= 0
	if !continues {
		t.runs = append(t.runs, run{from: t.spool.size})
	}
	w := bufio.NewWriterSize(t.spool, min(len(t.buffer), 256<<10))
	for _, r := range t.records {
		head := binary.AppendUvarint(w.AvailableBuffer(), uint64(r.value-r.key))
		_, _ = w.Write(binary.AppendUvarint(head, uint64(r.end-r.value))) // Flush returns the error
		_, _ = w.Write(t.buffer[r.key:r.end])
	}
	err := w.Flush()
	t.runs[len(t.runs)-1].to = t.spool.size
	t.last = append(t.last[:0], t.keyOf(t.records[len(t.records)-1])...)
	t.buffer = t.buffer[:0]
	t.records = t.records[:0]
	return err
}

// finish writes the last run, and frees the memory. Call it after the last add.
func (t *table) finish() error {
	err := t.writeRun()
	t.buffer = nil
	t.records = nil
	return err
}

// A cursor reads a finished table in the order of its keys.
type cursor struct {
	key, value []byte // valid until the next call of next
	err        error
	heads      []*head // sorted by key, and then by run
}

// A head is the next record of a run. Its value is still unread, so large values need memory only once.
type head struct {
	in         *bufio.Reader
	run        int
	key        []byte
	valueBytes int
}

func (t *table) cursor() *cursor {
	c := &cursor{}
	for i, r := range t.runs {
		size := r.to - r.from
		part := io.NewSectionReader(t.spool, r.from, size)
		c.advance(&head{in: bufio.NewReaderSize(part, int(min(size, runBufferBytes))), run: i})
	}
	return c
}

// next reads a record. It returns false at the end, and after an error.
func (c *cursor) next() bool {
	if len(c.heads) == 0 || c.err != nil {
		return false
	}
	h := c.heads[0]
	c.key = append(c.key[:0], h.key...)
	c.value = c.read(h, c.value, h.valueBytes)
	c.heads = slices.Delete(c.heads, 0, 1)
	c.advance(h)
	return c.err == nil
}

// isRepeated reports whether the next record has the present key, too.
func (c *cursor) isRepeated() bool { return len(c.heads) > 0 && bytes.Equal(c.heads[0].key, c.key) }

// advance reads the next key of a run, if it has one, and adds the run to the heads.
func (c *cursor) advance(h *head) {
	keyBytes, err := binary.ReadUvarint(h.in)
	if errors.Is(err, io.EOF) {
		return
	}
	c.fail(err)
	valueBytes, err := binary.ReadUvarint(h.in)
	c.fail(err)
	h.key = c.read(h, h.key, int(keyBytes))
	h.valueBytes = int(valueBytes)
	place, _ := slices.BinarySearchFunc(c.heads, h, func(a, b *head) int {
		return cmp.Or(bytes.Compare(a.key, b.key), cmp.Compare(a.run, b.run))
	})
	c.heads = slices.Insert(c.heads, place, h)
}

// read reads n bytes of a run, and reuses the memory of b.
func (c *cursor) read(h *head, b []byte, n int) []byte {
	if c.err != nil {
		return nil
	}
	b = slices.Grow(b[:0], n)[:n]
	_, err := io.ReadFull(h.in, b)
	c.fail(err)
	return b
}

func (c *cursor) fail(err error) {
	if err != nil && c.err == nil {
		c.err = fmt.Errorf("read a temporary file: %w", err)
	}
}
