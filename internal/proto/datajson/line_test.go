// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"evensong/internal/proto/update"
)

// FuzzExportedValue: each value comes back from its line with the same bytes.
func FuzzExportedValue(f *testing.F) {
	for _, v := range []string{"", "1", " 1", `{"a": 1}`, "{\n}", "text\r\n", "\xff\x00", `"\ud800"`, "\u2028", `"` + "\u2028" + `"`, "null", "\x01\x02"} {
		f.Add("key", []byte(v))
	}
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		if key == "" || !utf8.ValidString(key) || len(key) > update.MaxKey || len(value) > update.MaxValue {
			return
		}
		b := (&Line{Map: "m", Key: key, Value: value}).Append(nil)
		if bytes.IndexByte(b, '\n') != len(b)-1 {
			t.Fatalf("not one line: %q", b)
		}
		if most := 6*len(key) + 2*len(value) + 128; len(b) > most {
			t.Errorf("%d bytes for a value of %d", len(b), len(value))
		}
		got, err := ParseLine(b)
		if err != nil || got.Map != "m" || got.Key != key || !bytes.Equal(got.Value, value) {
			t.Errorf("%q=%q: %+v, %v", key, value, got, err)
		}
	})
}

// FuzzParseLine: the parser also accepts its own form of each accepted line, with the same meaning.
func FuzzParseLine(f *testing.F) {
	for _, s := range []string{
		`{"map":"limits","key":"eu","value":{"PerSecond":100}}`, `{"map":"m","key":"k","text":"a\nb"}`, `{"map":"m","key":"k","bytes":"/w=="}`,
		`{"counter":"c","value":-1}`, `{"counter":"c","value":null}`, `{"counter":"c"}`, `{"map":"m","key":"k"}`, `{"map":"a/b","key":"k","value":1}`, "{}", "[", "",
		`{"revision":7}`, `{"lease":"ffffffffffffffff","granted":60,"ttl":0.5}`,
		`{"map":"m","key":"k","ttl":2,"text":""}`,
		`{"map":"keys","key_bytes":"/w==","create_revision":2,"mod_revision":3,"puts":2,"lease":"1f","text":""}`,
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		l, err := ParseLine(b)
		if err != nil {
			return
		}
		again, err := ParseLine(l.Append(nil))
		if err != nil || !reflect.DeepEqual(again, l) {
			t.Errorf("%q: %+v, and again %+v, %v", b, l, again, err)
		}
	})
}

// An import refuses a line that it could not store as written.
func TestLineMistakes(t *testing.T) {
	long := strings.Repeat("x", update.MaxKey+1)
	for fields, want := range map[string]string{
		`"map":"m","machine":"m","key":"k"`: `either a "map" or a "machine"`,
		`"counter":"c","ttl":5`:             `only the entry of a map has a "ttl"`,
		`"map":"m","key":"k","ttl":-1`:      `"ttl"`,
		`"counter":"c","key":"k"`:           `a counter has only a "value"`,
		`"counter":"` + long + `"`:          "the name has 1025 bytes",
		`"map":"m","key":"` + long + `"`:    "the key has 1025 bytes",
	} {
		if _, err := ParseLine([]byte("{" + fields + `,"value":1}`)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want %s", fields, err, want)
		}
	}
}
