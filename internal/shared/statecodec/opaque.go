// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding"
	"fmt"
	"reflect"
)

// binaryValue is a type with a second conversion. A whole table uses it where the first one fails, as that of time.Time
// does after the year 9999.
type binaryValue interface {
	encoding.BinaryMarshaler
	encoding.BinaryUnmarshaler
}

// anyTime stands for the JSON of each time.Time in a scan, which needs only its size.
var anyTime = []byte(`"2006-01-02T15:04:05Z"`)

// convert returns the JSON of a variable with its own conversion, and notes if that loses bytes.
func (g *graph) convert(v reflect.Value, p *plan, in *member) []byte {
	if p.t == timeType {
		return anyTime
	}
	text, _ := Marshal(v.Addr().Interface()) // the encoder reports the error
	if !p.isRaw() && hasInvalidByte(text) {
		g.losses[fmt.Sprintf("%s has a string that is not valid UTF-8, and the JSON of %s changes it; "+
			"encode it as []byte there", in, p.t)] = true
	}
	return text
}

// hasInvalidByte reports whether the encoder has replaced a byte in JSON.
func hasInvalidByte(text []byte) bool {
	escape := []byte(escapedReplacement)
	return bytes.Contains(text, escape) && bytes.Contains(bytes.ReplaceAll(text, []byte(`\\`), nil), escape)
}

// enterOpaque scans a node whose contents have their own conversion. JSON reformats a RawMessage, and restores a
// pointer to null as nil.
func (g *graph) enterOpaque(n *node, v reflect.Value, p *plan) {
	if p.traits&hasTime != 0 {
		g.noteZone(v, n.member)
	}
	if g.want&(hasConversion|hasNull) == 0 && !p.isRaw() {
		return
	}
	text := g.convert(v, p, n.member)
	n.own = int64(len(text))
	n.needsLeaf = string(text) == "null" || (p.isRaw() && !bytes.Equal(text, v.Bytes()))
	if n.needsLeaf {
		g.record(n)
	}
}

// opaque writes a variable with its own conversion. A digest prefers the JSON, as the main bytes of other states do.
func (w *writer) opaque(v reflect.Value, p *plan) {
	kind := byte(editJSON)
	b, err := Marshal(v.Addr().Interface())
	second, isBinary := v.Addr().Interface().(binaryValue)
	switch {
	case p.isRaw() && (err != nil || !w.isDigest):
		kind = editBytes
		b = v.Bytes()
		err = nil
	case err != nil && isBinary:
		kind = editBinary
		b, err = second.MarshalBinary()
	case w.isDigest && hasReplacement(b): // a restored value has the character itself
		b = bytes.ReplaceAll(b, []byte(escapedReplacement), []byte("\ufffd"))
	}
	w.err = cmp.Or(w.err, err)
	w.out = append(append(w.out, kind), b...)
}

// hashOpaque writes the hash of a map or slice with its own conversion into a digest. It is not a reference there,
// because the conversion can turn nil into empty.
func (w *writer) hashOpaque(v reflect.Value, p *plan) {
	id := identify(v, p)
	sum, isKnown := w.opaqueSums[id]
	if !isKnown {
		start := len(w.out)
		w.opaque(v, p)
		sum = sha256.Sum256(w.out[start:])
		w.opaqueSums[id] = sum
		w.opaqueSizes[sum] = len(w.out) - start
		w.out = w.out[:start]
	}
	w.out = append(w.out, sum[:]...)
}
