// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"evensong/internal/cli"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

const storeHeader = `{"format":"evensong data 2","space":"etcd"}` + "\n"

// storeLines has each kind of line, in the order of an export.
const storeLines = `{"lease":"0000000000000007","granted":60,"ttl":60}
{"lease":"ffffffffffffffff","granted":5,"ttl":5}
{"counter":"c","value":1}
{"map":"keys","key":"a","create_revision":2,"mod_revision":90,"puts":3,"text":"hello"}
{"map":"keys","key":"b","create_revision":3,"mod_revision":3,"puts":1,"lease":"0000000000000007","text":""}
{"map":"keys","key":"c","create_revision":4,"mod_revision":4,"puts":1,"ttl":30,"text":"1"}
{"map":"keys","key_bytes":"/w==","create_revision":5,"mod_revision":100,"puts":2,"bytes":"/w=="}
{"map":"other","key":"a","text":"2"}
`

func revisionLine(n int64) string { return fmt.Sprintf(`{"revision":%d}`+"\n", n) }

// newStoreCluster returns a cluster whose store has not begun.
func newStoreCluster(t *testing.T) *cluster {
	c := newCluster(t)
	t.Cleanup(func() {
		if err := c.s.CheckInvariants(); err != nil {
			t.Error(err)
		}
		if _, err := store.Restore(c.s.Snapshot(), nil); err != nil {
			t.Error(err)
		}
	})
	return c
}

// importStore imports the lines of a store with revision 100.
func (c *cluster) importStore(lines string, o ImportOptions) (string, error) {
	o.Edited = true
	return importText(c.t, c, storeHeader+revisionLine(100)+lines, o)
}

func (c *cluster) putKey(key, value string) {
	c.t.Helper()
	a := c.ask(datajson.Request{Do: datajson.DoPut, Space: "etcd", Map: "keys", Key: key, Bytes: []byte(value)})
	if a.Outcome != datajson.Done {
		c.t.Fatal(a)
	}
}

func TestImportKeepsNumbers(t *testing.T) {
	c := newStoreCluster(t)
	revision := int64(testSteps)
	for _, want := range []string{
		`imported 6 entries into the space "etcd"; granted 2 leases; ` +
			`etcd's keys keep their revisions; the store has revision 1638720000010`,
		`imported 0 entries into the space "etcd"; 6 entries did not differ; the store has revision 1638720000020`,
	} {
		c.clock += 200
		revision += 10
		out, err := c.importStore(storeLines, ImportOptions{})
		if err != nil || out != want+"\n" || c.s.Store().Compacted() != revision {
			t.Fatalf("%v, %s, compacted at %d", err, out, c.s.Store().Compacted())
		}
	}
	var all bytes.Buffer
	x, err := ExportAll(t.Context(), c, ExportOptions{}, &all)
	if err != nil || x.Contents() != "6 entries with 2 leases" ||
		!strings.Contains(all.String(), revisionLine(revision)+storeLines) {
		t.Fatalf("%v, %s:\n%s", err, x.Contents(), &all)
	}
	// An import never lowers the revision.
	c.ask(datajson.Request{Do: datajson.DoDelete, Space: "etcd", Map: "keys", All: true})
	if _, err := c.importStore(storeLines, ImportOptions{}); err != nil || c.s.Store().Revision() <= revision+1 {
		t.Errorf("%v, revision %d", err, c.s.Store().Revision())
	}
	other := newStoreCluster(t)
	err = Import(t.Context(), other, &all, ImportOptions{}, &bytes.Buffer{})
	if err != nil || !strings.Contains(other.file("etcd"), revisionLine(revision+store.RevisionLeap)+storeLines) {
		t.Errorf("%v:\n%s", err, other.file("etcd"))
	}
}

func TestImportBesideKeys(t *testing.T) {
	c := newStoreCluster(t)
	c.s.Apply(update.Port{Name: "d", URL: "http://d"}.Append(nil))
	c.putKey("a", "mine")
	if _, err := c.importStore(storeLines, ImportOptions{}); status(err) != cli.ExitRefused {
		t.Errorf("another value: %v", err)
	}
	for _, step := range []struct {
		o         ImportOptions
		says, has string
	}{
		{ImportOptions{Keep: true}, "imported 5 entries",
			`"a","create_revision":2,"mod_revision":2,"puts":1,"text":"mine"`},
		{ImportOptions{Replace: true}, "1 of them had another value",
			`"a","create_revision":2,"mod_revision":1638720000004,"puts":2,"text":"hello"`},
	} {
		out, err := c.importStore(storeLines, step.o)
		file := c.file("etcd")
		isReported := strings.Contains(out, step.says) && strings.Contains(out, "have new revisions")
		if err != nil || !isReported || !strings.Contains(file, step.has) ||
			!strings.Contains(file, `"/w==","create_revision":1638720000001,"mod_revision":1638720000001`) {
			t.Errorf("%+v: %v, %s%s", step.o, err, out, file)
		}
	}
	if c.s.Store().Compacted() != c.s.Store().Revision()-1 {
		t.Error("the history lacks the ordinary puts")
	}
}

