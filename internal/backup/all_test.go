// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/proto/datajson"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// tally depends on the order of its operations, and on their moments.
type tally struct {
	N     int
	Trace uint64
	Pad   string
}

func (c *tally) Apply(at replicated.Moment, pad string) int {
	c.N++
	c.Trace = 31*c.Trace + at.Rand.Uint64() + uint64(at.Time.UnixNano())
	c.Pad = pad
	return c.N
}

type tallyObject = replicated.Object[*tally, string, int]

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// newDaemon starts an empty daemon, with a session.
func newDaemon(t *testing.T) (*setup.Daemon, *kv.Session) {
	d := startDaemon(t, "")
	s := open(t, d)
	t.Cleanup(func() {
		s.Close()
		d.Close()
	})
	return d, s
}

func openSpace(t *testing.T, d *setup.Daemon, name string) *replicated.Space {
	s := must(replicated.Open(t.Context(), d.ListenAddrs()[0].String(), name))(t)
	t.Cleanup(func() { s.Close() })
	return s
}

func openTally(t *testing.T, s *replicated.Space) (*tallyObject, error) {
	return replicated.OpenMachine(t.Context(), s, "tally", func() *tally { return &tally{} })
}

func readTally(t *testing.T, o *tallyObject) (state tally) {
	t.Helper()
	if err := o.Read(t.Context(), func(c *tally) { state = *c }); err != nil {
		t.Fatal(err)
	}
	return state
}

// wantRestored checks the error of a copy whose state machine an import has replaced.
func wantRestored(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, replicated.ErrStopped) || !strings.Contains(err.Error(), "restor") {
		t.Errorf("a copy of the restored state machine: %v", err)
	}
}

func exportAll(t *testing.T, s Session) string {
	t.Helper()
	var file bytes.Buffer
	must(ExportAll(t.Context(), s, ExportOptions{}, &file))(t)
	return file.String()
}

// importText imports a file, and returns the warnings and the summary.
func importText(t *testing.T, to Target, file string, o ImportOptions) (string, error) {
	var said strings.Builder
	o.Notes = &said
	err := Import(t.Context(), to, strings.NewReader(file), o, &said)
	return said.String(), err
}

// Programs change three spaces during the export. In each, a round changes the state machine, then the counter, and
// then a key. So the three numbers of one moment follow each other.
func TestAllUnderLoad(t *testing.T) {
	testlong.Test(t, "state machines with megabytes of operations")
	names := []string{"main", "billing", "é x"}
	daemons := startCluster(t, len(names))
	s := open(t, daemons[0])
	ctx, stop := context.WithCancel(t.Context())
	var running, warm sync.WaitGroup
	traces := make([][]uint64, len(names))
	for i, name := range names {
		space := openSpace(t, daemons[i], name)
		o, m := must(openTally(t, space))(t), must(replicated.OpenMap[int](ctx, space, "last"))(t)
		pad := strings.Repeat("x", []int{0, 10_000, 400_000}[i]) // no snapshot; some; snapshots of several pieces
		warm.Add(1)
		running.Go(func() {
			warmed := sync.OnceFunc(warm.Done)
			defer warmed()
			for round := 1; ctx.Err() == nil; round++ {
				_, err := o.Do(t.Context(), pad)
				o.Peek(func(c *tally) { traces[i] = append(traces[i], c.Trace) })
				_, added := space.Counter("n").Add(t.Context(), 1)
				if err = errors.Join(err, added, m.Put(t.Context(), "n", round)); err != nil {
					t.Error(err)
					return
				}
				if round == []int{150, 150, 10}[i] {
					warmed()
				}
			}
		})
	}
	warm.Wait()
	files := []string{exportAll(t, s), exportAll(t, s), exportAll(t, s)}
	x, err := ExportAll(t.Context(), s, ExportOptions{}, io.Discard)
	if err != nil || x.Contents() != "6 entries and 3 state machines" || x.Spaces != len(names) {
		t.Errorf("the export has %s of %d spaces: %v", x.Contents(), x.Spaces, err)
	}
	stop()
	running.Wait()

	for _, file := range files {
		d, s := newDaemon(t)
		said, err := importText(t, s, file, ImportOptions{})
		if err != nil || strings.Count(said, "2 entries and 1 state machine") != len(names) {
			t.Fatalf("%v\n%s", err, said)
		}
		for i, name := range names {
			space := openSpace(t, d, name)
			o, other := must(openTally(t, space))(t), must(openTally(t, openSpace(t, d, name)))(t)
			state, n := readTally(t, o), int(must(space.Counter("n").Get(t.Context()))(t))
			last := must(s.Ask(t.Context(), datajson.Request{Do: datajson.DoGet, Space: name, Map: "last", Key: "n"}))(t)
			moment := fmt.Sprint(state.N-n, " ", string(last.Value))
			if moment != fmt.Sprint(0, " ", n) && moment != fmt.Sprint(0, " ", n-1) && moment != fmt.Sprint(1, " ", n) {
				t.Errorf("%s: %d operations, the counter %d and the key %s are of no moment", name, state.N, n, last.Value)
			}
			if state.Trace != traces[i][state.N-1] {
				t.Errorf("%s: the state after %d operations differs from the original", name, state.N)
			}
			// The copies compare their results, and write a snapshot.
			for k := range 6 {
				got := must([]*tallyObject{o, other}[k%2].Do(t.Context(), strings.Repeat("y", 400_000)))(t)
				if got != state.N+k+1 {
					t.Fatalf("%s: result %d after %d operations", name, got, state.N+k)
				}
			}
			if late := must(openTally(t, openSpace(t, d, name)))(t); readTally(t, late) != readTally(t, o) {
				t.Errorf("%s: a later program has another state", name)
			}
		}
	}
}

