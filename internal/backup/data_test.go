// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/update"
	"evensong/internal/shared/dataclient"
	"evensong/internal/testing/testtext"
)

// cluster is a session with a daemon that has separate data.
type cluster struct {
	t       *testing.T
	g       *dataserver.Gateway
	s       *store.State
	fx      dataserver.Effects
	changes int
	clock   uint64 // of the daemon
	most    int    // bytes of an answer
	from    uint64 // the session
	pass    dataserver.Pass
	before  func(n int) error // is called before the change n, and can fail it; 0: before a read
}

// testClock is a time in 2027, in microseconds.
const testClock = 1_800_000_000_000_000

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, g: dataserver.NewGateway(1), s: store.New(1), before: func(int) error { return nil }}
	c.s.Apply(update.AppendRules(nil, store.Rules))
	c.most = 2 << 20
	c.clock = testClock
	c.g.HandleState(0, 0, c.s, &c.fx)
	c.g.HandleStatus(0, dataserver.Status{Commits: true}, &c.fx)
	return c
}

func (c *cluster) ask(r datajson.Request) datajson.Answer {
	c.g.Advance(time.Second, &c.fx)
	request := &dataserver.JSONRequest{From: c.from, Body: r.Encode(), Most: c.most, Clock: c.clock, Pass: c.pass}
	c.g.HandleJSONRequest(time.Second, request, &c.fx)
	for len(c.fx.Updates)+len(c.fx.ReadIndexes) > 0 {
		if finds := c.fx.ReadIndexes; len(finds) > 0 {
			c.fx.ReadIndexes = nil
			c.g.HandleReadIndex(time.Second, finds[0], c.s.Index(), &c.fx)
			continue
		}
		a := c.s.Apply(c.fx.Updates[0])
		c.fx.Updates = c.fx.Updates[1:]
		c.g.HandleApplied(time.Second, &a, &c.fx)
	}
	a, err := datajson.ParseAnswer(c.fx.Replies[0].Body)
	if err != nil || len(c.fx.Replies) != 1 {
		c.t.Fatalf("%d answers, %v", len(c.fx.Replies), err)
	}
	c.fx.Replies = nil
	return a
}

func (c *cluster) Ask(_ context.Context, r datajson.Request) (datajson.Answer, error) {
	a := c.ask(r)
	return a, dataclient.Outcome(&a)
}

func (c *cluster) Close() error { return nil }

func (c *cluster) AskAll(_ context.Context, requests iter.Seq[datajson.Request], done func(*datajson.Request, *datajson.Answer) error) error {
	for r := range requests {
		n := 0
		if r.Changes() {
			c.changes++
			n = c.changes
		}
		if err := c.before(n); err != nil {
			return err
		}
		a := c.ask(r)
		if err := done(&r, &a); err != nil {
			return err
		}
	}
	return nil
}

// put sets an entry, or adds to a counter.
func (c *cluster) put(name, value string) {
	c.t.Helper()
	r := kv.Name("", name)
	r.Do, r.Value = datajson.DoAdd, []byte(value)
	if r.Map != "" {
		r.Do, r.Value, r.Bytes = datajson.DoPut, nil, []byte(value)
	}
	if a := c.ask(r); a.Outcome != datajson.Done {
		c.t.Fatalf("%s: %+v", name, a)
	}
}

// export is the export of a space, without the lines that differ each time.
func (c *cluster) export(space string) string {
	c.t.Helper()
	lines := strings.SplitAfter(c.file(space), "\n")
	return strings.Join(lines[1:len(lines)-2], "")
}

func (c *cluster) file(space string) string {
	c.t.Helper()
	var b bytes.Buffer
	x, err := Export(c.t.Context(), c, space, ExportOptions{}, &b)
	revisions := bytes.Count(b.Bytes(), []byte(`{"revision":`))
	if err != nil || x.Entries+x.Leases+revisions != bytes.Count(b.Bytes(), []byte("\n"))-2 {
		c.t.Fatalf("%+v %v", x, err)
	}
	return b.String()
}

// filled is a cluster with something of everything.
func filled(t *testing.T) *cluster {
	c := newCluster(t)
	c.put("limits/eu", `{"PerSecond": 100}`)
	c.put("limits/<é>", "text\n")
	c.put("limits/raw", "\xff\x00")
	c.put("limits/empty", "")
	c.put("gone/x", "1")
	c.ask(datajson.Request{Do: datajson.DoDelete, Map: "gone", Key: "x"})
	c.put("visits", "17")
	c.put("zero", "0")
	c.put("less", "-9223372036854775808")
	for i := range 100 {
		c.put(fmt.Sprintf("large/%d", i), fmt.Sprint(i)+strings.Repeat("x", 10000))
	}
	return c
}

func status(err error) int {
	if e, ok := errors.AsType[*cli.ExitError](kv.Exit(err)); ok {
		return e.ExitCode()
	}
	return 0
}

