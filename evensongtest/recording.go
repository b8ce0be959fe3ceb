// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"evensong/internal/shared/statecodec"
	"evensong/replicated"
)

// RecordMachine records how this release of a state machine behaves, so that [CheckRecording] can test later releases.
// It performs the operations twice in a row, and writes them into a file with their results and with snapshots. Choose
// operations that reach all parts of Apply, and that fill all fields of the state.
//
// An existing file stays as it is. So name the file after the release, and commit it.
func RecordMachine[M replicated.Machine[Op, R], Op, R any](t testing.TB, file string, fresh func() M, ops ...Op) {
	t.Helper()
	_, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) {
		t.Logf("recording %s; commit this file", file)
		err = checkMethods[Op](fresh())
		if err == nil {
			err = newRelease(fresh).record(file, ops)
		}
	}
	if err != nil {
		t.Errorf("record the state machine %T in %s: %v", *new(M), file, err)
	}
}

// CheckRecording tests that this release of a state machine can replace the one that [RecordMachine] has recorded. The
// test fails if
//
//   - it cannot read a recorded snapshot or operation,
//   - the state lacks a field that has a recorded value, as after a rename,
//   - Apply gives other results, or another state, under the recorded version,
//   - an operation names other keys under the recorded version,
//   - the constructor makes a map that stays nil in the recorded state,
//   - Apply panics in that state, also under the version of this release.
//
// It does not test a rollback. Fields that only one of the releases has are not compared. With Freeze, only results
// are. dropped names the fields that you have removed on purpose, as for [replicated.WithDroppedFields].
func CheckRecording[M replicated.Machine[Op, R], Op, R any](t testing.TB, file string, fresh func() M,
	dropped ...string,
) {
	t.Helper()
	old, err := readRecording(file)
	if err == nil {
		err = checkMethods[Op](fresh())
	}
	if err == nil {
		err = newRelease(fresh).check(old, dropped)
	}
	if err != nil {
		t.Errorf("the state machine %T cannot replace the release in %s: %v", *new(M), file, err)
	}
}

// recordingFormat is the version of the file. Later releases of Evensong read all earlier ones.
const recordingFormat = 1

// A recording is the content of the file.
type recording struct {
	Format        int
	Version       int
	State, Result string   // outlines
	Operations    []string // as the log has them
	Keys          []string `json:",omitempty"` // of each operation, quoted, or "" if it names none
	Rounds        [2]round // the first begins with the initial state, and the second with the end of the first
}

// A round is a snapshot, and the results of all operations after it.
type round struct {
	Snapshot []byte
	Table    []byte `json:",omitempty"`
	Results  []string
}

func readRecording(file string) (*recording, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("%w; write it with RecordMachine in the earlier release", err)
	}
	var r recording
	err = json.Unmarshal(b, &r)
	n := len(r.Operations)
	isComplete := n > 0 && len(r.Rounds[0].Results) == n && len(r.Rounds[1].Results) == n
	if r.Format > recordingFormat {
		return nil, errors.New("a later release of Evensong has written the file; update this one")
	}
	if err != nil || !isComplete {
		return nil, errors.Join(errors.New("the file is no complete recording; restore it from version control"), err)
	}
	return &r, nil
}

// A release is the code under test.
type release[M replicated.Machine[Op, R], Op, R any] struct {
	fresh         func() M
	operations    *statecodec.Operations[Op]
	state, result statecodec.Outline
	version       int
	freezes       bool
}

func newRelease[M replicated.Machine[Op, R], Op, R any](fresh func() M) *release[M, Op, R] {
	machine := any(fresh())
	defer statecodec.Discard(machine)
	r := &release[M, Op, R]{fresh: fresh, version: versionOf(machine)}
	r.operations = statecodec.NewOperations[Op](statecodec.JSON{})
	r.result = statecodec.OutlineOf(reflect.TypeFor[R]())
	_, r.freezes = machine.(statecodec.Freezer)
	if !statecodec.IsCustom(statecodec.JSON{}, machine) {
		r.state = statecodec.OutlineOf(reflect.TypeOf(machine))
	}
	return r
}

func (r *release[M, Op, R]) record(file string, operations []Op) error {
	if len(operations) == 0 {
		return errNoOperation
	}
	out := recording{Format: recordingFormat, Version: r.version, State: r.state.String(), Result: r.result.String()}
	for i, operation := range operations {
		var b []byte
		operation, err := r.operations.InUTC(operation)
		if err == nil {
			b, err = r.operations.Encode(operation, math.MaxInt)
		}
		if err != nil {
			return fmt.Errorf("operation %d: %w", i+1, err)
		}
		out.Operations = append(out.Operations, string(b))
		out.Keys = append(out.Keys, keysText(operation))
	}
	machine := r.fresh()
	defer statecodec.Discard(machine)
	for n := range out.Rounds {
		s, err := statecodec.TakeSnapshot(machine)
		if err != nil {
			return err
		}
		results, err := r.play(machine, out.Operations, n, r.version)
		if err != nil {
			return err
		}
		out.Rounds[n] = round{s.Bytes, s.Table, results}
	}
	b, _ := json.MarshalIndent(out, "", "\t") // it has only strings and numbers
	return cmp.Or(os.MkdirAll(filepath.Dir(file), 0o777), os.WriteFile(file, append(b, '\n'), 0o666))
}

