// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding/json"
	"io"
	"reflect"
	"strconv"
)

// A Sink is a writer that never fails. Save and SaveValues stream the JSON of a state into it. For any other writer
// they buffer the JSON, because the last value can still turn out to have none.
type Sink interface {
	io.Writer
	// Rewind discards all that was written.
	Rewind()
}

type bufferSink struct{ bytes.Buffer }

func (b *bufferSink) Rewind() { b.Reset() }

const (
	// partBytes is the size from which a stream passes its JSON on.
	partBytes = 32 << 10
	// A stream walks a state until it is inside of maxSpread elements, or of maxWalk references. It takes the values
	// there for small, and leaves them to encoding/json, which is faster.
	maxSpread = 64
	maxWalk   = 8
	// maxBatch is how many elements of a slice encoding/json gets at once.
	maxBatch = 256
)

// A stream lets a classic encoder write its JSON in parts. json.Marshal would need a buffer of up to twice the size of
// the state, keep that in its pool, and return a copy.
type stream struct {
	emit    func([]byte) // nil: the encoder keeps all its output
	library *json.Encoder
	spread  int // the product of the lengths of the collections that the encoder is in
}

// marshalParts passes the bytes of Marshal to emit, which must not keep them. No part ends inside a token.
func marshalParts(v any, emit func([]byte)) error {
	c := &classic{stream: stream{emit: emit, spread: 1}}
	if hasClassicJSON {
		c.library = json.NewEncoder(c)
	}
	err := c.value(reflect.ValueOf(v), false)
	emit(c.out)
	return err
}

// Write takes a value from the library, which ends it with a newline.
func (c *classic) Write(b []byte) (int, error) {
	c.out = append(c.out, bytes.TrimSuffix(b, []byte("\n"))...)
	return len(b), nil
}

// separate ends a field or an element. The comma stays in the buffer, so that end can remove it.
func (c *classic) separate() {
	if c.emit != nil && len(c.out) >= partBytes {
		c.emit(c.out)
		c.out = c.out[:0]
	}
	c.out = append(c.out, ',')
}

// enter begins a collection, and returns the argument for leave.
func (s *stream) enter(v reflect.Value) (outer int) {
	outer = s.spread
	s.spread *= min(v.Len(), maxSpread+1)
	return outer
}

func (s *stream) leave(outer int) { s.spread = outer }

// isLeaf reports whether the library should encode a string, which a stream does not divide.
func (s *stream) isLeaf(v reflect.Value) bool { return s.library != nil && v.Kind() == reflect.String }

// isDeep reports whether the library should encode all values from here on.
func (c *classic) isDeep() bool {
	return c.library != nil && (c.spread > maxSpread || c.chain > maxWalk)
}

// delegate encodes a value with the library, which calls the methods of a pointer only for an addressable value.
func (c *classic) delegate(v reflect.Value) error {
	if v.CanInt() && v.Type().PkgPath() == "" { // the call would cost more than the work
		c.out = strconv.AppendInt(c.out, v.Int(), 10)
		return nil
	}
	if v.CanAddr() {
		v = v.Addr()
	}
	return c.library.Encode(v.Interface())
}

// batches encodes the elements of a slice with the library, about partBytes at a time.
func (c *classic) batches(v reflect.Value) error {
	c.out = append(c.out, '[')
	for done, count := 0, 1; done < v.Len(); {
		start := len(c.out)
		err := c.delegate(v.Slice(done, done+count))
		if err != nil {
			return err
		}
		done += count
		count = min(1+count*partBytes/(len(c.out)-start), maxBatch, v.Len()-done)
		c.out = append(c.out[:start], c.out[start+1:len(c.out)-1]...) // without the brackets
		c.separate()
	}
	c.end(']')
	return nil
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
