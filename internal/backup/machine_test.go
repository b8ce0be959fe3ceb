// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	store "evensong/internal/proto/data"
	"evensong/internal/proto/update"
	"evensong/replicated"
)

// third is a state machine with version 3 of its rules. Its result is the version in force.
type third struct{ N int }

func (*third) Version() int                          { return 3 }
func (*third) Apply(at replicated.Moment, _ int) int { return at.Version }

// A backup keeps the permitted version of a state machine, also before an operation has put it in force.
func TestImportKeepsPermittedVersion(t *testing.T) {
	fresh := func() *third { return &third{} }
	d, s := newDaemon(t)
	must(replicated.OpenMachine(t.Context(), openSpace(t, d, "main"), "m", fresh))(t)
	file := exportAll(t, s)
	for _, o := range []ImportOptions{{}, {Exact: true}} {
		d, s := newDaemon(t)
		must(importText(t, s, file, o))(t)
		space := must(replicated.Open(t.Context(), d.ListenAddrs()[0].String(), "main", replicated.WithHeldVersion()))(t)
		t.Cleanup(func() { _ = space.Close() })
		m := must(replicated.OpenMachine(t.Context(), space, "m", fresh))(t)
		version := must(m.Do(t.Context(), 0))(t)
		if version != 3 {
			t.Errorf("%+v: the operation follows version %d", o, version)
		}
	}
}

// withSideTable returns a machine whose snapshot has these pieces. The right ones are "state", "ta" and "ble".
func withSideTable(t *testing.T, pieces ...string) *machine {
	hash := func(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }
	m := &machine{name: "m"}
	m.base = must(json.Marshal(update.SnapshotInfo{
		Position: update.FirstPosition, Bytes: 5, Pieces: 1, Hash: hash("state"),
		SideBytes: 5, SidePieces: 2, SideHash: hash("table"),
	}))(t)
	for _, piece := range pieces {
		m.pieces = append(m.pieces, []byte(piece))
	}
	return m
}

func TestImportKeepsSideTable(t *testing.T) {
	dir := t.TempDir()
	d := startDaemon(t, dir)
	s := open(t, d)
	m := withSideTable(t, "state", "ta", "ble")
	must(0, m.write(t.Context(), s, "main", nil))(t)
	live := exportAll(t, s)
	s.Close()
	d.Close()
	for _, file := range []string{live, exportAll(t, must(OpenDirectory(dir, false))(t))} {
		for _, o := range []ImportOptions{{}, {Exact: true}} {
			c := newStoreCluster(t)
			must(0, Import(t.Context(), c, strings.NewReader(file), o, io.Discard))(t)
			got := ""
			c.s.Scan("main", "m"+update.SnapshotSuffix, "", func(_, value []byte, _ uint64) bool {
				got += string(value)
				return true
			})
			if got != "statetable"+string(m.base) {
				t.Errorf("%+v: the snapshot has %s", o, got)
			}
		}
	}
}

func TestImportChecksSideTable(t *testing.T) {
	for _, pieces := range [][]string{{"state"}, {"state", "ta"}, {"state", "ta", "lly"}} {
		from := newStoreCluster(t)
		to := newStoreCluster(t)
		must(0, withSideTable(t, pieces...).write(t.Context(), from, "main", nil))(t)
		err := Import(t.Context(), to, strings.NewReader(exportAll(t, from)), ImportOptions{}, io.Discard)
		if err == nil || !strings.Contains(err.Error(), "side table") || to.changes > 0 {
			t.Errorf("%q: %v, after %d changes", pieces, err, to.changes)
		}
	}
}

// The checks before an import exempt state machines from the limit of a space, but no other entries.
func TestImportOfLargeMachine(t *testing.T) {
	m := &machine{name: "m", pieces: slices.Repeat([][]byte{make([]byte, 1<<20)}, 300)}
	for _, x := range []struct {
		others int64
		want   string
	}{{200 << 20, "<nil>"}, {300 << 20, "limit"}} {
		c := newStoreCluster(t)
		c.s.Apply(update.AppendLimit(nil, 1<<30))
		r := &restore{space: &space{name: "main", machines: []*machine{m}}}
		r.growth = x.others
		begin := store.ExactStep{Size: r.totalGrowth(), Machines: true}
		_, exactErr := checkExact(t.Context(), c, []*exact{{space: r.space, begin: begin, boundedSize: x.others}})
		for _, err := range []error{checkRoom(t.Context(), c, []*restore{r}), exactErr} {
			if !strings.Contains(fmt.Sprint(err), x.want) {
				t.Errorf("%+v: %v", x, err)
			}
		}
	}
}

// An export has single operations, with the times and numbers that they had in their batch.
func TestExportSplitsBatches(t *testing.T) {
	batch := update.Envelope{Number: 5, Sender: []byte("me")}
	var want [][]byte
	for i := range 12 {
		e := update.Envelope{Time: int64(i), Number: uint64(5 + i), Sender: batch.Sender, Operation: fmt.Append(nil, i)}
		batch.Add(e.Time, e.Operation)
		want = append(want, e.Append(nil))
	}
	for _, o := range []ImportOptions{{Replace: true}, {Exact: true}} {
		c := newStoreCluster(t)
		m := withSideTable(t, "state", "ta", "ble")
		m.operations = [][]byte{batch.Append(nil)}
		must(0, m.write(t.Context(), c, "main", nil))(t)
		file := exportAll(t, c)
		if !strings.Contains(file, `.011","`) {
			t.Fatalf("the export lacks the last operation:\n%s", file)
		}
		must(0, Import(t.Context(), c, strings.NewReader(file), ImportOptions{}, io.Discard))(t) // it is equal
		c = newStoreCluster(t)
		must(0, Import(t.Context(), c, strings.NewReader(file), o, io.Discard))(t)
		var got [][]byte
		c.s.Scan("main", "m", "0", func(_, value []byte, _ uint64) bool {
			got = append(got, slices.Clone(value))
			return true
		})
		if !slices.EqualFunc(got, want, slices.Equal) {
			t.Errorf("%+v: the log has %q, want %q", o, got, want)
		}
	}
}
