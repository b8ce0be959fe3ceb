// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"evensong/internal/proto/access"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
)

// TestRequests: requests and their answers, as programs see them. All are for one gateway, one after the other.
func TestRequests(t *testing.T) {
	w := newWorld(1)
	for _, c := range []struct{ request, want string }{
		{`{"id":"7","do":"put","map":"limits","key":"eu","value":{"PerSecond": 100}}`, `{"id":"7","outcome":"done","version":3}`},
		{`{"do":"get","space":"main","map":"limits","key":"eu"}`, `{"outcome":"done","version":3,"value":{"PerSecond":100}}`},
		{`{"do":"put","map":"limits","key":"<b>","bytes":"/w=="}`, `{"outcome":"done","version":4}`},
		{`{"do":"get","map":"limits","key":"<b>"}`, `{"outcome":"done","version":4,"bytes":"/w=="}`},
		{`{"do":"put","map":"limits","key":"eu","value":null,"version":2}`, `{"outcome":"conflict","text":"limits/eu has version 3","version":3}`},
		{`{"do":"put","map":"limits","key":"us","value":"x","version":0}`, `{"outcome":"done","version":6}`},
		{`{"do":"list","map":"limits","limit":2}`, `{"outcome":"done","entries":[{"key":"<b>","version":4,"bytes":"/w=="},{"key":"eu","version":3,"value":{"PerSecond":100}}],"more":true}`},
		{`{"do":"list","map":"limits","after":"eu"}`, `{"outcome":"done","entries":[{"key":"us","version":6,"value":"x"}]}`},
		{`{"do":"delete","map":"limits","key":"us","version":3}`, `{"outcome":"conflict","text":"limits/us has version 6","version":6}`},
		{`{"do":"delete","map":"limits","key":"us","version":6}`, `{"outcome":"done"}`},
		{`{"do":"delete","map":"limits","key":"us","version":6}`, `{"outcome":"conflict","text":"limits/us does not exist"}`},
		{`{"do":"delete","map":"limits","key":"us"}`, `{"outcome":"done"}`},
		{`{"do":"get","map":"limits","key":"us"}`, `{"outcome":"not found","text":"limits/us does not exist"}`},
		{`{"do":"get","counter":"visits"}`, `{"outcome":"not found","text":"visits does not exist"}`},
		{`{"do":"add","counter":"visits"}`, `{"outcome":"done","version":11,"value":1}`},
		{`{"do":"add","counter":"visits","value":-9223372036854775808}`, `{"outcome":"done","version":12,"value":-9223372036854775807}`},
		{`{"do":"get","counter":"limits"}`, `{"outcome":"wrong kind","text":"\"limits\" is a map","reason":"map"}`},
		{`{"do":"put","map":"visits","key":"a","value":1}`, `{"outcome":"wrong kind","text":"\"visits\" is a counter","reason":"counter"}`},
		{`{"do":"list"}`, `{"outcome":"done","entries":[{"map":"limits","size":2},{"counter":"visits","version":12,"value":-9223372036854775807}]}`},
		{`{"do":"list","space":"other"}`, `{"outcome":"done","entries":[]}`},
		{`{"do":"list","map":"none","stale":true}`, `{"outcome":"done","entries":[]}`},
		{`{"do":"status","id":"s"}`, `{"id":"s","outcome":"done","status":{"commits":true,"disk":false},"rules":7}`},
		{`{"do":"delete","counter":"visits"}`, `{"outcome":"done"}`},
		{`{"do":"get","counter":"visits"}`, `{"outcome":"not found","text":"visits does not exist"}`},
		{`{"do":"delete","counter":"limits"}`, `{"outcome":"wrong kind","text":"\"limits\" is a map","reason":"map"}`},
	} {
		if got := w.ask(c.request, nil, 1<<20); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.request, got, c.want)
		}
	}
}

// TestStateMachine: a state machine is not taken for a map or a missing key.
func TestStateMachine(t *testing.T) {
	w := newWorld(1)
	w.s.Apply(update.AppendRegister(nil, 99))
	o := update.Operation{Client: w.s.Registration(99), Number: 1, Space: "main"}
	w.s.Apply(o.AppendTransact(nil, nil, []update.Write{{Do: update.WriteAppend, Kind: update.Log, Object: "bank", Value: []byte("x")}}))
	for _, c := range []struct{ request, want string }{
		{`{"do":"list"}`, `{"outcome":"done","entries":[{"map":"bank","size":1,"machine":true}]}`},
		{`{"do":"get","counter":"bank"}`, `{"outcome":"wrong kind","text":"\"bank\" is a state machine; only programs that open it can read and change it","reason":"machine"}`},
		{`{"do":"get","map":"bank","key":"a"}`, `{"outcome":"wrong kind","text":"\"bank\" is a state machine; only programs that open it can read and change it","reason":"machine"}`},
		{`{"do":"delete","counter":"bank"}`, `{"outcome":"wrong kind","text":"\"bank\" is a state machine; to delete all of it: evensong kv delete --machine bank","reason":"machine"}`},
		{`{"do":"delete","map":"bank","key":"a"}`, `{"outcome":"wrong kind","text":"\"bank\" is a state machine; to delete all of it: evensong kv delete --machine bank","reason":"machine"}`},
	} {
		if got := w.ask(c.request, nil, 1<<20); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.request, got, c.want)
		}
	}
}

