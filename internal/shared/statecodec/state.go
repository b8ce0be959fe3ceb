// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"reflect"
)

// A state has no JSON if that would exceed maxExpanded, and be maxRepetition times as large as its distinct values.
const (
	maxExpanded   = 256 << 20
	maxRepetition = 8
)

// encodeState returns the main bytes of a state with the default codec.
func encodeState(machine any) ([]byte, error) {
	var main bufferSink
	_, err := writeState(machine, &main)
	return main.Bytes(), err
}

// writeState is encodeState for an empty sink. It returns the graph for the table.
func writeState(machine any, w Sink) (*graph, error) {
	s := schemaOf(reflect.TypeOf(machine))
	if s.isFlat {
		return writeFlat(s, machine, w)
	}
	g := scan(s, machine, allTraits)
	if g.hasNoJSON || g.top.behind > maxExpanded {
		main, distinct, err := g.digest()
		g.hasNoJSON = g.hasNoJSON || g.top.behind > maxRepetition*distinct
		if g.hasNoJSON {
			_, _ = w.Write(main)
			return g, err
		}
	}
	err := marshalParts(machine, func(part []byte) { _, _ = w.Write(part) })
	return g, g.orDigest(w, err)
}

// writeFlat inspects the elements of collections only if the JSON shows an odd value, or could hide one.
func writeFlat(s *schema, machine any, w Sink) (*graph, error) {
	want := hasReference | hasNumber | hasPointerMethod | hasTime
	if s.omitsFloats {
		want |= hasFloat
	}
	err := marshalParts(machine, func(part []byte) {
		_, _ = w.Write(part)
		if bytes.Contains(part, []byte(escapedReplacement)) {
			want |= hasText | hasConversion
		}
		if bytes.Contains(part, []byte("null")) {
			want |= hasNull
		}
	})
	if err != nil {
		want = allTraits
	}
	g := scan(s, machine, want)
	return g, g.orDigest(w, err)
}

// orDigest replaces the outcome of marshalParts if the state has no JSON. An unsupported type stays an error.
func (g *graph) orDigest(w Sink, err error) error {
	_, isType := errors.AsType[*json.UnsupportedTypeError](err)
	g.hasNoJSON = g.hasNoJSON || (err != nil && !isType)
	if !g.hasNoJSON {
		return err
	}
	main, _, err := g.digest()
	w.Rewind()
	_, _ = w.Write(main)
	return err
}

// decodeState sets a zero variable to the state of a snapshot. spare is the limit that maxSpare describes.
func decodeState(v reflect.Value, main, table []byte, spare int) error {
	if len(table) == 0 {
		if bytes.HasPrefix(main, []byte(digestPrefix)) {
			return errors.New("the snapshot lacks its side table, which the commands of release 0.4.0 drop; " +
				"import the backup again with a newer command")
		}
		return json.Unmarshal(main, v.Addr().Interface())
	}
	t, err := parseTable(table)
	if err != nil {
		return err
	}
	e := &editor{table: t, schema: schemaOf(v.Type()), spare: spare, anchors: map[nodeKey][]anchor{}}
	if t.isWhole {
		return e.run(v)
	}
	err = json.Unmarshal(main, v.Addr().Interface())
	if err != nil {
		return err
	}
	if e.schema.hasDecoder {
		return patchChecked(e, v, main)
	}
	return e.run(v)
}

// patchChecked refuses a table that changes the JSON of a state. That happens if a method UnmarshalJSON has moved
// values, so that the table would join the wrong ones.
func patchChecked(e *editor, v reflect.Value, main []byte) error {
	before, errBefore := encodeState(v.Interface())
	err := e.run(v)
	if err != nil {
		return err
	}
	after, errAfter := encodeState(v.Interface())
	keepsValues := bytes.Equal(main, after) || bytes.Equal(before, after) || EqualJSON(before, after)
	if !keepsValues {
		return errors.New("a method UnmarshalJSON changes values that are shared, or not valid UTF-8; " +
			"change them in Apply")
	}
	return cmp.Or(errBefore, errAfter)
}
