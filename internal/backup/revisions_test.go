// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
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

const (
	second = 1_000_000 // of a daemon's clock
	// testSteps is the revision of testClock.
	testSteps = 1_638_720_000_000
)

func newClusterOf(t *testing.T, clock uint64) *cluster {
	c := newStoreCluster(t)
	c.s.Skip() // otherwise the odd epoch marks the data as recovered
	c.clock = clock
	return c
}

// importFile imports an edited file, and returns the warnings.
func (c *cluster) importFile(file string, o ImportOptions) (string, error) {
	var notes strings.Builder
	o.Edited = true
	o.Notes = &notes
	err := Import(c.t.Context(), c, strings.NewReader(file+`{"entries":0}`), o, io.Discard)
	return notes.String(), err
}

func (c *cluster) liftTo(revision int64) {
	c.ask(datajson.Request{Do: datajson.DoImport, Space: "etcd", Map: "keys", Revision: revision})
}

// A cluster is restored from a file, is used for ten seconds at 49,000 revisions a second, and is lost. The second
// restore of that file repeats no revision. The file's store was lifted a minute before the first one.
func TestTwoRestoresOfOneFile(t *testing.T) {
	for _, c := range []struct {
		release string
		isLong  bool
	}{{"0.3.0", true}, {"0.4.0", false}} {
		origin := newClusterOf(t, testClock-60*second)
		if c.isLong { // that release lifts to the microseconds of its clock
			origin.liftTo(testClock - 60*second)
		}
		must(origin.importStore(storeLines, ImportOptions{}))(t)
		file := origin.file("etcd")
		for _, o := range []ImportOptions{{}, {Exact: true}} {
			seen := origin.s.Store().Revision()
			for _, clock := range []uint64{testClock, testClock + 10*second} {
				to := newClusterOf(t, clock)
				notes := must(to.importFile(file, o))(t)
				revision := to.s.Store().Compacted()
				if revision <= seen+1 || (revision >= store.LongRevision) != c.isLong {
					t.Errorf("from %s, %+v: revision %d follows %d", c.release, o, revision, seen)
				}
				if strings.Contains(notes, "because the file has such a revision. Clients in Lua") != c.isLong {
					t.Errorf("from %s, %+v: the warnings are %q", c.release, o, notes)
				}
				seen = revision + 10*49_000
			}
		}
	}
}

// unraised is a daemon of the previous release whose data has rules 3.
type unraised struct{ *cluster }

func (c unraised) Ask(ctx context.Context, r datajson.Request) (datajson.Answer, error) {
	a, err := c.cluster.Ask(ctx, r)
	a.Rules = 3
	if a.Room != nil {
		a.Room.Entry = 0
	}
	return a, err
}

// An import that depends on the rules changes nothing in data that is not raised, and names the remedy.
func TestImportBeforeRaise(t *testing.T) {
	from := newClusterOf(t, testClock)
	must(from.importStore(storeLines, ImportOptions{}))(t)
	from.put("m/large", strings.Repeat("x", update.MaxSmallValue+1))
	for space, options := range map[string][]ImportOptions{
		"etcd": {{}, {Exact: true}, {Exact: true, Revisions: KeepRevision}},
		"main": {{}, {Exact: true}},
	} {
		file := from.file(space)
		for _, o := range options {
			to := unraised{newClusterOf(t, testClock)}
			before := to.s.Index()
			err := Import(t.Context(), to, strings.NewReader(file), o, io.Discard)
			if status(err) != cli.ExitRefused || !strings.Contains(err.Error(), "data upgrade") || to.s.Index() != before {
				t.Errorf("%+v: %d updates: %v", o, to.s.Index()-before, err)
			}
		}
	}
}

func TestLiftOfImport(t *testing.T) {
	for name, c := range map[string]struct {
		clock     uint64
		own, want int64
		warns     string
	}{
		"new data":            {testClock, 0, testSteps, ""},
		"a short store":       {testClock, testSteps - 1000, testSteps, ""},
		"a clock before 2026": {1000, 0, 100 + store.RevisionLeap, ""},
		"a long store":        {testClock, store.LongRevision, testClock, "the store has"},
		"a clock in 2096":     {4e15, 0, 111_638_720_000_000, "the year 2096"},
	} {
		for _, o := range []ImportOptions{{}, {Exact: true}} {
			to := newClusterOf(t, c.clock)
			if c.own != 0 {
				to.liftTo(c.own)
			}
			notes := must(to.importFile(storeHeader+revisionLine(100)+storeLines, o))(t)
			isWarned := strings.Contains(notes, c.warns) && (notes == "") == (c.warns == "")
			if to.s.Store().Revision() != c.want || !isWarned {
				t.Errorf("%s, %+v: revision %d, want %d; %s", name, o, to.s.Store().Revision(), c.want, notes)
			}
		}
	}
}

