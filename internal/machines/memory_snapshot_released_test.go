// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// aliases needs a side table. Pages do not change it, so its snapshot does not depend on when the writer takes it.
type aliases struct{ A, B *int }

func newAliases() *aliases {
	n := new(41)
	return &aliases{n, n}
}

func (x *aliases) Apply(_ Moment, operation string) int {
	if operation == "add" {
		*x.A++
	}
	return *x.B
}

// streamedAliases writes its snapshots as a stream of two pieces.
type streamedAliases struct{ aliases }

func newStreamedAliases() *streamedAliases { return &streamedAliases{*newAliases()} }

func (x *streamedAliases) Freeze() func(io.Writer) error {
	b := append(make([]byte, 300_000), byte(*x.A))
	return func(w io.Writer) error {
		_, err := w.Write(b)
		return err
	}
}

func (x *streamedAliases) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	if err != nil || len(b) == 0 {
		return errors.Join(err, io.ErrUnexpectedEOF)
	}
	x.A = new(int(b[len(b)-1]))
	x.B = x.A
	return nil
}

// snapshotAliases makes one addition, and then enough operations for a snapshot.
func snapshotAliases[M appliable[string, int]](t *testing.T, fresh func() M) update.SnapshotInfo {
	limits := DefaultLimits()
	limits.YoungLog = 0
	o := openAliases(t, newMemoryHost().space(t, Config{Limits: limits}), fresh)
	for _, operation := range append([]string{"add"}, slices.Repeat([]string{strings.Repeat("x", 64<<10)}, 17)...) {
		_, err := o.Do(t.Context(), operation)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
	}
	return o.replay.base
}

func openAliases[M appliable[string, int]](t *testing.T, s *Space, fresh func() M) *Object[M, string, int] {
	t.Helper()
	o, err := Open(t.Context(), s, "album", typeOf(fresh))
	if err != nil {
		t.Fatalf("FROZEN: %v", err)
	}
	return o
}

// hostAfter returns a host with the state machine that a log of updates makes. The updates name positions, so they
// cannot follow those with which a daemon begins its log.
func hostAfter(log [][]byte) *memoryHost {
	state, h := data.New(1_000_000), newMemoryHost()
	for _, encoded := range log {
		state.Apply(encoded)
	}
	h.at = state.At()
	for _, object := range []string{"album", "album" + update.SnapshotSuffix} {
		state.Scan("test", object, "", func(key, value []byte, version uint64) bool {
			h.entries[[2]string{object, string(key)}] = logEntry{at: version, value: value}
			return true
		})
	}
	return h
}

// The stored form of snapshots is frozen: this source opens those of release 0.5.0, and writes equal ones. The file has
// the updates that the release sends in snapshotAliases. Never change it.
func TestSnapshotsAsReleased(t *testing.T) {
	file, err := os.Open("testdata/139d1700.json.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	text, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	var logs struct{ SideTable, Stream [][]byte }
	err = json.NewDecoder(text).Decode(&logs)
	if err != nil {
		t.Fatal(err)
	}
	t.Run("side table", func(t *testing.T) { checkReleasedSnapshot(t, logs.SideTable, newAliases) })
	t.Run("stream", func(t *testing.T) { checkReleasedSnapshot(t, logs.Stream, newStreamedAliases) })
}

func checkReleasedSnapshot[M appliable[string, int]](t *testing.T, log [][]byte, fresh func() M) {
	synctest.Test(t, func(t *testing.T) {
		released := openAliases(t, hostAfter(log).space(t, Config{}), fresh)
		n, err := released.Do(t.Context(), "add")
		if n != 43 || err != nil {
			t.Errorf("FROZEN: the second addition gives %d, want 43: %v", n, err)
		}
		got := snapshotAliases(t, fresh)
		want := released.replay.base
		got.Position, got.Writer = want.Position, want.Writer
		got.Fields = "" // the release ignores it
		if got != want || want.Pieces+want.SidePieces != 2 {
			t.Errorf("FROZEN: the snapshot is %+v, want %+v", got, want)
		}
	})
}