// TestRequestMistakes: each answer explains the mistake, and how to correct it.
func TestRequestMistakes(t *testing.T) {
	long, half := strings.Repeat("x", 2000), strings.Repeat("x", 6000000)
	for _, c := range []struct{ request, want string }{
		{"", "the request is empty; send a JSON object such as"},
		{"hello", "the request is not JSON: invalid character 'h'"},
		{`{"do":"get"`, "the request is not JSON: unexpected EOF"},
		{"[1]", "not a JSON array"},
		{`{"do":7}`, `"do" cannot be a JSON number`},
		{`{}`, `"do" is missing; use one of get, put, delete, add, transact, list, spaces, export, status`},
		{`{"do":"gte"}`, `"do" cannot be "gte"; use one of`},
		{`{"do":"get","kye":"x"}`, `a request has no field "kye"`},
		{`{"do":"status"} {"do":"status"}`, "one JSON object in each message"},
		{"{\"do\":\"\xff\"}", "not UTF-8"},
		{`{"do":"get","map":"m"}`, `get needs a "map" and a "key"`},
		{`{"do":"delete","key":"k"}`, `delete needs a "map" and a "key"`},
		{`{"do":"delete","counter":"k","version":1}`, `a counter is deleted without "version"`},
		{`{"do":"put","map":"m","key":"k"}`, `put needs a "value"`},
		{`{"do":"put","map":"m","key":"k","value":1,"bytes":""}`, "cannot be combined"},
		{`{"do":"put","map":"m","key":"k","bytes":"?"}`, "the request is not JSON: illegal base64"},
		{`{"do":"get","map":"a/b","key":"k"}`, `the name "a/b" has a control character or a slash`},
		{`{"do":"add","counter":"a\n"}`, `the name "a\n" has a control character`},
		{`{"do":"get","map":"m","counter":"k"}`, "cannot be combined"},
		{`{"do":"get","map":"m","key":"k","version":3}`, `get takes no "version"`},
		{`{"do":"put","map":"m","key":"k","value":1,"version":-3}`, `"version" cannot be a JSON number -3`},
		{`{"do":"add"}`, `add needs a "counter"`},
		{`{"do":"add","counter":"c","value":1.5}`, "a whole number of at most 64 bits, not 1.5"},
		{`{"do":"list","counter":"c"}`, `set "map" to list a map`},
		{`{"do":"list","map":"m","limit":1001}`, "a number from 1 to 1000"},
		{`{"do":"get","map":"m","key":"` + long + `"}`, `"key" has 2000 bytes; at most 1024 are allowed`},
		{`{"do":"get","map":"` + long + `","key":"k"}`, `"map" has 2000 bytes; at most 255 are allowed`},
		{`{"do":"put","map":"m","key":"k","value":"` + strings.Repeat("x", update.MaxValue) + `"}`, "the value has 10485762 bytes; at most 10485760"},
		{strings.Repeat(" ", datajson.MaxRequest+1), "at most"},
		{`{"do":"transact"}`, `transact needs "then", a list of changes such as`},
		{`{"do":"transact","map":"m","key":"k","value":1}`, `transact takes only "if" and "then"`},
		{`{"do":"put","map":"m","key":"k","value":1,"if":[]}`, `put takes no "if" and no "then"`},
		{`{"do":"transact","then":{}}`, `"then" cannot be a JSON object`},
		{`{"do":"transact","then":[{"do":"put","map":"m","key":"k","value":1,"version":3}]}`, `a request has no field "version"`},
		{`{"do":"transact","then":[{"do":"put","map":"m","key":"k"}]}`, `change 1 of "then": put needs a "value"`},
		{`{"do":"transact","then":[{"do":"get","map":"m","key":"k"}]}`, `change 1 of "then": "do" cannot be "get"; use put, delete or add`},
		{`{"do":"transact","then":[{"do":"delete","counter":"c"}]}`, "send a delete request for it"},
		{`{"do":"transact","then":[{"do":"add","counter":"c","key":"k"}]}`, `a counter has no "key"`},
		{`{"do":"transact","then":[{"do":"add","counter":"c"},{"do":"add","counter":"c"}]}`, `change 2 of "then": c is changed twice`},
		{`{"do":"transact","then":[{"do":"put","map":"m","key":"k","value":1},{"do":"delete","map":"m","key":"k"}]}`, "m/k is changed twice"},
		{`{"do":"transact","if":[{"map":"m","key":"k"}]}`, `condition 1 of "if": it needs the "version"`},
		{`{"do":"transact","if":[{"map":"m","version":0}]}`, `condition 1 of "if": it needs a "map" and a "key"`},
		{`{"do":"transact","if":[{"counter":"c","key":"k","version":0}]}`, `a counter has no "key"`},
		{`{"do":"transact","if":[` + strings.Repeat("{},", update.MaxChecks) + `{}]}`, `"if" has 1001 conditions; at most 1000`},
		{`{"do":"transact","then":[` + strings.Repeat("{},", update.MaxWrites) + `{}]}`, `"then" has 1001 changes; at most 1000`},
		{`{"do":"transact","then":[{"do":"put","map":"m","key":"a","value":"` + half + `"},{"do":"put","map":"m","key":"b","value":"` + half + `"}]}`, "the transaction has 12000"},
		{`{"do":"status","id":"` + long + `"}`, "the id is longer than 255 bytes"},
	} {
		var a datajson.Answer
		if err := json.Unmarshal([]byte(newWorld(1).ask(c.request, nil, 1<<20)), &a); err != nil || a.Outcome != datajson.Invalid || !strings.Contains(a.Text, c.want) {
			t.Errorf("%.80s: got %+v %v, want %s", c.request, a, err, c.want)
		}
	}
}

