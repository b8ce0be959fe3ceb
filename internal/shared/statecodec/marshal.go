// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Marshal returns the JSON, or an error with the text, that encoding/json has in Go 1.26. Later releases of Go
// differ for some values. Copies compare both, so they must not depend on the compiler.
func Marshal(v any) ([]byte, error) {
	switch v.(type) {
	case bool, int, int64, uint64: // usual results, which each copy encodes
		return appendScalar(nil, reflect.ValueOf(v))
	}
	var c classic
	err := c.value(reflect.ValueOf(v), false)
	if err != nil {
		return nil, err
	}
	return c.out, nil
}

// classic encodes values as Go 1.26 does.
type classic struct {
	emit   func([]byte) // takes the output in parts; nil: the encoder keeps all
	out    []byte
	chain  int            // references that the encoder is in
	inside map[visit]bool // the references beyond uncheckedChain
}

// A visit identifies a reference during a walk.
type visit struct {
	address uintptr
	length  int
	t       reflect.Type
}

func visitOf(v reflect.Value) visit {
	if v.Kind() == reflect.Slice {
		return visit{v.Pointer(), v.Len(), v.Type()}
	}
	return visit{v.Pointer(), 0, v.Type()}
}

// uncheckedChain is where the search for a cycle begins. That decides which type the error names.
const uncheckedChain = 1000

// value encodes a value. isQuoted means that the option "string" applies.
func (c *classic) value(v reflect.Value, isQuoted bool) (err error) {
	kind := v.Kind()
	isIndirect := kind == reflect.Pointer || kind == reflect.Interface
	if !v.IsValid() || (isIndirect && v.IsNil()) {
		c.out = append(c.out, "null"...)
		return nil
	}
	l := layoutOf(v.Type())
	switch {
	case l.pointerEncodes && v.CanAddr():
		return c.converted(v.Addr(), v.Type())
	case l.encodes:
		return c.converted(v, v.Type())
	case kind == reflect.Interface:
		return c.value(v.Elem(), false)
	case kind == reflect.Struct:
		return c.fields(v, l)
	case kind == reflect.Array:
		return c.elements(v)
	case kind == reflect.Pointer || kind == reflect.Map || kind == reflect.Slice:
		return c.reference(v, isQuoted)
	}
	start := len(c.out)
	c.out, err = appendScalar(c.out, v)
	if isQuoted {
		c.out = appendText(c.out[:start], string(c.out[start:]))
	}
	return err
}

// converted calls the method of v that encodes the type t.
func (c *classic) converted(v reflect.Value, t reflect.Type) error {
	if !v.Type().Implements(reflect.TypeFor[json.Marshaler]()) {
		text, err := v.Interface().(encoding.TextMarshaler).MarshalText()
		if err != nil {
			return fmt.Errorf("json: error calling MarshalText for type %s: %w", t, err)
		}
		c.out = appendText(c.out, string(text))
		return nil
	}
	var compact bytes.Buffer
	text, err := v.Interface().(json.Marshaler).MarshalJSON()
	if err == nil {
		err = json.Compact(&compact, text)
	}
	if err != nil {
		raw := reflect.TypeFor[json.RawMessage]() // version 2 makes it an alias of another name
		name := strings.Replace(t.String(), raw.String(), "json.RawMessage", 1)
		return fmt.Errorf("json: error calling MarshalJSON for type %s: %w", name, err)
	}
	out := bytes.NewBuffer(c.out)
	json.HTMLEscape(out, compact.Bytes())
	c.out = out.Bytes()
	return nil
}

func (c *classic) reference(v reflect.Value, isQuoted bool) error {
	switch {
	case v.Kind() == reflect.Map && !isKey(v.Type().Key()):
		return &json.UnsupportedTypeError{Type: v.Type()}
	case v.IsNil():
		return c.value(reflect.Value{}, false)
	case isBytes(v.Type()):
		c.out = append(base64.StdEncoding.AppendEncode(append(c.out, '"'), v.Bytes()), '"')
		return nil
	}
	c.chain++
	defer func() { c.chain-- }()
	if c.chain > uncheckedChain {
		if c.inside[visitOf(v)] {
			return &json.UnsupportedValueError{Str: "encountered a cycle via " + v.Type().String()}
		}
		if c.inside == nil {
			c.inside = map[visit]bool{}
		}
		c.inside[visitOf(v)] = true
		defer delete(c.inside, visitOf(v))
	}
	switch v.Kind() {
	case reflect.Map:
		return c.entries(v)
	case reflect.Slice:
		return c.elements(v)
	default:
		reachesScalar := v.Type().Name() == "" && v.Elem().Kind() != reflect.Pointer
		return c.value(v.Elem(), isQuoted && reachesScalar)
	}
}

