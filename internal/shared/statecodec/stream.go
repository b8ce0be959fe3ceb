// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"io"
	"reflect"
)

// A Sink is a writer that never fails. Save and SaveValues stream the JSON of a state into it, and rewind it if
// a later value turns out to have none.
type Sink interface {
	io.Writer
	// Rewind discards all that was written.
	Rewind()
}

type bufferSink struct{ bytes.Buffer }

func (b *bufferSink) Rewind() { b.Reset() }

// partBytes is the size from which an encoder passes its JSON on.
const partBytes = 32 << 10

// marshalParts passes the bytes of Marshal to emit, which must not keep them. No part ends inside a token. Marshal
// would need a buffer of up to twice the size of the state.
func marshalParts(v any, emit func([]byte)) error {
	c := &classic{emit: emit}
	err := c.value(reflect.ValueOf(v), false)
	emit(c.out)
	return err
}

// separate ends a field or an element. The comma stays in the buffer, so that end can remove it.
func (c *classic) separate() {
	if c.emit != nil && len(c.out) >= partBytes {
		c.emit(c.out)
		c.out = c.out[:0]
	}
	c.out = append(c.out, ',')
}

// readAll allocates only once if the reader knows its length. io.ReadAll briefly holds the contents twice.
func readAll(r io.Reader) ([]byte, error) {
	sized, ok := r.(interface{ Len() int })
	if !ok {
		return io.ReadAll(r)
	}
	b := make([]byte, sized.Len())
	_, err := io.ReadFull(r, b)
	return b, err
}