// TestRoundTrip: an import makes the space that was exported, also the second time, and in another space.
func TestRoundTrip(t *testing.T) {
	from, to := filled(t), newCluster(t)
	file, want := from.file("main"), from.export("main")
	for i, c := range []struct {
		o     ImportOptions
		space string
		says  string
	}{
		{ImportOptions{}, "main", "imported 107 entries into the space \"main\"\n"},
		{ImportOptions{}, "main", "imported 0 entries into the space \"main\"; 107 entries did not differ\n"},
		{ImportOptions{Space: "copy"}, "copy", "imported 107 entries into the space \"copy\"\n"},
	} {
		var out bytes.Buffer
		if err := Import(t.Context(), to, strings.NewReader(file), c.o, &out); err != nil || out.String() != c.says {
			t.Errorf("import %d: %v\n%s, want %s", i, err, &out, c.says)
		}
		if got := to.export(c.space); got != want {
			t.Errorf("import %d: the space differs:\n%.1000s\nwant\n%.1000s", i, got, want)
		}
	}
	var out bytes.Buffer
	if _, err := Export(t.Context(), to, "none", ExportOptions{}, &out); status(err) != cli.ExitFailure || !strings.Contains(err.Error(), `the space "none" has no data`) || out.Len() > 0 {
		t.Errorf("an empty space: %v\n%s", err, &out)
	}
}

// TestOverwrite: entries with other values stay unchanged, unless the user requests otherwise.
func TestOverwrite(t *testing.T) {
	c := filled(t)
	file, want := c.file("main"), c.export("main")
	c.put("limits/eu", "2")
	c.put("visits", "3")
	c.put("limits/more", "1")
	changed := c.export("main")
	err := Import(t.Context(), c, strings.NewReader(file), ImportOptions{}, io.Discard)
	if status(err) != cli.ExitRefused || !strings.Contains(err.Error(), `nothing was changed: 2 entries of the space "main" would get another value: limits/eu, visits`) || c.export("main") != changed {
		t.Errorf("%v", err)
	}
	var out bytes.Buffer
	if err := Import(t.Context(), c, strings.NewReader(file), ImportOptions{Replace: true}, &out); err != nil || !strings.Contains(out.String(), "imported 2 entries") || !strings.Contains(out.String(), "2 of them had another value") {
		t.Errorf("%v %s", err, &out)
	}
	c.ask(datajson.Request{Do: datajson.DoDelete, Map: "limits", Key: "more"}) // the file does not have it, so it stayed
	if c.export("main") != want {
		t.Error("the space is not as it was")
	}
	other := newCluster(t)
	other.put("limits", "1")
	if err := Import(t.Context(), other, strings.NewReader(file), ImportOptions{Replace: true}, io.Discard); status(err) != cli.ExitRefused || other.changes > 0 || !strings.Contains(err.Error(), `"limits" is a counter in the space "main", and a map in the file`) {
		t.Errorf("%v", err)
	}
}

// TestInterrupted: an import that ends early reports that, and the next one continues. Another program's entry stays.
func TestInterrupted(t *testing.T) {
	from, to := filled(t), newCluster(t)
	file, want := from.file("main"), from.export("main")
	to.before = func(n int) error {
		if n == 5 {
			return errors.New("the session is lost")
		}
		return nil
	}
	err := Import(t.Context(), to, strings.NewReader(file), ImportOptions{}, io.Discard)
	if status(err) != cli.ExitUnknown || !strings.Contains(err.Error(), "the session is lost\n36 of 107 entries are imported") {
		t.Errorf("%v", err)
	}
	to.before = func(n int) error {
		if n == 6 {
			to.put("limits/eu", "3")
		}
		return nil
	}
	err = Import(t.Context(), to, strings.NewReader(file), ImportOptions{}, io.Discard)
	if status(err) != cli.ExitFailure || !strings.Contains(err.Error(), "other programs have changed 1 entry meanwhile: limits/eu") {
		t.Errorf("%v", err)
	}
	if err := Import(t.Context(), to, strings.NewReader(file), ImportOptions{Replace: true}, io.Discard); err != nil || to.export("main") != want {
		t.Errorf("%v", err)
	}
}

// narrow is a session whose daemon has the lowest limit for messages.
type narrow struct{ *cluster }

func (c narrow) AskAll(ctx context.Context, requests iter.Seq[datajson.Request], done func(*datajson.Request, *datajson.Answer) error) error {
	return c.cluster.AskAll(ctx, requests, func(q *datajson.Request, a *datajson.Answer) error {
		if n := len(q.Encode()); n > 128<<10 {
			c.t.Errorf("a request with %d changes has %d bytes", len(q.Then), n)
		}
		return done(q, a)
	})
}

