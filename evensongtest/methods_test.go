// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"evensong/replicated"
)

type wordTotal struct{ Letters int }

func (m *wordTotal) Apply(_ replicated.Moment, word string) int {
	m.Letters += len(word)
	return m.Letters
}

type (
	misversioned      struct{ wordTotal }
	misversionedStore struct{ *flawedStore }
)

func (*misversioned) Version() uint64     { return 2 }
func (misversionedStore) Version() uint64 { return 2 }

func TestWrongSignatureFails(t *testing.T) {
	const want = "give it the signature Version() int"
	fresh := func() *misversioned { return new(misversioned) }
	open := func(dir string) (misversionedStore, error) {
		return misversionedStore{&flawedStore{path: filepath.Join(dir, "db")}}, nil
	}
	read := func(misversionedStore) (any, error) { return 0, nil }
	for _, err := range []error{
		checkMachine(fresh, []string{"a"}),
		checkDiskMachine(t.TempDir(), DiskStore[misversionedStore]{Open: open, Read: read}, []wordOperation{{}}),
	} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}

	v := &failures{TB: t}
	CheckKeys(v, fresh, func(*misversioned, string) any { return 0 }, []string{"a"}, "a")
	v.want("CheckKeys", want)
	CheckDiskKeys(v, open, func(misversionedStore, string) (any, error) { return 0, nil }, []string{"a"}, wordOperation{})
	v.want("CheckDiskKeys", want)
	file := filepath.Join(t.TempDir(), "recording")
	RecordMachine(v, file, fresh, "a")
	v.want("RecordMachine", want)
	RecordMachine(t, file, func() *wordTotal { return new(wordTotal) }, "a")
	CheckRecording(v, file, fresh)
	v.want("CheckRecording", want)
}