// failing is a session that ends after some requests.
type failing struct {
	*kv.Session
	left int
}

func (f *failing) AskAll(ctx context.Context, all iter.Seq[datajson.Request], done func(*datajson.Request, *datajson.Answer) error) error {
	for r := range all {
		if f.left--; f.left < 0 {
			return io.ErrUnexpectedEOF
		}
		a, _ := f.Ask(ctx, r)
		if err := done(&r, &a); err != nil {
			return err
		}
	}
	return nil
}

func TestMachineImport(t *testing.T) {
	d, s := newDaemon(t)
	o := must(openTally(t, openSpace(t, d, "main")))(t)
	for range 5 {
		must(o.Do(t.Context(), "x"))(t)
	}
	if _, err := Export(t.Context(), s, "main", ExportOptions{}, io.Discard); err == nil || !strings.Contains(err.Error(), "--all") {
		t.Errorf("a space with only a state machine: %v", err)
	}
	must(s.Ask(t.Context(), datajson.Request{Do: datajson.DoAdd, Counter: "n"}))(t)
	must(s.Ask(t.Context(), datajson.Request{Do: datajson.DoAdd, Space: "billing", Counter: "n"}))(t)
	if x := must(Export(t.Context(), s, "main", ExportOptions{}, io.Discard))(t); x.Omitted != "1 state machine (tally) and 1 other space (billing)" {
		t.Errorf("a plain export leaves out %q", x.Omitted)
	}
	file, want := exportAll(t, s), readTally(t, o)
	d, s = newDaemon(t)

	// No program opens half of a state machine, and no backup passes it off as a whole one.
	_, err := importText(t, &failing{s, 4}, file, ImportOptions{Space: "main"})
	if status(err) != cli.ExitUnknown {
		t.Fatalf("an interrupted import: %v", err)
	}
	if _, err = openTally(t, openSpace(t, d, "main")); err == nil || !strings.Contains(err.Error(), "import") {
		t.Errorf("during the import: %v", err)
	}
	if _, err = ExportAll(t.Context(), s, ExportOptions{}, io.Discard); err == nil || !strings.Contains(err.Error(), "not finished") {
		t.Errorf("a backup from the time of the import: %v", err)
	}
	must(importText(t, s, file, ImportOptions{}))(t)
	o = must(openTally(t, openSpace(t, d, "main")))(t)
	said := must(importText(t, s, file, ImportOptions{}))(t)
	if strings.Contains(said, "machine") || readTally(t, o) != want {
		t.Errorf("the state is %+v, want %+v. A further import says:\n%s", readTally(t, o), want, said)
	}

	// Only --replace takes back an operation, and the copies then stop.
	must(o.Do(t.Context(), "later"))(t)
	_, err = importText(t, s, file, ImportOptions{})
	if status(err) != cli.ExitRefused || readTally(t, o).Pad != "later" {
		t.Errorf("an import over another state: %v", err)
	}
	must(s.Ask(t.Context(), datajson.Request{Do: datajson.DoAdd, Counter: "n"}))(t)
	must(s.Ask(t.Context(), datajson.Request{Do: datajson.DoDelete, Space: "billing", Counter: "n"}))(t)
	said = must(importText(t, s, file, ImportOptions{Keep: true}))(t)
	n := must(s.Ask(t.Context(), datajson.Request{Do: datajson.DoGet, Counter: "n"}))(t)
	if !strings.Contains(said, "kept 2 with another value: n, tally") || !strings.Contains(said, `1 entry into the space "billing"`) ||
		string(n.Value) != "2" || readTally(t, o).Pad != "later" {
		t.Errorf("with --keep, the counter is %s, and the import says:\n%s", n.Value, said)
	}
	must(importText(t, s, file, ImportOptions{Replace: true}))(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err = o.Do(ctx, "old copy")
	wantRestored(t, err)
	if got := readTally(t, must(openTally(t, openSpace(t, d, "main")))(t)); got != want {
		t.Errorf("after --replace the state is %+v, want %+v", got, want)
	}

	for _, c := range []struct{ old, edit, want string }{
		{`{"N":0,`, `{"N":1,`, "another checksum"},
		{`{"space":"main"`, `{"space":"billing"`, "duplicate space"},
		{`{"space":"main"`, `{"space":"a/b"`, "slash"},
		{formatTwo, formatOne, "line 2"},
	} {
		edited := strings.Replace(file, c.old, c.edit, 1)
		_, err = importText(t, s, edited, ImportOptions{Edited: true})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.edit, err, c.want)
		}
	}
	_, err = importText(t, s, file, ImportOptions{Space: "copy"})
	if err == nil || !strings.Contains(err.Error(), "no space") {
		t.Errorf("a space that the file lacks: %v", err)
	}
}
