// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"encoding"
	"encoding/json"
	"iter"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// An entry is an entry of a map.
type entry struct {
	name  string // of the key in JSON, before invalid bytes are replaced
	value reflect.Value
}

// sortedEntries returns the entries of a map in the order of JSON.
func sortedEntries(m reflect.Value, nameOf func(reflect.Value) (string, error)) ([]entry, error) {
	entries := make([]entry, 0, m.Len())
	key := reflect.New(m.Type().Key()).Elem()
	for i := m.MapRange(); i.Next(); {
		key.SetIterKey(i)
		name, err := nameOf(key)
		if err != nil {
			return nil, err
		}
		entries = append(entries, entry{name, i.Value()})
	}
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.name, b.name) })
	return entries, nil
}

// entriesOf yields the keys and values of a map in two variables, which it reuses.
func entriesOf(m reflect.Value) iter.Seq2[reflect.Value, reflect.Value] {
	return func(yield func(key, value reflect.Value) bool) {
		key := reflect.New(m.Type().Key()).Elem()
		value := reflect.New(m.Type().Elem()).Elem()
		for i := m.MapRange(); i.Next(); {
			key.SetIterKey(i)
			value.SetIterValue(i)
			if !yield(key, value) {
				return
			}
		}
	}
}

// isTextKey reports whether the name of a key comes from its method MarshalText.
func isTextKey(t reflect.Type) bool {
	return t.Kind() != reflect.String && t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// keyName returns the name of a key in JSON, before invalid bytes are replaced.
func keyName(key reflect.Value) (string, error) {
	switch {
	case key.Kind() == reflect.String:
		return key.String(), nil
	case isTextKey(key.Type()):
		if !reflect.Indirect(key).IsValid() {
			return "", nil
		}
		text, err := key.Interface().(encoding.TextMarshaler).MarshalText()
		return string(text), err
	case key.CanInt():
		return strconv.FormatInt(key.Int(), 10), nil
	case key.CanUint():
		return strconv.FormatUint(key.Uint(), 10), nil
	}
	return "", &json.UnsupportedTypeError{Type: key.Type()}
}

// storedName returns the name of a key in a table.
func storedName(key reflect.Value) (string, error) {
	name, err := keyName(key)
	if err == nil {
		return name, nil
	}
	second, isBinary := variable(key).Addr().Interface().(binaryValue)
	if !isBinary {
		return "", err
	}
	b, err := second.MarshalBinary()
	return binaryPrefix + string(b), err
}

// binaryPrefix begins the name of a key that has no text.
const binaryPrefix = "\xffbinary:"

// parseKey is the inverse of storedName.
func parseKey(t reflect.Type, name string) (key reflect.Value, err error) {
	p := reflect.New(t)
	text, isText := p.Interface().(encoding.TextUnmarshaler)
	second, isBinary := p.Interface().(binaryValue)
	switch {
	case t.Kind() == reflect.String:
		p.Elem().SetString(name)
	case isBinary && strings.HasPrefix(name, binaryPrefix):
		err = second.UnmarshalBinary([]byte(name[len(binaryPrefix):]))
	case isText:
		err = text.UnmarshalText([]byte(name))
	default:
		err = setJSON(p.Elem(), []byte(name))
	}
	return p.Elem(), err
}

// setJSON decodes JSON into a variable. It has a fast path for plain integers.
func setJSON(v reflect.Value, text []byte) error {
	if v.CanInt() && v.Type().PkgPath() == "" {
		n, err := strconv.ParseInt(string(text), 10, v.Type().Bits())
		v.SetInt(n)
		return err
	}
	return json.Unmarshal(text, v.Addr().Interface())
}

// replaced returns a string as JSON restores it: with a replacement character for each invalid byte.
func replaced(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	return string([]rune(s))
}
