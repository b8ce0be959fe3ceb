// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/internal/testing/testwait"
)

// The limits that the manual promises.
const (
	doorMaxName  = 255
	doorMaxKey   = 1024
	doorMaxValue = 10 << 20
)

// awkward has the pieces of random keys, names and texts. Each is also tried alone.
var awkward = []string{
	"a", "/", "//", "a/", "/a", ".", "..", "a/../b", "%", "%2F", "%zz", "?", "#", "+", "&=;", "*", " ", " a ", `"`, "'",
	`\`, `\u0041`, "<>", "-", "--raw", "\x00", "\t", "\n", "\r\n", "\x1b[2J", "\x7f", "\u0085", "\u00e9", "e\u0301",
	"日本", "\U0001f600", "\U0010ffff", "\u2028", "\u202e", "\ufeff", "\ufffd", "\xff", "\xc3", "\xed\xb3\xbf",
}

// doorJSON has JSON of each kind. Python reads a number with a fraction or an exponent as a float, so each such number
// fits one.
var doorJSON = []string{
	`null`, `true`, `false`, `0`, `-1`, `0.1`, `-2.5e-7`, `1e22`, `9007199254740993`, `123456789012345678901234567890`,
	`""`, `"7"`, `"\u0000\ud83d\ude00\/"`, `[]`, `{}`, `{"":null,"value":{"bytes":"AA=="}}`, "[1,\n [ {} ] ]",
}

// TestDoors: a key and a value that go in at one door come out at each door unchanged, or all doors refuse them. The
// method cannot of each door states the inputs that it cannot carry.
func TestDoors(t *testing.T) {
	withPython := testlong.Size(t, false, true)
	doors := openDoors(t, withPython)
	stalls := watchStalls(t.Context())
	t.Run("edges", func(t *testing.T) {
		testlong.Test(t, "7,000 calls, and values of 10 MiB")
		d := &doorTest{T: t, doors: doors, stalls: stalls, random: rand.New(rand.NewPCG(0, 0))}
		long := strings.Repeat
		for _, key := range append([]string{
			"", long("k", doorMaxKey), long("k", doorMaxKey+1), long("é", doorMaxKey/2), long("é", doorMaxKey/2) + "k",
			long("\x01", doorMaxKey),
		}, awkward...) {
			d.entry("m", key, d.value())
			d.prefix("m", key)
		}
		for _, name := range append([]string{
			"", long("m", doorMaxName), long("m", doorMaxName+1), long("日", doorMaxName/3), long("日", doorMaxName/3) + "m",
		}, awkward...) {
			d.entry(name, "k", d.value())
			if !validName(name) { // the seeds try the others
				d.prefix(name, "k")
			}
		}
		for _, text := range doorJSON {
			d.entry("m", "k", doorValue{"json", text})
		}
		for _, v := range []doorValue{
			{"text", ""}, {"text", "-"}, {"text", "a\n"}, {"text", "null"}, {"text", "{"},
			{"bytes", ""}, {"bytes", "a\n"}, {"bytes", " 1\n"}, {"bytes", "\ufeff1"}, {"bytes", "\"\xff\""}, {"bytes", "NaN"},
			{"text", long("x", doorMaxValue-len(`""`))}, {"text", long("x", doorMaxValue-len(`""`)+1)},
			{"bytes", long("\xff", doorMaxValue)}, {"bytes", long("\xff", doorMaxValue+1)},
		} {
			d.entry(long("m", doorMaxName), long("k", doorMaxKey), v)
		}
	})
	t.Run("random", func(t *testing.T) {
		for seed := range testseed.Of(t, 20, 2000) {
			d := &doorTest{T: t, doors: doors, stalls: stalls, random: rand.New(rand.NewPCG(seed, 0)), allPairs: true}
			name, key := d.text(2), d.text(5)
			if d.random.IntN(2) == 0 { // many random names are refused
				name = "m"
			}
			d.entry(name, key, d.value())
			d.prefix(name, key[:d.random.IntN(len(key)+1)])
		}
	})
}

// A doorTest makes calls at the doors, and compares their results with the manual's rules. The space is empty between
// two cases.
type doorTest struct {
	*testing.T
	doors    []door
	stalls   *stallWatch
	random   *rand.Rand
	allPairs bool // each door reads the put of each door. Otherwise each door reads one put, which is quicker
}

func (d *doorTest) text(pieces int) (s string) {
	for range 1 + d.random.IntN(pieces) {
		s += awkward[d.random.IntN(len(awkward))]
	}
	return s
}

func (d *doorTest) value() doorValue {
	text := strings.ToValidUTF8(d.text(6), "")
	switch d.random.IntN(3) {
	case 0:
		return doorValue{"text", text}
	case 1:
		return doorValue{"json", fmt.Sprintf("{%s:[%s]}", quoteJSON(text), doorJSON[d.random.IntN(len(doorJSON))])}
	}
	return doorValue{"bytes", d.text(6)}
}

func validName(name string) bool {
	return name != "" && len(name) <= doorMaxName && utf8.ValidString(name) && !strings.Contains(name, "/") &&
		!strings.ContainsFunc(name, unicode.IsControl)
}

func validPrefix(prefix string) bool { return len(prefix) <= doorMaxKey && utf8.ValidString(prefix) }

// able returns the doors that can carry a call, in random order.
func (d *doorTest) able(c doorCall) []door {
	doors := slices.DeleteFunc(slices.Clone(d.doors), func(at door) bool { return at.cannot(c) })
	d.random.Shuffle(len(doors), func(i, j int) { doors[i], doors[j] = doors[j], doors[i] })
	return doors
}

// call makes a call that the door must refuse unless it is valid.
func (d *doorTest) call(at door, c doorCall, valid bool) doorResult {
	r := d.outlastStalls(at, c)
	if r.Failed != "" || valid != (r.Refused == "") {
		d.Errorf("%v: %v, valid %v: refused %.200q, failed %.200q", at, c, valid, r.Refused, r.Failed)
	}
	return r
}

// outlastStalls repeats a call that has failed during a stall of the machine, unless it may have changed the data. The
// daemon has a fixed time for a handshake, and Python's Space has one for a read.
func (d *doorTest) outlastStalls(at door, c doorCall) doorResult {
	deadline := testwait.Deadline()
	for {
		before := d.stalls.count()
		r := at.call(c)
		isSpoiled := r.Failed != "" && d.stalls.count() != before
		changedNothing := c.Do == "get" || c.Do == "list" || strings.HasPrefix(r.Failed, "evensong: dial ")
		if !isSpoiled || !changedNothing || time.Now().After(deadline) {
			return r
		}
		d.Logf("%v: a stall has spoiled %v: %.200q", at, c, r.Failed)
	}
}

// entry puts an entry at each door, reads it at the others, and deletes it.
func (d *doorTest) entry(name, key string, v doorValue) {
	place := validName(name) && key != "" && validPrefix(key)
	valid := place && len(v.stored()) <= doorMaxValue
	doors := d.able(doorCall{Do: "put", Map: name, Key: key, Value: v})
	for i, writer := range doors {
		put := doorCall{Do: "put", Map: name, Key: key, Value: v, TTL: 3600 * d.random.IntN(2)}
		d.call(writer, put, valid)
		next := doors[(i+1)%len(doors)]
		switch {
		case !valid:
			d.wantEmpty(writer, put)
		case !d.allPairs:
			d.read(writer, next, put)
		default:
			for _, reader := range doors {
				d.read(writer, reader, put)
			}
		}
		remove := doorCall{Do: "delete", Map: name, Key: key}
		d.call(next, remove, place)
		d.wantEmpty(next, remove)
	}
}

// read checks that a door returns the entry of a put.
func (d *doorTest) read(writer, reader door, put doorCall) {
	get := doorCall{Do: "get", Map: put.Map, Key: put.Key, Value: put.Value, Raw: d.random.IntN(2) == 0}
	r := d.call(reader, get, true)
	if len(r.Entries) != 1 {
		d.Errorf("%v: %v; %v finds %d entries", writer, put, reader, len(r.Entries))
		return
	}
	e, want := r.Entries[0], put.Value.stored()
	same := string(e.Bytes) == want
	if !same && (put.Value.Kind != "bytes" || !r.exact) {
		same = meaning(e.Bytes) == meaning([]byte(want))
	}
	if !same {
		d.Errorf("%v: %v; %v: %v returns %.80q", writer, put, reader, get, e.Bytes)
	}
	if !r.hidesTTL && (e.TTL < float64(put.TTL)/2 || e.TTL > float64(put.TTL)*1.1) {
		d.Errorf("%v: %v; %v shows %v s to live", writer, put, reader, e.TTL)
	}
}

// prefix lists and deletes the keys with a prefix at each door. The map also has keys that nearly match.
func (d *doorTest) prefix(name, prefix string) {
	valid := validName(name) && validPrefix(prefix)
	filled := name
	if !validName(name) {
		filled = "m"
	}
	near := strings.ToValidUTF8(prefix, "\ufffd")
	keys := []string{"other", near, near + "/", near + "\U0010ffff", near + d.text(2), "a" + near, strings.TrimSpace(near)}
	if n := len(near); n > 0 {
		keys = append(keys, near[:n-1], near[:n-1]+string([]byte{near[n-1] + 1}))
	}
	keys = slices.DeleteFunc(keys, func(key string) bool { return key == "" || !validPrefix(key) })
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	var inside, outside []string
	for _, key := range keys {
		if valid && strings.HasPrefix(key, prefix) {
			inside = append(inside, key)
		}
		if !valid || prefix == "" || !strings.HasPrefix(key, prefix) {
			outside = append(outside, key)
		}
	}
	witness := d.doors[0]
	list := doorCall{Do: "list", Map: name, Key: prefix}
	remove := doorCall{Do: "delete prefix", Map: name, Key: prefix}
	missing := keys
	for _, at := range d.able(remove) {
		for _, key := range missing {
			d.call(witness, doorCall{Do: "put", Map: filled, Key: key, Value: doorValue{"text", key}}, true)
		}
		if !at.cannot(list) {
			d.wantKeys(at, list, d.call(at, list, valid), inside)
		}
		if n := d.call(at, remove, valid && prefix != "").Deleted; n != len(keys)-len(outside) {
			d.Errorf("%v: %v deletes %d keys, want %d", at, remove, n, len(keys)-len(outside))
		}
		d.wantKeys(at, remove, d.call(witness, doorCall{Do: "list", Map: filled}, true), outside)
		missing = inside
	}
	for _, key := range keys {
		d.call(witness, doorCall{Do: "delete", Map: filled, Key: key}, true)
	}
}

// wantKeys checks a list after a call. The value of each entry is its key.
func (d *doorTest) wantKeys(at door, c doorCall, r doorResult, want []string) {
	if !slices.EqualFunc(r.Entries, want, func(e doorEntry, key string) bool {
		return e.Key == key && meaning(e.Bytes) == meaning([]byte(quoteJSON(key)))
	}) {
		d.Errorf("%v: %v: the list is %.60q, want %.60q", at, c, r.Entries, want)
	}
}

// wantEmpty checks that the space has no keys after a call. So no door stores a key under another name.
func (d *doorTest) wantEmpty(at door, c doorCall) {
	if got := d.call(d.doors[0], doorCall{Do: "list"}, true).Entries; len(got) > 0 {
		d.Fatalf("%v: after %v, the space has %d maps", at, c, len(got))
	}
}

// meaning returns a text that is equal for equal JSON, however it is spelled. Other values count byte by byte.
func meaning(value []byte) string {
	if !utf8.Valid(value) || !json.Valid(value) {
		return "bytes " + string(value)
	}
	var v any
	decoder := json.NewDecoder(bytes.NewReader(value))
	decoder.UseNumber()
	_ = decoder.Decode(&v) // it is valid
	return fmt.Sprintf("%#v", exactNumbers(v))
}

// exactNumbers replaces the numbers in decoded JSON with fractions.
func exactNumbers(v any) any {
	type fraction struct{ text string }
	switch v := v.(type) {
	case json.Number:
		n, _ := new(big.Rat).SetString(string(v))
		return fraction{n.String()}
	case []any:
		for i := range v {
			v[i] = exactNumbers(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = exactNumbers(v[key])
		}
	}
	return v
}
