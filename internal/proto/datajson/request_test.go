// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"strings"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// TestKeysInJSON: a key is stored as its sender wrote it, or refused.
func TestKeysInJSON(t *testing.T) {
	for key, want := range map[string]string{ // empty: refused
		`M\udcfcller`: "", `\ud83d`: "", `\ud83d\ud83d`: "", `\ude00\ud83d`: "",
		`\ud83d\ude00`: "\U0001f600", `\ufffd\ud83d\ude00`: "\ufffd\U0001f600", `\ufffd\\ud83d`: "\ufffd\\ud83d",
	} {
		r, err := ParseRequest([]byte(`{"do":"get","map":"m","key":"` + key + `"}`))
		_, inStep := ParseTransaction("main", []byte(`{"then":[{"do":"delete","map":"m","key":"`+key+`"}]}`))
		_, inLine := ParseLine([]byte(`{"map":"m","key":"` + key + `","value":1}`))
		for _, err := range []error{err, inStep, inLine} {
			if (err == nil) != (want != "") || err == nil && r.Key != want {
				t.Errorf("%s: key %q, error %v; want %q", key, r.Key, err, want)
			}
		}
	}
}

// TestParseTransaction: the path of an HTTP request says in which space a transaction is.
func TestParseTransaction(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		{`{"then":[{"do":"add","counter":"c"}]}`, ""},
		{`{"do":"transact","space":"s","then":[{"do":"add","counter":"c"}]}`, ""},
		{`{"space":"other","then":[{"do":"add","counter":"c"}]}`, `omit "do" and "space"`},
		{`{"do":"add","counter":"c"}`, `omit "do" and "space"`},
		{`{"if":[]}`, `transact needs "then"`},
		{``, "the request is empty"},
	} {
		if r, err := ParseTransaction("s", []byte(c.body)); err == nil != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) || err == nil && r.Space != "s" {
			t.Errorf("%s: %+v %v, want %s", c.body, r, err, c.want)
		}
	}
}

func TestParseValue(t *testing.T) {
	for text, want := range map[string]string{
		` {"a": 1}` + "\n": `{"a": 1}`, "17": "17", "": `""`, "hello": `"hello"`, `"hello"`: `"hello"`, "a <b>\n": `"a <b>\n"`, "null": "null", "\xff": "",
	} {
		if value, other := ParseValue([]byte(text)); string(value) != want || other != nil != (want == "") {
			t.Errorf("%q: %s %q, want %s", text, value, other, want)
		}
	}
}

// A request from this process stores the same bytes as its encoded form.
func TestCheck(t *testing.T) {
	for _, r := range []Request{
		{Do: DoPut, Map: "m", Key: "k", Value: []byte(`{"a": "<b c>"}`)},
		{Do: DoTransact, Then: []Step{{Do: DoPut, Map: "m", Key: "k", Value: []byte("[1,\n2]")}}},
		{Do: DoAdd, Counter: "c"},
	} {
		parsed, parseErr := ParseRequest(r.Encode())
		err := r.Check()
		if err != nil || parseErr != nil || string(r.Update()) != string(parsed.Update()) {
			t.Errorf("%s: %q, %v; want %q, %v", r.Encode(), r.Update(), err, parsed.Update(), parseErr)
		}
	}
	invalid := []Request{{Do: DoGet, Map: "m", Key: "\xff"}, {Do: DoPut, Map: "m", Key: "k", Value: []byte("{")}, {}}
	for _, r := range invalid {
		if r.Check() == nil {
			t.Errorf("%+v passes", r)
		}
	}
}

