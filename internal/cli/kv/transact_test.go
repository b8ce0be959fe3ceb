// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"bytes"
	"strings"
	"testing"

	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
)

// TestTransact: the steps of a shell, in this order, at one daemon.
func TestTransact(t *testing.T) {
	s := NewSession(newFake(t), cli.Options{})
	for _, c := range []struct {
		steps string // one on each line
		want  string // part of the error
		code  int
	}{
		{"if jobs/7 version 0\nput jobs/7 waiting\nadd all", "", 0},
		{"if jobs/7 = waiting\nif all = 1\n\n# a comment\nput jobs/7 {\"by\": \"B\u00fccher\"}\r\nput jobs/8  a  b\nadd all 3", "", 0},
		{`if jobs/7 = { "by":"B\u00fccher" }` + "\nif jobs/8 =  a  b\nif all = 4\ndelete jobs/7", "", 0},
		{"if jobs/8 = b\nadd all", "jobs/8 is  a  b, not b", cli.ExitConflict},
		{"if jobs/7 = waiting\nadd all", "jobs/7 does not exist", cli.ExitConflict},
		{"if all = 5\nadd all", "all is 4, not 5", cli.ExitConflict},
		{"if jobs/8 version 0\nadd all", "jobs/8 has version", cli.ExitConflict},
		{"if jobs/8 =  a  b\nif all version 99\nadd all", "all has version", cli.ExitConflict},
		{`{"if":[{"map":"jobs","key":"7","version":0}],` + "\n" + `"then":[{"do":"put","map":"jobs","key":"7","value":1}]}`, "", 0},
		{`{"if":[{"map":"jobs","key":"7","version":0}]}`, "jobs/7 has version", cli.ExitConflict},
		{`{"then":[{"do":"put","map":"jobs","value":1}]}`, `put needs a "map" and a "key"`, cli.ExitUsage},
		{"add all\nadd all", "all is changed twice", cli.ExitUsage},
		{"", "transact needs", cli.ExitUsage},
		{"set jobs/7 1", `"set jobs/7 1": a step begins with if, put, delete or add`, cli.ExitUsage},
		{"put jobs 1", "put needs MAP/KEY", cli.ExitUsage},
		{"put jobs/7", "put needs a value", cli.ExitUsage},
		{"delete jobs/7 1", "delete takes only MAP/KEY", cli.ExitUsage},
		{"add jobs/7", "add needs a counter", cli.ExitUsage},
		{"add all many", `"many" is not a whole number`, cli.ExitUsage},
		{"\ufeffadd stock +3\nadd other 007", "", 0},
		{"if stock = 3\nif other = 7\nput \"names/Ann Lee\" 5\nput names/O'Neil 6\nput names/'tis 7", "", 0},
		{"if 'names/Ann Lee' = 5\nif names/O'Neil = 6\ndelete \"names/Ann Lee\"", "", 0},
		{`put names/"Ann Lee" 5`, "put quotes around a whole name", cli.ExitUsage},
		{`put "names/Ann Lee 5`, "put quotes around a whole name", cli.ExitUsage},
		{"put names/ann\t5 6", "separate the parts of a step by spaces", cli.ExitUsage},
		{"put names/M\xfcller 5", "is not UTF-8", cli.ExitUsage},
		{"if", "if needs MAP/KEY", cli.ExitUsage},
		{"if jobs/7 == 1", `write "= VALUE" or "version N"`, cli.ExitUsage},
		{"if jobs/7 version x", `"x" is not a version`, cli.ExitUsage},
		{"put lock:report/1 me", "takes only the entries of running programs", cli.ExitRefused},
		{"put --ttl 0s jobs/7 1", "use a positive duration", cli.ExitUsage},
		{"put --ttl jobs/7 1", "use a positive duration", cli.ExitUsage},
		{"delete --ttl 1s jobs/7", "delete needs MAP/KEY", cli.ExitUsage},
	} {
		steps, err := ReadSteps(strings.NewReader(c.steps))
		if err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		x, err := ParseTransaction("main", steps)
		if err == nil {
			err = s.Transact(t.Context(), x, Output{Writer: &out})
		}
		if code(err) != c.code || (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) || out.Len() > 0 {
			t.Errorf("%q: %v %s; want %q and status %d", c.steps, err, &out, c.want, c.code)
		}
	}
	a, err := s.Ask(t.Context(), datajson.Request{Do: datajson.DoGet, Counter: "all"})
	if string(a.Value) != "4" || err != nil {
		t.Errorf("the counter is %s, %v", a.Value, err)
	}
}

// A condition about a value holds, however often another program writes this value.
func TestTransactRace(t *testing.T) {
	for put, want := range map[string]int{"1": 0, "3": cli.ExitConflict} {
		f, rivals := newFake(t), 3
		write := func(value string) {
			r := datajson.Request{Do: datajson.DoPut, Map: "jobs", Key: "7", Value: []byte(value)}
			if _, err := NewSession(f, cli.Options{}).Ask(t.Context(), r); err != nil {
				t.Fatal(err)
			}
		}
		write("1")
		s := NewSession(intercepted{f, func(request []byte) []byte {
			if q, _ := datajson.ParseRequest(request); q.Do == datajson.DoTransact && rivals > 0 {
				rivals-- // another program writes between the reads of the transaction and its changes
				write("2")
				write(put)
			}
			return request
		}}, cli.Options{})
		x, err := ParseTransaction("main", []string{"if jobs/7 = 1", "put jobs/7 done"})
		if err == nil {
			err = s.Transact(t.Context(), x, Output{})
		}
		if code(err) != want {
			t.Errorf("the other program writes %s: %v", put, err)
		}
	}
}