// A batch fits into a message at each daemon, although JSON makes values and some keys longer.
func TestBatchesFitIntoMessages(t *testing.T) {
	from, to := newCluster(t), newCluster(t)
	for i := range 400 {
		from.put(fmt.Sprint("escaped/", strings.Repeat("<", 400), i), "1")
	}
	for i := range 8 {
		from.put(fmt.Sprint("large/", i), strings.Repeat("x", 10_000*(i+1)))
	}
	err := Import(t.Context(), narrow{to}, strings.NewReader(from.file("main")), ImportOptions{}, io.Discard)
	if err != nil || to.export("main") != from.export("main") || to.changes > 40 {
		t.Errorf("%d changes, %v", to.changes, err)
	}
}

// TestTwoImports: if two imports run at the same time, one sets the counters, and the other one reports that they have
// changed.
func TestTwoImports(t *testing.T) {
	from := newCluster(t)
	from.put("visits", "17")
	file := from.file("main")
	for when := range 2 { // the other import comes before this one reads the version, or before it writes
		to, once := newCluster(t), false
		to.put("visits", "5")
		to.before = func(n int) error {
			if once || n != when {
				return nil
			}
			once = true
			return Import(t.Context(), to, strings.NewReader(file), ImportOptions{Replace: true}, io.Discard)
		}
		err := Import(t.Context(), to, strings.NewReader(file), ImportOptions{Replace: true}, io.Discard)
		if status(err) != cli.ExitFailure || !strings.Contains(err.Error(), "other programs have changed 1 entry meanwhile: visits") {
			t.Errorf("%v", err)
		}
		if to.export("main") != from.export("main") {
			t.Errorf("the counter is wrong: %s", to.export("main"))
		}
	}
}

// TestBadFiles: a file with any mistake changes nothing, and the refusal names the cause.
func TestBadFiles(t *testing.T) {
	good := filled(t).file("main")
	head, rest, _ := strings.Cut(good, "\n")
	head += "\n"
	const entry, last = `{"map":"m","key":"k","value":1}`, `{"entries":1,"sha256":"00"}` + "\n"
	for _, c := range []struct {
		file   string
		edited bool
		want   string // empty: accepted
	}{
		{"", false, "the file is empty"},
		{"hello\n", false, "the file is not from"},
		{strings.Replace(good, "data 1", "data 4", 1), false, `its format is "evensong data 4"`},
		{head, false, "the file is truncated: the last line is missing"},
		{good[:len(good)/2], false, "the file is truncated: line"},
		{good[:len(good)-20], false, "the file is truncated: the last line is not complete"},
		{strings.Replace(good, "PerSecond", "PerMinute", 1), false, "the file is damaged: its checksum is wrong; if you have edited it, add --edited"},
		{strings.Replace(good, "PerSecond", "PerMinute", 1), true, ""},
		{good + "{}\n", false, "unexpected data after the last line"},
		{good + good, false, "unexpected data after the last line"},
		{head + "-\n" + rest, false, "line 2: the line is not an entry"},
		{head + "\n" + rest, true, ""},
		{"\ufeff\r\n" + good + "\n", true, ""},
		{"\ufeff" + good, false, ""},
		{"\xff\xfe{\x00", true, "the file is not from"},
		{"\n\n", true, "the file is empty"},
		{good + good, true, `the line is not an entry: json: unknown field "format"`},
		{good + `{"map":"m","key":"k","value":1}`, true, ""},
		{good + `{"map":"m","key":"k","value":1}` + "\n" + `{"map":"m","key":"k","value":2}`, true, "duplicate entry: m/k"},
		{head + `{"map":"m","key":"k","value":1}`, true, ""},
		{head + `{"map":"m","key":"k","value":1}` + "\n" + `{"map":"m","key":"k","value":2}`, true, "line 3: duplicate entry: m/k"},
		{head + `{"map":"m","key":"k","value":1}` + "\n" + `{"counter":"m","value":2}`, true, `line 3: "m" is both a map and a counter`},
		{head + `{"map":"m","key":"k","vaule":1}`, true, `line 2: the line is not an entry: json: unknown field "vaule"`},
		{head + `{"map":"m","key":"k","text":"` + strings.Repeat("x", maxLine) + `"}`, true, "line 2: the line is longer than"},
		{head + `{"map":"m","key":"k","text":"` + strings.Repeat("x", update.MaxValue+1) + `"}`, true, "line 2: the value has 10485761 bytes"},
		{entry + "\n", true, `Line 1 lacks "format"`},
		{entry + "\n" + last, false, `Line 1 lacks "format"`},
		{`{"counter":"c","value":1}`, true, `Line 1 lacks "format"`},
		{`{"space":"main","position":8}` + "\n" + entry, true, `Line 1 lacks "format"`},
		{last, true, `Line 1 lacks "format"`},
		{entry[9:] + "\n" + entry + "\n", true, `Line 1 lacks "format"`},
		{"2:" + entry + "\n", true, `Line 1 lacks "format"`},
		{head + entry + "\n", false, "if you have cut it, add --edited"},
		{"# a note\n" + head, true, "Line 1 lacks"},
		{"# K\xf6ln\n" + head, true, "Line 1 lacks"},
		{head + "; a note\n", true, "line 2: the line"},
		{head + "/* a note */\n", false, "line 2: the line"},
		{head + entry + " // a note\n", true, "line 2: the line"},
		{head + entry + "\n--\n", true, "line 3: the line"},
		{head + `{"map":"m","key":"a;b","vaule":"c # d"}`, true, "unknown field"},
		{head + `{"map":"m","key":"K` + "\xf6" + `ln","value":1}`, true, "line 2: the line is not UTF-8"},
		{`{"format":"evensong data 1","space":"K` + "\xf6" + `ln"}` + "\n" + entry, true, "not UTF-8"},
		{head + testtext.WithoutMark(entry), true, "line 2: the line is not an entry"},
		{testtext.Forms(head + entry[:9])["UTF-16LE with mark"] + "\x00\xd8a\x00", true,
			"line 2: the text is not valid"},
		{"\x1f\x8b\x08\x00", false, "unpack a compressed file"},
		{head + entry + "\n" + `{"entries":1.0,"sha256":"00"}` + "\n", false, "line 3: json"},
		{head + entry + "\n" + `{"entries":1,"sha256":"00",}` + "\n", true, "line 3: invalid character"},
		{testtext.Forms(head + entry + "\n" + last)["UTF-16LE with mark"], false, "PowerShell"},
	} {
		to := newCluster(t)
		err := Import(t.Context(), to, strings.NewReader(c.file), ImportOptions{File: "FILE", Edited: c.edited}, io.Discard)
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || status(err) != cli.ExitFailure || to.changes > 0) {
			t.Errorf("%.100q: %v, %d changes; want %s", c.file, err, to.changes, c.want)
		}
	}
}