// largeLines returns keys for several updates, with the largest key and value.
func largeLines() string {
	var b strings.Builder
	const numbers = `"create_revision":2,"mod_revision":99,"puts":5`
	for i := range 2500 {
		fmt.Fprintf(&b, `{"map":"keys","key":"k%04d",%s,"text":"%d"}`+"\n", i, numbers, i)
	}
	ff := func(n int) string { return base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{0xff}, n)) }
	fmt.Fprintf(&b, `{"map":"keys","key_bytes":%q,%s,"bytes":%q}`+"\n",
		ff(store.MaxStoreKey), numbers, ff(store.MaxStoreValue))
	return b.String()
}

func TestInterruptedImportOfStore(t *testing.T) {
	testlong.Test(t, "large data")
	lines := largeLines()
	c := newStoreCluster(t)
	c.most = 16 << 20
	c.before = func(n int) error {
		if n > 1 && c.s.Store().Revision() < 100 {
			t.Errorf("before update %d, keys are ahead of the revision %d", n, c.s.Store().Revision())
		}
		if n == 2 || n == 5 {
			return errors.New("lost")
		}
		return nil
	}
	for _, want := range []int{cli.ExitUnknown, cli.ExitUnknown, 0} {
		if _, err := c.importStore(lines, ImportOptions{}); status(err) != want {
			t.Fatalf("%v, want status %d", err, want)
		}
	}
	if !strings.Contains(c.file("etcd"), revisionLine(c.s.Store().Revision())+lines) || c.s.Store().Compacted() < testSteps {
		t.Errorf("the store differs from the file: %.500s", c.file("etcd"))
	}
}

func TestKeyWrittenDuringImport(t *testing.T) {
	c := newStoreCluster(t)
	c.before = func(n int) error {
		if n == 1 {
			c.putKey("b", "mine")
		}
		return nil
	}
	_, err := c.importStore(storeLines, ImportOptions{})
	value, _ := c.s.Value("etcd", "keys", "b")
	if err == nil || !strings.Contains(err.Error(), "1 entry meanwhile: keys/b") || string(value) != "mine" {
		t.Errorf("%v, %s", err, value)
	}
}

func TestStoreIntoAnotherSpace(t *testing.T) {
	c := newStoreCluster(t)
	_, err := c.importStore(storeLines, ImportOptions{Space: "copy"})
	if err == nil || !strings.Contains(err.Error(), "binary key") {
		t.Errorf("a binary key: %v", err)
	}
	lines := strings.Replace(storeLines, `"key_bytes":"/w=="`, `"key":"d"`, 1)
	_, err = c.importStore(lines, ImportOptions{Space: "copy"})
	if err != nil || !strings.Contains(c.export("copy"), `{"map":"keys","key":"b","ttl":60,"text":""}`) ||
		c.s.Store() != nil {
		t.Errorf("%v: %s", err, c.export("copy"))
	}
}

func TestBadLinesOfStore(t *testing.T) {
	const key = `{"map":"keys","key":"a","text":"",`
	for line, want := range map[string]string{
		`{"revision":7}`:                                         "duplicate revision",
		`{"revision":-1}`:                                        "above 0",
		`{"lease":"1","granted":5,"ttl":6}`:                      "a lease has only",
		`{"lease":"x","granted":5,"ttl":5}`:                      "hexadecimal",
		`{"lease":"1"}`:                                          "only the map",
		key + `"lease":"1"}`:                                     "which the file lacks",
		key + `"key_bytes":"/w=="}`:                              "either",
		key + `"mod_revision":5}`:                                "above 0",
		key + `"create_revision":1,"mod_revision":101,"puts":1}`: `above the "revision"`,
		`{"map":"m","key_bytes":"/w==","text":""}`:               "only the map",
	} {
		c := newStoreCluster(t)
		_, err := c.importStore(line, ImportOptions{})
		if err == nil || !strings.Contains(err.Error(), want) || c.changes > 0 {
			t.Errorf("%s: %v, want %s", line, err, want)
		}
	}
}

