// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/cli/user"
	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/update"
	"evensong/replicated"
)

// fake is a session with a daemon that has separate data.
type fake struct {
	user.Conn
	t       testing.TB
	g       *dataserver.Gateway
	s       *data.State
	fx      dataserver.Effects
	answers []client.Event
	lose    bool // answers
	most    int
}

func newFake(t testing.TB) *fake {
	f := &fake{t: t, g: dataserver.NewGateway(1), s: data.New(1), most: 1 << 20}
	f.s.Apply(update.AppendRules(nil, data.Rules))
	f.g.HandleState(0, 0, f.s, &f.fx)
	f.g.HandleStatus(0, dataserver.Status{Commits: true}, &f.fx)
	return f
}

func (f *fake) PrivateGroup() string { return "#alice#d" }

func (f *fake) Multicast(_ context.Context, _ client.Service, _ int16, body []byte, groups ...string) error {
	if len(groups) != 1 || groups[0] != "#!data#d" {
		f.t.Errorf("a request to %v", groups)
	}
	f.g.Advance(time.Second, &f.fx)
	f.g.HandleJSONRequest(time.Second, &dataserver.JSONRequest{Body: body, Most: f.most}, &f.fx)
	for len(f.fx.Updates)+len(f.fx.ReadIndexes) > 0 {
		if finds := f.fx.ReadIndexes; len(finds) > 0 {
			f.fx.ReadIndexes = nil
			f.g.HandleReadIndex(time.Second, finds[0], f.s.Index(), &f.fx)
			continue
		}
		a := f.s.Apply(f.fx.Updates[0])
		f.fx.Updates = f.fx.Updates[1:]
		f.g.HandleApplied(time.Second, &a, &f.fx)
	}
	for _, r := range f.fx.Replies {
		if !f.lose {
			f.answers = append(f.answers, &client.Message{Sender: "#!data#d", Data: r.Body})
		}
	}
	f.fx.Replies = nil
	return nil
}

func (f *fake) Next(ctx context.Context) (client.Event, error) {
	if len(f.answers) == 0 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	ev := f.answers[0]
	f.answers = f.answers[1:]
	return ev, nil
}

func code(err error) int {
	if e, ok := errors.AsType[*cli.ExitError](err); ok {
		return e.ExitCode()
	}
	return 0
}