// numbered returns a file whose keys have these pairs of create and mod revision, and the lines of its keys.
func numbered(revision int64, pairs ...int64) (file, lines string) {
	for i := 0; i < len(pairs); i += 2 {
		lines += fmt.Sprintf(
			`{"map":"keys","key":"k%04d","create_revision":%d,"mod_revision":%d,"puts":2,"text":""}`+"\n",
			i, pairs[i], pairs[i+1])
	}
	return storeHeader + revisionLine(revision) + lines, lines
}

func TestRevisionsWithoutLift(t *testing.T) {
	const long = testClock
	file, kept := numbered(long+90, long+7, long+80, 5, long+7, 5, 5, 40, long)
	_, renumbered := numbered(0, 5, 6, 2, 5, 2, 2, 3, 4)
	for how, want := range map[Revisions]string{
		KeepRevision: revisionLine(long+91) + kept,
		RenumberKeys: revisionLine(7) + renumbered,
	} {
		for _, exact := range []bool{false, true} {
			c := newClusterOf(t, testClock+second)
			c.s.Apply(update.AppendRaise(nil, c.clock))
			notes := must(c.importFile(file, ImportOptions{Revisions: how, Exact: exact, spoolBytes: 50}))(t)
			if c.export("etcd") != want {
				t.Errorf("%s, exact %t:\n%s", how, exact, c.export("etcd"))
			}
			namesLua := strings.Contains(notes, "Lua")
			if !strings.Contains(notes, "revisions can repeat. Restart all") || namesLua != (how == KeepRevision) {
				t.Errorf("%s, exact %t: the warnings are %q", how, exact, notes)
			}
		}
	}
}

func TestRevisionsNeedUnusedStore(t *testing.T) {
	file, _ := numbered(100, 2, 3)
	for name, c := range map[string]struct {
		prepare func(*cluster)
		says    string
	}{
		"a key":  {func(c *cluster) { c.putKey("other", "") }, "has keys"},
		"a lift": {func(c *cluster) { c.liftTo(testSteps) }, "has the revision 1638720000000"},
		"a leap": {func(c *cluster) { c.liftTo(100 + store.RevisionLeap) }, "has the revision"},
		"recovered data without a store": {
			func(c *cluster) { c.s.Apply(update.AppendBegin(nil, testClock+1)) }, "has the revision",
		},
		"its lifted import": {func(c *cluster) { must(c.importFile(file, ImportOptions{}))(t) }, "never raised"},
	} {
		for _, o := range []ImportOptions{{Revisions: KeepRevision}, {Revisions: RenumberKeys, Exact: true}} {
			to := newClusterOf(t, testClock)
			c.prepare(to)
			keys := to.s.Len("etcd", "keys")
			_, err := to.importFile(file, o)
			isRefused := status(err) == cli.ExitRefused && strings.Contains(err.Error(), c.says)
			if !isRefused || to.s.Len("etcd", "keys") != keys {
				t.Errorf("%s, %+v: %v", name, o, err)
			}
		}
	}
	_, err := newClusterOf(t, testClock).importFile(file, ImportOptions{Revisions: KeepRevision, Space: "copy"})
	if !strings.Contains(fmt.Sprint(err), "omit --revisions") {
		t.Error(err)
	}
}

func TestRepeatedExactImportWithoutLift(t *testing.T) {
	file, _ := numbered(testSteps, 700, 900, 800, 800)
	other, _ := numbered(testSteps, 700, 901, 800, 800)
	c := newClusterOf(t, testClock+second)
	o := ImportOptions{Revisions: KeepRevision, Exact: true}
	for range 2 {
		if _, err := c.importFile(file, o); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.importFile(other, o); err == nil || !strings.Contains(err.Error(), "this one has keys") {
		t.Errorf("the import of another file: %v", err)
	}
}

// The keys of an interrupted import do not keep the same command from finishing it.
func TestInterruptedImportWithoutLift(t *testing.T) {
	testlong.Test(t, "large data")
	var pairs, ranks []int64
	for i := range int64(2500) {
		pairs = append(pairs, testSteps-3*i, testSteps-3*i)
		ranks = append(ranks, 2501-i, 2501-i)
	}
	file, kept := numbered(testSteps, pairs...)
	_, renumbered := numbered(0, ranks...)
	for how, want := range map[Revisions]string{KeepRevision: kept, RenumberKeys: renumbered} {
		c := newClusterOf(t, testClock+second)
		c.before = func(n int) error {
			if n == 2 {
				return errors.New("lost")
			}
			return nil
		}
		_, first := c.importFile(file, ImportOptions{Revisions: how})
		_, err := c.importFile(file, ImportOptions{Revisions: how})
		if first == nil || err != nil || !strings.HasSuffix(c.export("etcd"), want) {
			t.Errorf("%s: %v, and then %v", how, first, err)
		}
	}
}
