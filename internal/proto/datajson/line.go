// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// An exported entry is a line of JSON. People read and compare these lines, and each value keeps its bytes:
//
//	{"map":"limits","key":"eu","value":{"PerSecond":100}}      JSON on one line
//	{"map":"pages","key":"index","text":"<html>\n</html>\n"}   other text
//	{"map":"files","key":"logo","bytes":"iVBORw0KGgo="}        everything else
//	{"map":"logins","key":"ann","ttl":29.5,"value":true}       with the seconds that it has left
//	{"counter":"visits","value":17}
//	{"machine":"jobs","key":"!born","text":""}                 in its stored form: see update.Envelope
//
// Tools such as jq round the numbers of a "value", and drop its spaces. To etcd's clients a value is bytes, so their
// space has only "text" and "bytes".

// Line is an exported entry of a map, or a counter. line_store.go has further kinds.
type Line struct {
	Map, Key string
	Value    []byte // as it is stored
	Counter  string // in place of Map, Key and Value
	Count    int64
	Machine  bool          // Map is an object of a state machine
	TTL      time.Duration // zero: the entry is permanent
	StoreFields
}

// lineJSON is a Line as JSON.
type lineJSON struct {
	Map     string          `json:"map,omitempty"`
	Machine string          `json:"machine,omitempty"`
	Key     string          `json:"key,omitempty"`
	Counter string          `json:"counter,omitempty"`
	TTL     *Seconds        `json:"ttl,omitempty"`
	Value   json.RawMessage `json:"value,omitempty"`
	Text    *string         `json:"text,omitempty"`
	Bytes   []byte          `json:"bytes,omitzero"`
	storeJSON
}

// Append appends the line with its newline.
func (l *Line) Append(b []byte) []byte { return l.AppendFor(b, "") }

// AppendFor is Append for the export of a space.
func (l *Line) AppendFor(b []byte, space string) []byte {
	switch {
	case l.Revision != 0:
		return fmt.Appendf(b, `{"revision":%d}`+"\n", l.Revision)
	case l.Granted != 0:
		b = append(l.StoreFields.append(append(b, '{')), `"ttl":`...)
		return append(appendSeconds(b, l.TTL), "}\n"...)
	case l.Counter != "":
		b = appendString(append(b, `{"counter":`...), l.Counter)
		return append(strconv.AppendInt(append(b, `,"value":`...), l.Count, 10), "}\n"...)
	case l.Machine:
		b = appendString(append(b, `{"machine":`...), l.Map)
	default:
		b = appendString(append(b, `{"map":`...), l.Map)
	}
	if key, binary := SplitKey(l.Key); binary == nil {
		b = appendString(append(b, `,"key":`...), key)
	} else {
		b = append(append(b, `,"key_bytes":`...), encode(binary)...)
	}
	b = l.StoreFields.append(append(b, ','))
	if l.TTL > 0 {
		b = append(appendSeconds(append(b, `"ttl":`...), l.TTL), ',')
	}
	if space != update.StoreSpace && isLine(l.Value) {
		b = append(append(b, `"value":`...), l.Value...)
		return append(b, "}\n"...)
	}
	return appendText(b, l.Value)
}

func appendSeconds(b []byte, d time.Duration) []byte {
	return strconv.AppendFloat(b, d.Seconds(), 'f', -1, 64)
}

// appendText ends a line with its value, as text or in base64.
func appendText(b, value []byte) []byte {
	const mostEscapes = 64 << 10 // bytes by which a text may exceed its base64, so that the line fits into an answer
	if utf8.Valid(value) {
		// Control characters have six bytes each. Where these prevail, base64 is shorter, and as easy to read.
		before := len(b)
		b = appendString(append(b, `"text":`...), string(value))
		if len(b)-before < min(2*len(value)+64, len(value)/3*4+mostEscapes) {
			return append(b, "}\n"...)
		}
		b = b[:before]
	}
	return append(append(append(b, `"bytes":`...), encode(value)...), "}\n"...) // in base64
}

// isLine reports whether a value is JSON that fits unchanged into one line.
func isLine(v []byte) bool {
	return len(v) > 0 && v[0] > ' ' && v[len(v)-1] > ' ' && !bytes.ContainsAny(v, "\r\n") && isJSON(v)
}

// appendString appends a string as JSON.
func appendString(b []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c >= 0x7f || c == '"' || c == '\\' {
			return append(b, encode(s)...)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}

// ParseLine reads an exported entry. The result keeps nothing of b.
func ParseLine(b []byte) (l Line, err error) {
	if !utf8.Valid(b) {
		return l, errors.New("the line is not UTF-8")
	}
	var j lineJSON
	rest, err := decodeStrictly(b, &j)
	if err != nil {
		return l, fmt.Errorf("the line is not an entry: %w", err)
	}
	if len(bytes.TrimSpace(rest)) > 0 {
		return l, errors.New("the line has text after the entry")
	}
	if j.Map != "" && j.Machine != "" {
		return l, errors.New(`an entry has either a "map" or a "machine"`)
	}
	j.Map += j.Machine
	if err := checkDecoded(b, j.Map, j.Key, j.Counter, *cmp.Or(j.Text, new(""))); err != nil {
		return l, err
	}
	l = Line{Map: j.Map, Key: j.Key, Counter: j.Counter, Machine: j.Machine != ""}
	if len(j.Map) > update.MaxName || len(j.Counter) > update.MaxName {
		return l, fmt.Errorf("the name has %d bytes; at most %d are allowed", max(len(j.Map), len(j.Counter)), update.MaxName)
	}
	if j.TTL != nil {
		if l.Machine || j.Counter != "" {
			return l, errors.New(`only the entry of a map has a "ttl"`)
		}
		err = checkTTL(j.TTL)
		if err != nil {
			return l, err
		}
		l.TTL = j.TTL.Duration()
	}
	err = j.readStore(&l)
	if err != nil || !l.IsEntry() {
		return l, err
	}
	if j.Counter != "" {
		if j.Map != "" || j.Key != "" || j.Text != nil || j.Bytes != nil {
			return l, errors.New(`a counter has only a "value"`)
		}
		if json.Unmarshal(j.Value, &l.Count) != nil || j.Value[0] == 'n' {
			return l, fmt.Errorf("the value of the counter %q is not a whole number of at most 64 bits", j.Counter)
		}
		return l, checkName(j.Counter)
	}
	values := 0
	if j.Value != nil {
		l.Value = j.Value
		values++
	}
	if j.Text != nil {
		l.Value = []byte(*j.Text)
		values++
	}
	if j.Bytes != nil {
		l.Value = j.Bytes
		values++
	}
	maxKey, maxValue := update.MaxKey, update.MaxValue
	if l.Machine {
		maxValue = update.MaxLogValue
	} else if j.Map == update.StoreMap { // the importer knows the space, and asks NeedsStore
		maxKey = data.MaxStoreKey
	}
	switch {
	case j.Map == "" || l.Key == "":
		return l, errors.New(`an entry has a "map" and a "key", or a "counter"`)
	case values != 1:
		return l, errors.New(`an entry has either a "value", a "text" or "bytes"`)
	case len(l.Key) > maxKey:
		return l, fmt.Errorf("the key has %d bytes; at most %d are allowed", len(l.Key), maxKey)
	case len(l.Value) > maxValue:
		return l, fmt.Errorf("the value has %d bytes; at most %d are allowed", len(l.Value), maxValue)
	}
	return l, checkName(j.Map)
}
