// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"evensong/daemon"
	"evensong/internal/testing/testrelease"
	"evensong/replicated"
)

type oddJob struct{ Runs int }

// oddState is a state machine that plain JSON cannot restore.
type oddState struct {
	Queue  []*oddJob
	ByName map[string]*oddJob
	Title  string
	Mean   float64
	Count  int
}

func (*oddState) Version() int { return 2 }

func (s *oddState) Apply(at replicated.Moment, operation string) string {
	switch operation {
	case "share":
		s.Queue = []*oddJob{{}}
		s.ByName = map[string]*oddJob{"a": s.Queue[0]}
	case "run":
		s.Queue[0].Runs++
		return fmt.Sprint(s.Queue[0].Runs, s.ByName["a"].Runs)
	case "cut":
		s.Title = "café"[:4]
	case "nan":
		s.Mean = math.NaN()
	case "count":
		s.Count += 1 + at.Version*at.Rand.IntN(1000)
	}
	return fmt.Sprintf("%d %+q %v", s.Count, s.Title, s.Mean)
}

// oddFreezer is a later form of oddState, which streams its snapshots.
type oddFreezer struct{ oddState }

func (f *oddFreezer) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(f) }

func (f *oddFreezer) Freeze() func(io.Writer) error {
	b, failure := json.MarshalIndent(f, "", " ")
	return func(w io.Writer) error {
		_, err := w.Write(b)
		return errors.Join(failure, err)
	}
}

// unpack returns a temporary directory with the files of an archive in testdata.
func unpack(t *testing.T, name string) string {
	t.Helper()
	archive, err := zip.OpenReader(filepath.Join("testdata", name+".zip"))
	must(t, err)
	defer archive.Close()
	dir := t.TempDir()
	must(t, os.CopyFS(dir, archive))
	return dir
}

func (s *studio) readJSON(path string, into any) {
	s.Helper()
	text, err := os.ReadFile(path)
	s.must(err)
	s.must(json.Unmarshal(text, into))
}

// Each release has written an archive with its daemon's state directory, an export of it, and answers.json. Each
// state machine has a snapshot and a tail, and is named after its form. The answers are those of a new program of the
// release. Never change the archives.
//
// Release 0.1.0 exports no state machines. Before 0.5.0, a release cannot open its own snapshot of a cut string, so
// that answer is the writer's, with the replacement character that the snapshot has. Nor does it store shared pointers.
// So the replays of "cut" and "json" contradict the writer's results, and open only with the option.
func TestMachinesAsReleased(t *testing.T) {
	testrelease.Run(t, testrelease.Since(testrelease.WithData), func(t *testing.T, commit string) {
		dir := unpack(t, "machines-"+commit[:8])
		isLossy := !slices.Contains(testrelease.Since(testrelease.WithLevel), commit)
		inStudioAt(t, dir, daemon.Config{}, func(s *studio) { s.wantAnswers(dir, isLossy) })
		if commit == testrelease.WithData {
			return
		}
		inStudio(t, daemon.Config{}, func(s *studio) {
			s.importFile(filepath.Join(dir, "export"))
			s.wantAnswers(dir, false) // an import keeps no recorded results
		})
	})
}

func (s *studio) importFile(path string) {
	s.Helper()
	file, err := os.Open(path)
	s.must(err)
	defer file.Close()
	s.must(s.daemon.Import(s.Context(), file, daemon.ImportOptions{}))
}

func (s *studio) wantAnswers(dir string, isLossy bool) {
	if isLossy {
		for _, name := range []string{"json", "cut"} {
			_, err := replicated.OpenMachine(s.Context(), s.operator, name, func() *oddState { return new(oddState) })
			s.wantError(err, "had another result")
			s.options = append(s.options, replicated.WithAcceptedDifferences(name, math.MaxUint64))
		}
		s.operator = s.space()
	}
	var machines []struct {
		Name    string
		Freezes bool // a program with the method Freeze opens it
		Answers []struct{ Operation, Result string }
	}
	s.readJSON(filepath.Join(dir, "answers.json"), &machines)
	for _, m := range machines {
		do := openOdd(s, m.Name, m.Freezes)
		for _, want := range m.Answers {
			got, err := do(s.Context(), want.Operation)
			if got != want.Result || err != nil {
				s.Errorf("FROZEN: %s: %s gives %q, want %q: %v", m.Name, want.Operation, got, want.Result, err)
			}
		}
	}
}

func openOdd(s *studio, name string, freezes bool) func(context.Context, string) (string, error) {
	if freezes {
		m, err := replicated.OpenMachine(s.Context(), s.operator, name, func() *oddFreezer { return new(oddFreezer) })
		s.must(err)
		return m.Do
	}
	m, err := replicated.OpenMachine(s.Context(), s.operator, name, func() *oddState { return new(oddState) })
	s.must(err)
	return m.Do
}