// Programs decide by reasons.
func TestReasons(t *testing.T) {
	s := data.New(1)
	o := update.Operation{Client: s.Apply(update.AppendRegister(nil, 1)).Client, Number: 1, Space: DefaultSpace, Object: "m"}
	s.Apply(o.AppendPut(nil, "k", []byte("1")))
	for request, want := range map[string]string{
		`{"do":"status","new":1}`: ReasonUnsupported, `{"do":"new"}`: ReasonUnsupported, `{"do":"get"}`: "",
		`{"do":"get","counter":"m"}`: ReasonMap,
	} {
		r, err := ParseRequest([]byte(request))
		var a Answer
		if err != nil {
			a = Mistake(err)
		} else {
			a = r.Read(s, 1000)
		}
		if a.Reason != want {
			t.Errorf("%s: the reason is %q, want %q", request, a.Reason, want)
		}
	}
}

// A request with far too many operations is refused before they take memory.
func TestFarTooManyOperations(t *testing.T) {
	many := strings.Repeat("{},", 100000) + "{}"
	for _, request := range []string{
		`{"id":"7","do":"transact","then":[` + many + `]}`,
		`{"id":"7","do":"transact","IF":[` + many + `],"if":[]}`,
		`{"id":"7","do":"get","then":[` + strings.ReplaceAll(many, "{}", "null") + `]} x`,
	} {
		r, err := ParseRequest([]byte(request))
		isRefused := err != nil && strings.Contains(err.Error(), "has 100001 c")
		if !isRefused || r.ID != "7" || cap(r.If)+cap(r.Then) > 0 {
			t.Errorf("%.50s: id %q, %d operations decoded, %v", request, r.ID, cap(r.If)+cap(r.Then), err)
		}
	}
	_, err := ParseRequest([]byte(`{"do":"put","map":"m","key":"k","value":{"then":[` + many + `]}}`))
	if err != nil {
		t.Errorf("a value with a long list: %v", err)
	}
}

// A field that a request would ignore is a mistake, and the error names it.
func TestRequestMistakes(t *testing.T) {
	const (
		get       = `"do":"get","map":"m","key":"k",`
		storeKeys = `"do":"import","space":"etcd","map":"keys",`
		transact  = `"do":"transact","then":`
	)
	for fields, want := range map[string]string{
		get + `"page":1`:                         `get takes no "page"`,
		get + `"snapshot":"s"`:                   `"snapshot" is only for list`,
		get + `"exact":"AA=="`:                   `get takes no "exact"`,
		get + `"room":true`:                      `"room" is only for an export`,
		get + `"machines":true`:                  `get takes no "machines"`,
		get + `"all":true`:                       `get takes no "all"`,
		get + `"format":2`:                       `get takes no "format"`,
		get + `"unmark":"r"`:                     `"unmark" is only for an import`,
		get + `"users":true`:                     `"users" is only for export`,
		get + `"auth":"AA=="`:                    `"auth" is only for an import`,
		`"do":"get","space":"etcd","key":"k"`:    `etcd's keys are in the map keys`,
		`"do":"add","counter":"c","raw":true`:    `add takes no "raw"`,
		`"do":"spaces","map":"m"`:                `neither a "map" nor a "counter"`,
		`"do":"export","map":"m"`:                `takes only a "space"`,
		`"do":"export","page":-1`:                `a number from 1`,
		`"do":"export","users":true`:             `only the space "etcd" has users`,
		`"do":"import","exact":"AA=="`:           `"exact" is malformed`,
		storeKeys + `"exact":"AA=="`:             `with "exact" takes only a "space"`,
		storeKeys + `"unmark":"root"`:            `only a role that begins with`,
		storeKeys + `"auth":"AA=="`:              `users and roles are damaged`,
		storeKeys + `"auth":"AA==","revision":1`: `takes only the "space" and the "map"`,

		transact + `[{"do":"put","machine":true,"value":1}]`:                            `needs the name of a state machine`,
		transact + `[{"do":"delete","map":"m","key":"k","restore":true}]`:               `are for a put into a map`,
		`"do":"list","map":"m","prefix":"` + strings.Repeat("x", update.MaxKey+1) + `"`: `"prefix" has 1025 bytes`,
	} {
		if _, err := ParseRequest([]byte("{" + fields + "}")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want %s", fields, err, want)
		}
	}
}