// TestTransactions: a transaction makes all changes or none, and the answer says why.
func TestTransactions(t *testing.T) {
	w := newWorld(1)
	for _, c := range []struct{ request, want string }{
		{`{"do":"transact","if":[{"map":"m","key":"a","version":0},{"counter":"n","version":0}],"then":[{"do":"put","map":"m","key":"a","value":{"x": 1}},{"do":"put","map":"m","key":"b","bytes":"/w=="},{"do":"add","counter":"n","value":5}]}`, `{"outcome":"done","version":3}`},
		{`{"do":"list","map":"m"}`, `{"outcome":"done","entries":[{"key":"a","version":3,"value":{"x":1}},{"key":"b","version":3,"bytes":"/w=="}]}`},
		{`{"do":"transact","if":[{"map":"m","key":"a","version":3},{"map":"m","key":"b","version":2}],"then":[{"do":"delete","map":"m","key":"a"}]}`, `{"outcome":"conflict","text":"m/b has version 3","version":3}`},
		{`{"do":"transact","if":[{"map":"m","key":"c","version":2}],"then":[{"do":"delete","map":"m","key":"a"}]}`, `{"outcome":"conflict","text":"m/c does not exist"}`},
		{`{"do":"transact","if":[{"counter":"n","version":2}],"then":[{"do":"delete","map":"m","key":"a"}]}`, `{"outcome":"conflict","text":"n has version 3","version":3}`},
		{`{"do":"transact","then":[{"do":"delete","map":"m","key":"a"},{"do":"add","counter":"m"}]}`, `{"outcome":"wrong kind","text":"\"m\" is a map","reason":"map"}`},
		{`{"do":"transact","if":[{"map":"n","key":"a","version":0}],"then":[{"do":"add","counter":"n"}]}`, `{"outcome":"wrong kind","text":"\"n\" is a counter","reason":"counter"}`},
		{`{"do":"transact","if":[{"map":"m","key":"a","version":3},{"counter":"n","version":3}]}`, `{"outcome":"done","version":9}`},
		{`{"do":"transact","then":[{"do":"delete","map":"m","key":"a"},{"do":"delete","map":"m","key":"b"},{"do":"add","counter":"n"}]}`, `{"outcome":"done","version":10}`},
		{`{"do":"list"}`, `{"outcome":"done","entries":[{"counter":"n","version":10,"value":6}]}`},
	} {
		if got := w.ask(c.request, nil, 1<<20); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.request, got, c.want)
		}
	}
}

