// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"evensong/replicated"
)

// A namingOperation counts some keys up, and names others. Its method has a pointer receiver, and no fixed order.
type namingOperation struct {
	Counts, Names string
	IsRandom      bool
}

func (o *namingOperation) EvensongKeys() []string {
	keys := strings.Fields(o.Names)
	rand.Shuffle(len(keys), func(i, k int) { keys[i], keys[k] = keys[k], keys[i] })
	if o.IsRandom {
		return keys[:1]
	}
	return keys
}

type keyCounts map[string]int

func (c keyCounts) Apply(_ replicated.Moment, o namingOperation) int {
	for key := range strings.FieldsSeq(o.Counts) {
		c[key]++
	}
	return 0
}

// A keyCountStore shows its counts only after Commit.
type keyCountStore struct {
	open, committed keyCounts
	isClosed        bool
}

func (s *keyCountStore) Resume() (string, error)       { return "", nil }
func (s *keyCountStore) Sync() error                   { return nil }
func (s *keyCountStore) Freeze() func(io.Writer) error { return nil }
func (s *keyCountStore) Restore(io.Reader) error       { return nil }
func (s *keyCountStore) Close()                        { s.isClosed = true }

func (s *keyCountStore) Apply(at replicated.Moment, o namingOperation) (int, error) {
	if o.Counts == "full" {
		return 0, errors.New("the disk is full")
	}
	return s.open.Apply(at, o), nil
}

func (s *keyCountStore) Commit(string) error {
	s.committed = maps.Clone(s.open)
	return nil
}

// failures collects the errors of a test, which then passes.
type failures struct {
	testing.TB
	text string
}

func (v *failures) Errorf(format string, args ...any) { v.text += fmt.Sprintf(format, args...) }

func (v *failures) want(name string, parts ...string) {
	v.Helper()
	lacks := func(part string) bool { return !strings.Contains(v.text, part) }
	if (v.text == "") != (len(parts) == 0) || slices.ContainsFunc(parts, lacks) {
		v.TB.Errorf("%s: got %q, want %q", name, v.text, parts)
	}
	v.text = ""
}

func TestCheckKeys(t *testing.T) {
	type ops = []namingOperation
	good := namingOperation{Counts: "a b", Names: "a b c"}
	for name, row := range map[string]struct {
		keys       []string
		operations ops
		want       []string
	}{
		"all named":        {[]string{"sum"}, ops{good, {Counts: "a sum"}, good}, nil},
		"given key":        {[]string{"sum"}, ops{good, {Counts: "a sum", Names: "a"}}, []string{"operation 2", `key "sum"`}},
		"key named before": {nil, ops{good, {Counts: "b", Names: "a"}}, []string{"operation 2", `key "b"`}},
		"key named later":  {nil, ops{{Counts: "c", Names: "a"}, good}, []string{"operation 1", `key "c"`}},
		"random keys":      {nil, ops{good, {Names: "a b", IsRandom: true}}, []string{"operation 2", "two calls"}},
		"no key":           {[]string{"a"}, ops{{Counts: "a"}}, []string{"no operation names a key"}},
		"no given key":     {nil, ops{{Counts: "a b", Names: "a"}}, []string{"no key is given"}},
		"no operation":     {nil, nil, []string{"no operation names a key"}},
		"no change":        {nil, ops{{Names: "a"}}, []string{"no operation changes a read"}},
	} {
		v := &failures{TB: t}
		CheckKeys(v, func() keyCounts { return keyCounts{} }, func(c keyCounts, key string) any { return c[key] },
			row.keys, row.operations...)
		v.want(name, row.want...)
		s := &keyCountStore{open: keyCounts{}}
		CheckDiskKeys(v, func(string) (*keyCountStore, error) { return s, nil }, readKeyCount, row.keys, row.operations...)
		v.want(name+" on disk", row.want...)
		if !s.isClosed {
			t.Errorf("%s: the store stays open", name)
		}
	}
}

func readKeyCount(s *keyCountStore, key string) (any, error) {
	if key == "damaged" {
		return nil, io.ErrUnexpectedEOF
	}
	return s.committed[key], nil
}

func TestCheckDiskKeysReportsErrors(t *testing.T) {
	v := &failures{TB: t}
	open := func(string) (*keyCountStore, error) { return &keyCountStore{open: keyCounts{}}, nil }
	good := namingOperation{Counts: "a", Names: "a"}
	CheckDiskKeys(v, func(string) (*keyCountStore, error) { return nil, io.EOF }, readKeyCount, nil, good)
	v.want("Open", "Open: EOF")
	CheckDiskKeys(v, open, readKeyCount, nil, good, namingOperation{Counts: "full"})
	v.want("Apply", "operation 2", "Apply: the disk is full")
	CheckDiskKeys(v, open, readKeyCount, []string{"damaged"}, good)
	v.want("read", `read the key "damaged": unexpected EOF`)
}

// A renamingOperation is a namingOperation in a release that names keys differently.
type renamingOperation namingOperation

func (o renamingOperation) EvensongKeys() []string { return []string{"count/" + o.Names} }

type renamedCounts struct{}

func (*renamedCounts) Apply(replicated.Moment, renamingOperation) int { return 0 }

type versionedCounts struct{}

func (*versionedCounts) Apply(replicated.Moment, renamingOperation) int { return 0 }
func (*versionedCounts) Version() int                                   { return 1 }

type namedCounts struct{}

func (*namedCounts) Apply(replicated.Moment, namingOperation) int { return 0 }

func TestCheckRecordingComparesKeys(t *testing.T) {
	v := &failures{TB: t}
	named := func() *namedCounts { return &namedCounts{} }
	file := filepath.Join(t.TempDir(), "counts.json")
	RecordMachine(v, file, named, namingOperation{}, namingOperation{Names: "a b c"})
	CheckRecording(v, file, named)
	v.want("same keys")
	CheckRecording(v, file, func() *renamedCounts { return &renamedCounts{} })
	v.want("other keys", "operation 2", "count/a b c", "higher number from Version")
	CheckRecording(v, file, func() *versionedCounts { return &versionedCounts{} })
	v.want("other keys and version")
}