// play performs the operations of round n under a version, and returns their results.
func (r *release[M, Op, R]) play(machine M, operations []string, n, version int) (results []string, err error) {
	defer func() {
		if err != nil {
			i := len(results)
			err = fmt.Errorf("operation %d, %.100s, under version %d: %w", i+1, operations[i], version, err)
		}
	}()
	defer statecodec.Catch(&err)
	for i, text := range operations {
		var operation Op
		err = r.operations.Decode(new(statecodec.Strict), []byte(text), &operation)
		if err != nil {
			return results, fmt.Errorf("%w. Keep a field and its type until a release has stopped setting it", err)
		}
		at := momentOf(n*len(operations)+i, version, new(rand.PCG))
		result, failure := statecodec.Marshal(machine.Apply(at, operation))
		if failure != nil { // copies compare the text of the error, too
			result = []byte(failure.Error())
		}
		results = append(results, string(result))
	}
	return results, nil
}

// restored calls use with the state at the beginning of a round.
func (r *release[M, Op, R]) restored(from *round, use func(M) error) error {
	fresh := r.fresh()
	defer statecodec.Discard(fresh)
	machine, err := statecodec.RestoreSnapshot(fresh, statecodec.Snapshot{
		Bytes: from.Snapshot, Side: statecodec.Side{Table: from.Table},
	})
	if err != nil {
		return fmt.Errorf("restore a recorded snapshot: %w", err)
	}
	return use(machine.(M))
}

func (r *release[M, Op, R]) check(old *recording, dropped []string) error {
	if old.Version > r.version {
		return fmt.Errorf("the recording has version %d, and this release only version %d", old.Version, r.version)
	}
	return cmp.Or(r.checkFields(old, dropped), r.checkNewVersion(old), r.checkReplay(old), r.checkNaming(old))
}

// checkNaming finds keys that have changed without a version. An operation may begin or cease to name keys, because
// all reads wait for one that names none.
func (r *release[M, Op, R]) checkNaming(old *recording) error {
	if old.Version != r.version || len(old.Keys) != len(old.Operations) {
		return nil
	}
	for i, text := range old.Operations {
		var operation Op
		err := r.operations.Decode(new(statecodec.Strict), []byte(text), &operation)
		if err != nil {
			return err
		}
		was, is := old.Keys[i], keysText(operation)
		if was != "" && is != "" && was != is {
			what := fmt.Sprintf("operation %d, %.100s: the recorded keys and the new ones differ", i+1, text)
			return because(differ(what, []byte(was), []byte(is)),
				"Reads can be stale while both releases run. Return a higher number from Version.")
		}
	}
	return nil
}

func keysText[Op any](operation Op) string {
	keys := keysOf(operation)
	if len(keys) == 0 {
		return ""
	}
	return string(quoted(keys))
}

// checkFields finds recorded values that the state has no field for.
func (r *release[M, Op, R]) checkFields(old *recording, dropped []string) error {
	if r.state == nil {
		return nil
	}
	for _, from := range old.Rounds {
		changes := r.state.Changes(statecodec.ParseOutline(old.State), [][]byte{from.Snapshot}, from.Table)
		for _, title := range changes.Lost {
			if !slices.Contains(dropped, title) {
				return fmt.Errorf("the state lacks the stored field %s, and would lose its values. After a rename, "+
					"keep the old name in a json tag. To drop the values, pass %q to CheckRecording", title, title)
			}
		}
	}
	return nil
}

// checkNewVersion continues the recorded state under the version of this release.
func (r *release[M, Op, R]) checkNewVersion(old *recording) error {
	return r.restored(&old.Rounds[1], func(machine M) error {
		_, err := r.play(machine, old.Operations, 1, r.version)
		if r.state == nil {
			return err
		}
		for _, title := range statecodec.NilMaps(r.fresh(), machine) {
			err = errors.Join(err, fmt.Errorf("the constructor makes the map %s, but it is nil in the stored state. "+
				"Make it in Apply instead, before its first use", title))
		}
		return err
	})
}

// checkReplay repeats both rounds under the recorded version. The first must end where the second begins.
func (r *release[M, Op, R]) checkReplay(old *recording) error {
	var replayed, stored statecodec.Snapshot
	first := r.restored(&old.Rounds[0], func(machine M) (err error) {
		difference := r.checkResults(machine, old, 0)
		replayed, err = statecodec.TakeSnapshot(machine)
		return cmp.Or(difference, err)
	})
	second := r.restored(&old.Rounds[1], func(machine M) (err error) {
		stored, err = statecodec.TakeSnapshot(machine)
		return cmp.Or(err, r.checkResults(machine, old, 1))
	})
	if first == nil && stored.Bytes != nil && !r.freezes {
		state := statecodec.ParseOutline(old.State)
		first = differ("the recorded state and the new one differ after the last operation",
			state.Project(stored.Bytes), state.Project(replayed.Bytes))
	}
	ofHosts := statecodec.HostAdvice(reflect.TypeFor[M](), reflect.TypeFor[Op](), reflect.TypeFor[R]())
	cause := changedApply + ofHosts + "."
	return cmp.Or(because(first, cause), because(second, "This copy began with a recorded snapshot, and has "+
		"repeated the operations. Either Restore misses a part of the snapshot, or "+cause))
}

const changedApply = "Apply has changed. Return a higher number from Version, and keep the old behavior while " +
	"Moment.Version is lower"

func (r *release[M, Op, R]) checkResults(machine M, old *recording, n int) error {
	results, err := r.play(machine, old.Operations, n, old.Version)
	oldResult := statecodec.ParseOutline(old.Result)
	common := func(result string) []byte { return oldResult.Project(r.result.Project([]byte(result))) }
	for i := 0; err == nil && i < len(results); i++ {
		what := fmt.Sprintf("operation %d, %.100s: the recorded result and the new one differ", i+1, old.Operations[i])
		err = differ(what, common(old.Rounds[n].Results[i]), common(results[i]))
	}
	return err
}