// TestRights: with access rules, a program has only the rights that they name.
func TestRights(t *testing.T) {
	rules := access.Rules{List: []access.Rule{
		{Points: access.PointsOf(access.Change), Space: []access.Pattern{"log"}, Text: "deny change space=log"},
		{Allow: true, Points: access.PointsOf(access.Read), Space: []access.Pattern{"main"}},
	}}
	w := newWorld(1)
	for _, c := range []struct{ request, want string }{
		{`{"do":"get","counter":"c"}`, `{"outcome":"not found","text":"c does not exist"}`},
		{`{"do":"add","counter":"c"}`, `{"outcome":"refused","text":"no access rule permits this client to change the space \"main\"; an operator can add the rule: allow change space=main from=NETWORK"}`},
		{`{"do":"list","space":"x","stale":true}`, `{"outcome":"refused","text":"no access rule permits this client to read the space \"x\"; an operator can add the rule: allow read space=x from=NETWORK"}`},
		{`{"do":"spaces"}`, `{"outcome":"done","entries":[]}`},
		{`{"do":"export","space":"x","page":2}`, `{"outcome":"refused","text":"no access rule permits this client to read the space \"x\"; an operator can add the rule: allow read space=x from=NETWORK"}`},
		{`{"do":"transact","then":[{"do":"add","counter":"c"}]}`, `{"outcome":"refused","text":"no access rule permits this client to change the space \"main\"; an operator can add the rule: allow change space=main from=NETWORK"}`},
		{`{"do":"delete","space":"log","map":"m","key":"k"}`, `{"outcome":"refused","text":"an access rule does not permit this client to change the space \"log\": deny change space=log"}`},
		{`{"do":"status"}`, `{"outcome":"done","status":{"commits":true,"disk":false},"rules":7}`},
	} {
		if got := w.ask(c.request, rules.For(&access.Principal{User: "a"}), 1<<20); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.request, got, c.want)
		}
	}
}

// TestSmallAnswers: an answer never exceeds the room for it, and a program can read all keys of a map anyway.
func TestSmallAnswers(t *testing.T) {
	w := newWorld(1)
	for i := range 30 {
		w.ask(fmt.Sprintf(`{"do":"put","map":"m","key":"k%02d","value":"%s"}`, i, strings.Repeat("x", 40*i)), nil, 1<<20)
	}
	const most = 1000
	got := w.ask(`{"id":"1","do":"get","map":"m","key":"k29"}`, nil, most)
	var a datajson.Answer
	if err := json.Unmarshal([]byte(got), &a); err != nil || a.Outcome != datajson.TooLarge || a.ID != "1" || a.Version == 0 || !strings.Contains(a.Text, "1162 bytes") {
		t.Errorf("%s", got)
	}
	after, keys := "", 0
	for more := true; more; {
		got := w.ask(fmt.Sprintf(`{"do":"list","map":"m","after":%q}`, after), nil, most)
		var a datajson.Answer
		if err := json.Unmarshal([]byte(got), &a); err != nil || len(got) > most || len(a.Entries) == 0 {
			t.Fatalf("%d bytes, %v: %s", len(got), err, got)
		}
		for _, e := range a.Entries {
			if want := 40*keys + 2; e.Key != fmt.Sprintf("k%02d", keys) || len(e.Value) != want && e.Size != want {
				t.Fatalf("entry %d is %+v", keys, e)
			}
			after = e.Key
			keys++
		}
		more = a.More
	}
	if keys != 30 {
		t.Errorf("%d keys, want 30", keys)
	}
}

// FuzzRequest: no request makes the gateway panic, and the data accepts each update that the gateway sends.
func FuzzRequest(f *testing.F) {
	for _, s := range []string{
		`{"id":"7","do":"put","space":"main","map":"limits","key":"eu","value":{"PerSecond":100},"version":3}`,
		`{"do":"put","map":"limits","key":"eu","bytes":"/w=="}`, `{"do":"add","counter":"c","value":-1}`, `{"do":"delete","map":"m","key":"k","version":0}`,
		`{"do":"list","map":"m","after":"k","limit":3,"stale":true}`, `{"do":"list"}`, `{"do":"get","counter":"c"}`, `{"do":"status"}`, `{"do":"export","space":"s","page":2}`, `[]`,
		`{"do":"transact","if":[{"map":"m","key":"a","version":0},{"counter":"n","version":0}],"then":[{"do":"put","map":"m","key":"a","value":1},{"do":"delete","map":"m","key":"b"},{"do":"add","counter":"n","value":5}]}`,
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := datajson.ParseRequest(b)
		if err == nil && r.Changes() {
			o := update.Operation{Client: 1, Number: 1, Space: r.Space, Object: r.Object()}
			info, err := update.Inspect(r.AppendUpdate(nil, &o))
			if err != nil || string(info.Space) != r.Space {
				t.Errorf("%q: an update for %+v, %v", b, info, err)
			}
		}
		w := newWorld(1)
		got := w.ask(string(b), nil, 4096)
		var a datajson.Answer
		if json.Unmarshal([]byte(got), &a) != nil || a.Outcome == "" || a.Outcome == datajson.Invalid != (err != nil) || len(got) > 4096 {
			t.Errorf("%q: %s", b, got)
		}
	})
}