func isKey(t reflect.Type) bool {
	isNumber := t.Kind() >= reflect.Int && t.Kind() <= reflect.Uintptr
	return isNumber || t.Kind() == reflect.String || isTextKey(t)
}

func (c *classic) fields(v reflect.Value, l *layout) error {
	c.out = append(c.out, '{')
	for _, f := range l.stored {
		part, err := v.FieldByIndexErr(f.index)
		if err != nil || f.isOmitted(part) { // the error means that an embedded pointer is nil
			continue
		}
		err = c.pair(f.name, part, f.asString)
		if err != nil {
			return err
		}
	}
	c.end('}')
	return nil
}

func (c *classic) entries(v reflect.Value) error {
	entries, err := sortedEntries(v, keyName)
	if err != nil {
		return fmt.Errorf("json: encoding error for type %q: %q", v.Type().String(), err.Error())
	}
	c.out = append(c.out, '{')
	for i := 0; err == nil && i < len(entries); i++ {
		err = c.pair(entries[i].name, entries[i].value, false)
	}
	c.end('}')
	return err
}

func (c *classic) pair(name string, v reflect.Value, isQuoted bool) error {
	c.out = append(appendText(c.out, name), ':')
	err := c.value(v, isQuoted)
	c.separate()
	return err
}

func (c *classic) elements(v reflect.Value) (err error) {
	c.out = append(c.out, '[')
	for i := 0; err == nil && i < v.Len(); i++ {
		err = c.value(v.Index(i), false)
		c.separate()
	}
	c.end(']')
	return err
}

// end replaces the comma after the last part by a bracket.
func (c *classic) end(bracket byte) { c.out = append(bytes.TrimSuffix(c.out, []byte(",")), bracket) }

// appendScalar appends the JSON of a value without parts, and ignores its methods.
func appendScalar(b []byte, v reflect.Value) ([]byte, error) {
	var number any
	switch {
	case v.CanInt():
		return strconv.AppendInt(b, v.Int(), 10), nil
	case v.CanUint():
		return strconv.AppendUint(b, v.Uint(), 10), nil
	case v.Kind() == reflect.Bool:
		return strconv.AppendBool(b, v.Bool()), nil
	case v.Type() == reflect.TypeFor[json.Number]():
		number = json.Number(v.String())
	case v.Kind() == reflect.String:
		return appendText(b, v.String()), nil
	case v.Kind() == reflect.Float32:
		number = float32(v.Float())
	case v.Kind() == reflect.Float64:
		number = v.Float()
	default:
		return b, &json.UnsupportedTypeError{Type: v.Type()}
	}
	text, err := json.Marshal(number)
	if err != nil && v.Kind() == reflect.String {
		err = fmt.Errorf("json: invalid number literal %q", number)
	}
	return append(b, text...), err
}

// isUnescaped has the ASCII characters that stand for themselves in a string.
var isUnescaped = func() (set [256]bool) {
	for c := ' '; c < utf8.RuneSelf; c++ {
		set[c] = !strings.ContainsRune(`"\<>&`, c)
	}
	return set
}()

// appendText appends the JSON of a string.
func appendText(b []byte, s string) []byte {
	const escaped = "\"\\\b\f\n\r\t"
	const letters = `"\bfnrt`
	plain := 0
	for plain < len(s) && isUnescaped[s[plain]] {
		plain++
	}
	b = append(append(b, '"'), s[:plain]...)
	s = s[plain:]
	for i, c := range s {
		switch c {
		case '"', '\\', '\b', '\f', '\n', '\r', '\t':
			b = append(b, '\\', letters[strings.IndexRune(escaped, c)])
		case '<', '>', '&', '\u2028', '\u2029':
			b = fmt.Appendf(b, `\u%04x`, c)
		default:
			isInvalid := c == utf8.RuneError && !strings.HasPrefix(s[i:], "\ufffd")
			if isInvalid || c < ' ' {
				b = fmt.Appendf(b, `\u%04x`, c)
			} else {
				b = utf8.AppendRune(b, c)
			}
		}
	}
	return append(b, '"')
}
