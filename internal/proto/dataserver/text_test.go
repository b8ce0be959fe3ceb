// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"evensong/internal/proto/datajson"
)

// TestDeepValues: a deeply nested value keeps its bytes, and breaks no answer and no export.
func TestDeepValues(t *testing.T) {
	for _, n := range []int{datajson.MaxDepth, datajson.MaxDepth + 1, 9999, 10000} {
		w, value := newWorld(1), []byte(strings.Repeat("[", n)+`"]]\"["`+strings.Repeat("]", n))
		w.ask(string((&datajson.Request{Do: datajson.DoPut, Map: "m", Key: "k", Bytes: value}).Encode()), nil, 1<<20)
		a, err := datajson.ParseAnswer([]byte(w.ask(`{"do":"list","map":"m"}`, nil, 1<<20)))
		if err != nil || len(a.Entries) != 1 {
			t.Fatalf("depth %d: %d entries, %v", n, len(a.Entries), err)
		}
		e := a.Entries[0]
		if !bytes.Equal(append(e.Value, e.Bytes...), value) || (e.Value != nil) != (n <= datajson.MaxDepth) {
			t.Errorf("depth %d: %d bytes of JSON, and %d others", n, len(e.Value), len(e.Bytes))
		}
		a, _ = datajson.ParseAnswer([]byte(w.ask(`{"do":"export"}`, nil, 1<<20)))
		if l, err := datajson.ParseLine(a.Lines); err != nil || !bytes.Equal(l.Value, value) {
			t.Errorf("depth %d: the export has %d bytes, %v", n, len(l.Value), err)
		}
	}
}

// FuzzRoundTrip: a key and a raw value come back unchanged, or the key is refused.
func FuzzRoundTrip(f *testing.F) {
	f.Add("M\xfcller", []byte("x"))
	f.Add("\ufffd<\\u", []byte("{\"a\": 1}\r\n"))
	f.Add("a//b\x00", []byte{})
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		put := datajson.Request{Do: datajson.DoPut, Map: "m", Key: key, Bytes: append([]byte{}, value...)}
		if err := put.CheckText(); (err == nil) != utf8.ValidString(key) {
			t.Fatalf("%q: %v", key, err)
		}
		if _, err := datajson.ParseRequest(put.Encode()); err != nil || !utf8.ValidString(key) {
			return
		}
		w := newWorld(1)
		w.ask(string(put.Encode()), nil, 2<<20)
		var a datajson.Answer
		err := json.Unmarshal([]byte(w.ask(`{"do":"list","map":"m","raw":true}`, nil, 2<<20)), &a)
		if err != nil || len(a.Entries) != 1 || a.Entries[0].Key != key || !bytes.Equal(a.Entries[0].Bytes, value) {
			t.Errorf("%q = %q comes back as %+v, %v", key, value, a.Entries, err)
		}
	})
}