// TestWriteFile: a file has its old content or all of the new one.
func TestWriteFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "backup")
	write := func(text string, err error) error {
		return WriteFile(path, func(w io.Writer) error {
			io.WriteString(w, text)
			return err
		})
	}
	failed := errors.New("failed")
	for _, c := range []struct {
		text string
		err  error
		want string
	}{{"one", nil, "one"}, {"two", failed, "one"}, {"three", nil, "three"}} {
		err := write(c.text, c.err)
		got, _ := os.ReadFile(path)
		if err != c.err || string(got) != c.want {
			t.Errorf("%q, %v: the file has %q, %v", c.text, c.err, got, err)
		}
	}
	if files, _ := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("%v are left", files)
	}
	path = filepath.Join(dir, "none", "backup")
	if write("x", nil) == nil {
		t.Error("a directory that does not exist")
	}
}

// read reads and checks a file.
func read(t *testing.T, file io.Reader, edited bool) (*backup, error) {
	b := newBackup(&ImportOptions{})
	t.Cleanup(b.spool.close)
	return b, b.read(t.Context(), file, edited)
}

// FuzzRead: no file makes the reader panic, and each accepted file has whole entries in ascending order.
func FuzzRead(f *testing.F) {
	f.Add([]byte(`{"format":"evensong data 1","space":"main","position":812,"time":"2026-12-23T19:40:00Z"}
{"map":"limits","key":"eu","value":{"PerSecond":100}}
{"counter":"visits","value":3}
{"entries":2,"sha256":""}
`), true)
	f.Add([]byte(`{"format":"evensong data 1","space":"main"}`), false)
	f.Add([]byte(`{"format":"evensong data 2"}
{"space":"main","position":812}
{"machine":"jobs","key":"!base","value":{"Position":1,"Pieces":1}}
{"machine":"jobs","key":"!born","text":""}
{"machine":"jobs","key":"0000000000000009","bytes":"AAA="}
{"machine":"jobs:snapshot","key":"0000000000000001/000000","value":{}}
`), true)
	f.Fuzz(func(t *testing.T, file []byte, edited bool) {
		b, err := read(t, bytes.NewReader(file), edited)
		if err != nil {
			return
		}
		for _, s := range b.spaces {
			var previous datajson.Line
			entries := 0
			err := s.each(t.Context(), "", func(l *datajson.Line) error {
				lacksPart := l.Map == "" || l.Key == "" || l.Value == nil
				if compareEntries(&previous, l) >= 0 || (l.Counter == "" && lacksPart) {
					t.Errorf("entry %d: %+v", entries, l)
				}
				previous = *l
				entries++
				return nil
			})
			if err != nil || entries != s.records {
				t.Errorf("%d entries of %d: %v", entries, s.records, err)
			}
		}
	})
}