// TestCommands: what users see.
func TestCommands(t *testing.T) {
	f := newFake(t)
	s := NewSession(f, cli.Options{})
	put := func(name, text string) datajson.Request {
		r := Name("", name)
		r.Do = datajson.DoPut
		value, _, _ := ReadValue(strings.NewReader(text), false)
		r.Value, r.Bytes = datajson.ParseValue(value)
		return r
	}
	do := func(verb, name string) datajson.Request {
		r := Name("", name)
		r.Do = verb
		return r
	}
	conditional := put("limits/eu", "1")
	conditional.Version = new(uint64(99))
	for _, c := range []struct {
		r    datajson.Request
		json bool
		want string
		code int
	}{
		{put("limits/eu", `{"PerSecond": 100}`), false, "", 0},
		{do(datajson.DoGet, "limits/eu"), false, "{\"PerSecond\":100}\n", 0},
		{do(datajson.DoGet, "limits/eu"), true, `{"outcome":"done","version":3,"value":{"PerSecond":100}}` + "\n", 0},
		{conditional, false, "", cli.ExitConflict},
		{conditional, true, `{"outcome":"conflict","text":"limits/eu has version 3","version":3}` + "\n", cli.ExitConflict},
		{put("names/a/b", "<Ada> & \"Ben\"\n"), true, `{"outcome":"done","version":6}` + "\n", 0},
		{do(datajson.DoGet, "names/a/b"), false, "<Ada> & \"Ben\"\n", 0},
		{put("names/raw", "\xff\n"), false, "", 0},
		{do(datajson.DoGet, "names/raw"), false, "\xff\n", 0},
		{do(datajson.DoGet, "limits/us"), false, "", cli.ExitFailure},
		{do(datajson.DoDelete, "limits/us"), false, "", 0},
		{do(datajson.DoAdd, "visits"), false, "1\n", 0},
		{do(datajson.DoGet, "visits"), false, "1\n", 0},
		{do(datajson.DoGet, "limits/"), false, "", cli.ExitUsage},
	} {
		var out bytes.Buffer
		err := s.Do(t.Context(), c.r, Output{Writer: &out, JSON: c.json})
		if out.String() != c.want || code(err) != c.code {
			t.Errorf("%s %s%s%s: %q, %v; want %q and status %d", c.r.Do, c.r.Map, c.r.Key, c.r.Counter, &out, err, c.want, c.code)
		}
	}
	if err := s.Do(t.Context(), put("names/long", strings.Repeat("x", 150)), Output{}); err != nil {
		t.Fatal(err)
	}
	f.s.Apply(update.AppendRegister(nil, 99))
	o := update.Operation{Client: f.s.Registration(99), Number: 1, Space: "main"}
	f.s.Apply(o.AppendTransact(nil, nil, []update.Write{
		{Do: update.WriteAppend, Kind: update.Log, Object: "bank"}, {Do: update.WriteAppend, Kind: update.Log, Object: "bank:snapshot"},
	}))
	for _, c := range []struct {
		name string
		json bool
		want string
	}{
		{"names", false, "KEY   VERSION  VALUE\na/b   6        <Ada> & \"Ben\"\nlong  10       " + strings.Repeat("x", 100) + "...\nraw   7        (2 bytes)\n"},
		{"limits", true, `[{"key":"eu","version":3,"value":{"PerSecond":100}}]` + "\n"},
		{"none", true, "[]\n"},
		{"", false, "NAME    CONTENT\nbank    state machine\nlimits  map, 1 key\nnames   map, 3 keys\nvisits  counter, 1\n"},
	} {
		var out bytes.Buffer
		if _, err := s.List(t.Context(), "", c.name, "", Output{Writer: &out, JSON: c.json}); err != nil || out.String() != c.want {
			t.Errorf("list %q: %v\n%swant\n%s", c.name, err, &out, c.want)
		}
	}
}

// enter writes an entry as a program does. Each entry takes one position, and the first one also the registration.
func (f *fake) enter(do update.WriteVerb, space, name, value string) {
	const id = 99
	if f.s.Registration(id) == 0 {
		f.s.Apply(update.AppendRegister(nil, id))
	}
	last, _ := f.s.Client(f.s.Registration(id), id)
	o, r := update.Operation{Client: f.s.Registration(id), Number: last + 1, Space: space}, Name(space, name)
	w := update.Write{Do: do, Kind: update.Map, Object: r.Map, Key: r.Key, Value: []byte(value)}
	if a := f.s.Apply(o.AppendTransact(nil, nil, []update.Write{w})); a.Answer.Outcome != update.Done {
		f.t.Fatalf("%s: %v", name, a.Answer.Outcome)
	}
}

// A list shows which program has a lock. The daemon refuses to delete the entry of that program.
func TestHolder(t *testing.T) {
	f := newFake(t)
	s := NewSession(f, cli.Options{})
	keys := []string{"lock:l/b", "lock:l/a", "lead:l/c"}
	for _, key := range keys {
		f.enter(update.WriteEphemeral, "demo", key, `"ada"`)
	}
	for _, key := range keys {
		r := Name("demo", key)
		r.Do = datajson.DoDelete
		command := map[string]string{"lock:l": "lock", "lead:l": "elect"}[r.Map]
		x := &Transaction{Request: datajson.Request{
			Do: datajson.DoTransact, Space: "demo", Then: []datajson.Step{{Do: r.Do, Map: r.Map, Key: r.Key}},
		}}
		for _, err := range []error{s.Do(t.Context(), r, Output{}), s.Transact(t.Context(), x, Output{})} {
			if code(err) != cli.ExitRefused || !strings.Contains(err.Error(), "evensong "+command+" --break") {
				t.Error(err)
			}
		}
	}
	for name, want := range map[string]string{
		"lock:l": "KEY  VERSION  VALUE  STATE\na    4        ada    waits\nb    3        ada    has the lock\n",
		"lead:l": "KEY  VERSION  VALUE  STATE\nc    5        ada    leads\n",
	} {
		var out bytes.Buffer
		if _, err := s.List(t.Context(), "demo", name, "", Output{Writer: &out}); err != nil || out.String() != want {
			t.Errorf("%s: %v\n%swant\n%s", name, err, &out, want)
		}
	}
}