func TestImportThatStoreRefuses(t *testing.T) {
	for want, prepare := range map[string]func(*cluster){
		"DataLimit": func(c *cluster) { c.s.Apply(update.AppendLimit(nil, 1000)) },
		"uses the ID of an imported lease": func(c *cluster) {
			for i := range 7 {
				r := datajson.Request{Do: datajson.DoPut, Space: "etcd", Map: "m", Key: fmt.Sprint(i)}
				r.Bytes, r.TTL = []byte{}, new(datajson.Seconds(9))
				c.ask(r)
			}
		},
	} {
		c := newStoreCluster(t)
		prepare(c)
		_, err := c.importStore(storeLines, ImportOptions{})
		if status(err) != cli.ExitRefused || !strings.Contains(err.Error(), want) || c.s.Len("etcd", "keys") > 0 {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// An unused store, as in "evensong dev", is in no export, and older commands can export all spaces.
func TestUnusedStore(t *testing.T) {
	c := newStoreCluster(t)
	c.s.Apply(update.Port{Name: "d", URL: "http://d"}.Append(nil))
	c.put("m/k", "1")
	var out bytes.Buffer
	if x, err := Export(t.Context(), c, "main", ExportOptions{}, &out); err != nil || x.Omitted != "" {
		t.Errorf("%v, omitted: %s", err, x.Omitted)
	}
	if _, err := ExportAll(t.Context(), c, ExportOptions{}, &out); err != nil || strings.Contains(out.String(), "etcd") {
		t.Errorf("%v: %s", err, &out)
	}
	older := datajson.Request{Do: datajson.DoExport, Space: "etcd"}
	if a := c.ask(older); a.Outcome != datajson.Done || len(a.Lines) > 0 {
		t.Errorf("an older command, without keys: %+v", a)
	}
	c.putKey("a", "1")
	if a := c.ask(older); a.Outcome != datajson.Refused || !strings.Contains(a.Text, "newer evensong command") {
		t.Errorf("an older command, with a key: %+v", a)
	}
}

// Each import of etcd's keys lifts the revision above the store's, the file's and the clock, and compacts there.
func TestEachImportLifts(t *testing.T) {
	const key = `{"map":"keys","key":"a","text":"old"}` + "\n"
	const ahead = testClock + 5*store.RevisionLeap
	for name, test := range map[string]struct {
		present string // the value of the key in the store
		own     int64  // revision of the store
		file    int64  // zero: it has no line with a revision
		o       ImportOptions
	}{
		"the same value":          {present: "old", file: 100},
		"--keep":                  {present: "new", file: 100, o: ImportOptions{Keep: true}},
		"--replace":               {present: "new", file: 100, o: ImportOptions{Replace: true}},
		"no revision in the file": {present: "new", o: ImportOptions{Replace: true}},
		"the store is ahead":      {present: "old", own: ahead, file: 100},
		"the file is ahead":       {present: "old", file: ahead},
	} {
		c := newStoreCluster(t)
		c.ask(datajson.Request{Do: datajson.DoImport, Space: "etcd", Map: "keys", Revision: test.own})
		c.putKey("a", test.present)
		own := c.s.Store().Revision()
		file := storeHeader + key
		if test.file != 0 {
			file += revisionLine(test.file)
		}
		test.o.Edited = true
		err := Import(t.Context(), c, strings.NewReader(file), test.o, io.Discard)
		least := max(own+2, test.file+2, testSteps)
		if err != nil || c.s.Store().Compacted() < least {
			t.Errorf("%s: %v; the store is compacted at %d, want at least %d", name, err, c.s.Store().Compacted(), least)
		}
	}
}

func TestRevisionsStayBelow53Bits(t *testing.T) {
	for _, test := range []struct {
		file  int64
		clock uint64
		says  string // empty: the import succeeds
	}{
		{store.MaxLift - 2, testClock, ""},
		{store.LongRevision, store.MaxLift, ""},
		{store.MaxLift - 1, testClock, "lower the revisions"},
		{1 << 62, testClock, "below 2^53"},
		{100, 1 << 53, "set the clock"},
	} {
		c := newStoreCluster(t)
		c.clock = test.clock
		file := strings.NewReader(storeHeader + revisionLine(test.file) + storeLines)
		err := Import(t.Context(), c, file, ImportOptions{Edited: true}, io.Discard)
		if test.says == "" {
			if err != nil || c.s.Store().Revision() != store.MaxLift {
				t.Errorf("%+v: %v", test, err)
			}
		} else if !strings.Contains(fmt.Sprint(err), test.says) || c.s.Store() != nil {
			t.Errorf("%+v: %v", test, err)
		}
	}
}

// JSON tools would change a "value", so no export of etcd's space has one. Files with it stay valid.
func TestValuesOfStoreAreText(t *testing.T) {
	const asJSON = `{"counter":"c","value":1}
{"map":"keys","key":"a","create_revision":2,"mod_revision":2,"puts":1,"value":7400000000123456789}
{"map":"other","key":"a","value":{"value": 1.10}}
`
	const asText = `{"counter":"c","value":1}
{"map":"keys","key":"a","create_revision":2,"mod_revision":2,"puts":1,"text":"7400000000123456789"}
{"map":"other","key":"a","text":"{\"value\": 1.10}"}
`
	c := newStoreCluster(t)
	must(c.importStore(asJSON, ImportOptions{}))(t)
	ofDaemon := c.ask(datajson.Request{Do: datajson.DoExport, Space: "etcd", Format: newestFormat}).Lines
	if !strings.HasSuffix(string(ofDaemon), asText) {
		t.Errorf("%s", ofDaemon)
	}
	// The escapes of the largest JSON value must not make its line too long for an answer.
	c.most = store.MaxStoreValue/3*4 + 100_000
	quotes := "[" + strings.Repeat(`"",`, store.MaxStoreValue/3-2) + `""]`
	must(c.importStore(`{"map":"keys","key":"b","value":`+quotes+"}", ImportOptions{}))(t)
	if !strings.Contains(c.export("etcd"), `"bytes":"WyIi`) {
		t.Error("the large value is not in base64")
	}
}