// TestWarning: a user gets a warning only about JSON with a mistake.
func TestWarning(t *testing.T) {
	for value, want := range map[string]string{
		`{"a":1`: "unexpected end of JSON input", "{a:1}": "invalid character 'a'", " [1,]": "invalid character ']'", `"Ada" and "Ben"`: "invalid character 'a' after",
		`{"a":1}`: "", "[1]\n": "", `"Ada"`: "", "Ada": "", "1,5": "", "": "", "{\xff": "not text in UTF-8",
	} {
		got := Warning([]byte(value), false)
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: %q, want %q", value, got, want)
		}
	}
}

// TestNames: the completions of a shell.
func TestNames(t *testing.T) {
	s := NewSession(newFake(t), cli.Options{})
	for _, name := range []string{"limits/eu", "limits/us", "names/a"} {
		r := Name("", name)
		r.Do, r.Value = datajson.DoPut, []byte("1")
		if _, err := s.Ask(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Ask(t.Context(), datajson.Request{Do: datajson.DoAdd, Counter: "load"}); err != nil {
		t.Fatal(err)
	}
	for typed, want := range map[string]string{"": "limits/ load names/", "l": "limits/ load", "limits/": "limits/eu limits/us", "limits/e": "limits/eu", "x/": ""} {
		if names, err := s.names(t.Context(), "", typed); err != nil || strings.Join(names, " ") != want {
			t.Errorf("%q: %v %v, want %s", typed, names, err, want)
		}
	}
}

// TestUnanswered: without an answer, a change may be done, and a read has failed.
func TestUnanswered(t *testing.T) {
	f := newFake(t)
	f.lose = true
	s := NewSession(f, cli.Options{})
	for verb, want := range map[string]int{datajson.DoGet: cli.ExitFailure, datajson.DoStatus: cli.ExitFailure, datajson.DoAdd: cli.ExitUnknown} {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(10*time.Millisecond, cancel)
		r := datajson.Request{Do: verb, Counter: "c"}
		if verb == datajson.DoStatus {
			r.Counter = ""
		}
		_, err := s.Ask(ctx, r)
		if code(err) != want || strings.Contains(err.Error(), "may have taken effect") != (want == cli.ExitUnknown) {
			t.Errorf("%s: status %d, %v", verb, code(err), err)
		}
	}
	// The answer to a request that was given up is not taken for that to the next one.
	f.lose = false
	f.answers = append(f.answers, &client.Message{Sender: "#!data#d", Data: []byte(`{"id":"2","outcome":"done","value":77}`)})
	if a, err := s.Ask(t.Context(), datajson.Request{Do: datajson.DoGet, Counter: "c"}); err != nil || string(a.Value) != "1" {
		t.Errorf("%s %v", a.Value, err)
	}
}

// A watch reports once that it waits for the daemons, and once that they are back. It does not report a move to another
// daemon.
func TestOutagesAreTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		start := time.Now()
		status := func() replicated.Status {
			switch at := time.Since(start); {
			case at < 5*time.Second, at > 7*time.Second && at < 20*time.Second && at != 10*time.Second, at > time.Minute:
				return replicated.Status{Majority: true}
			}
			return replicated.Status{Advice: "the session is lost"}
		}
		var notes bytes.Buffer
		time.AfterFunc(2*time.Minute, cancel)
		tellOutages(ctx, status, &notes)
		const outage = "waiting for the daemons: the session is lost\nconnected to the daemons again\n"
		if got := notes.String(); got != outage+outage {
			t.Errorf("got\n%s", got)
		}
	})
}
