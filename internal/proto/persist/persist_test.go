// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

const (
	mib        = 1 << 20
	modelEntry = 100
)

// model is a replica whose log only grows, by entries of modelEntry bytes.
type model struct {
	length, committed update.Position
	snapshot          *replica.Snapshot
	written           update.Position // the snapshot of the last mark that the disk has reported
	health            replica.Health
	state             replica.State
	early             update.Position // entries that are not delivered
	replaces          bool
	uncompared        bool
}

func (r *model) base() update.Position {
	if r.snapshot == nil {
		return 0
	}
	return r.snapshot.At
}

func (r *model) Since(mark replica.Mark) (*replica.Change, replica.Mark) {
	if r.health != replica.Sound {
		return nil, mark
	}
	now := replica.Mark{Version: 1, Length: r.length}
	whole := mark.Version == 0
	newSnapshot := whole || r.base() > r.written
	if !newSnapshot && mark.Length == r.length {
		return nil, now
	}
	from := max(mark.Length, r.base())
	entries := slices.Repeat([][]byte{make([]byte, modelEntry)}, int(r.length-from))
	c := &replica.Change{Epoch: 1, From: from, Whole: whole, Replaces: r.replaces, Entries: slices.Values(entries)}
	c.Uncompared = r.uncompared
	if newSnapshot {
		c.Snapshot = r.snapshot
	}
	return c, now
}

func (r *model) State() replica.State        { return r.state }
func (r *model) Health() replica.Health      { return r.health }
func (r *model) Epoch() update.Epoch         { return 1 }
func (r *model) Committed() update.Position  { return r.committed }
func (r *model) Uncommitted() int            { return 0 }
func (r *model) Snapshot() *replica.Snapshot { return r.snapshot }
func (r *model) Version() uint64             { return 1 }
func (r *model) Delivered() update.Position  { return r.length - r.early }
func (r *model) OnDisk() bool                { return true }

func (r *model) HasSnapshotSince(mark replica.Mark) bool {
	return mark.Version == 0 || r.base() > r.written
}

func (r *model) Size() replica.Size {
	size := replica.Size{Entries: modelEntry * int(r.length-r.base())}
	if r.snapshot != nil {
		size.Snapshot = r.snapshot.Length
	}
	return size
}

var (
	roomy     = Space{Free: 10 << 30, Margin: 128 * mib, Slack: Slack}
	errBroken = errors.New("input/output error")
)

// rig is a machine with its replica. Each of its methods is an input, and compares the effects with a text.
type rig struct {
	t       *testing.T
	m       *Machine
	replica model
	data    Data
	space   Space
	now     time.Duration
	fx      Effects
	writing update.Position // the replica's snapshot when the last write began
	notes   []string
}

// newRig returns a machine whose replica has ten entries. A durable one has written them.
func newRig(t *testing.T, cfg Config) *rig {
	cfg.Space = roomy
	r := &rig{t: t, m: New(cfg, replica.Mark{}), space: roomy, now: time.Second}
	r.replica = model{length: 10, committed: 10, state: replica.StateStarted}
	r.data = Data{Replica: &r.replica, Bytes: mib}
	if cfg.Durable {
		r.want("write whole 0-10 filler")
		r.succeed("written 10")
	}
	return r
}

func describe(w *Write) string {
	c := w.Change
	if c == nil {
		return "no write"
	}
	if c.Epoch == 0 {
		return fmt.Sprint("clear", word(" replaces", c.Replaces))
	}
	to := c.From + update.Position(len(slices.Collect(c.Entries)))
	return fmt.Sprint("write", word(fmt.Sprint(" compact ", w.Compact.At), w.Compact.At > 0), word(" discard", w.Discard),
		word(" whole", c.Whole), word(" snapshot", c.Snapshot != nil), word(" replaces", c.Replaces),
		word(" uncompared", c.Uncompared), word(" uncopied", w.NoCopy), fmt.Sprintf(" %d-%d", c.From, to),
		word(" filler", w.Filler))
}

func word(text string, present bool) string {
	if present {
		return text
	}
	return ""
}

// want ends an input as the node does.
func (r *rig) want(effects string) {
	r.t.Helper()
	if r.fx.Report.Written {
		r.replica.written = r.writing
	}
	r.m.HandleData(r.now, r.data, &r.fx)
	report := r.fx.Report
	got := []string{
		word(fmt.Sprint("written ", report.Mark.Length), report.Written),
		word("full", report.Error == replica.DiskFull), word("fails", report.Error == replica.DiskFails),
		word("slow", report.Error == replica.DiskSlow),
		word(fmt.Sprint("short ", report.Short), report.Room), word("shorten", report.Shorten),
	}
	for i := range r.fx.Writes {
		got = append(got, describe(&r.fx.Writes[i]))
		r.writing = r.replica.base()
	}
	for _, s := range r.fx.Snapshots {
		got = append(got, fmt.Sprint("save ", s.Snapshot.At))
	}
	for _, n := range r.fx.Notes {
		r.notes = append(r.notes, n.Text)
	}
	r.fx.Reset()
	text := strings.Join(slices.DeleteFunc(got, func(s string) bool { return s == "" }), "; ")
	if text != effects {
		r.t.Fatalf("the effects are %q, want %q", text, effects)
	}
	err := r.m.CheckInvariants()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) update(effects string) {
	r.t.Helper()
	r.replica.length++
	r.want(effects)
}

func (r *rig) compact(at update.Position, effects string) {
	r.t.Helper()
	r.replica.snapshot = &replica.Snapshot{At: at, Length: int(r.data.Bytes)}
	r.want(effects)
}

func (r *rig) succeed(effects string) {
	r.t.Helper()
	r.m.HandleWritten(r.now, Result{Space: r.space}, &r.fx)
	r.want(effects)
}

func (r *rig) fail(full bool, effects string) {
	r.t.Helper()
	r.m.HandleWritten(r.now, Result{Err: errBroken, Full: full, Space: r.space}, &r.fx)
	r.want(effects)
}

func (r *rig) saved(err error, effects string) {
	r.t.Helper()
	r.m.HandleSnapshotWritten(err, &r.fx)
	r.want(effects)
}

func (r *rig) wait(d time.Duration, effects string) {
	r.t.Helper()
	r.now += d
	r.m.Advance(r.now, &r.fx)
	r.want(effects)
}

func (r *rig) measure(free, files int64, effects string) {
	r.t.Helper()
	r.space = Space{Free: free, Files: files, Margin: 4 * mib, Slack: Slack}
	r.m.HandleSpace(r.space)
	r.want(effects)
}

func (r *rig) damage(effects string) {
	r.t.Helper()
	r.m.HandleDamage()
	r.want(effects)
}

func (r *rig) stop(write string) {
	r.t.Helper()
	last := r.m.Stop(r.data)
	if describe(&last.Write) != write {
		r.t.Fatalf("the last write is %q, want %q", describe(&last.Write), write)
	}
}

// TestTable walks each cell of the table at State.
func TestTable(t *testing.T) {
	const impossible = State(255)
	enter := map[State]func(r *rig){
		StateIdle:    func(*rig) {},
		StateWriting: func(r *rig) { r.update("write 10-11 filler") },
		StateSlow: func(r *rig) {
			r.update("write 10-11 filler")
			r.wait(slowWrite, "slow")
		},
		StateHung: func(r *rig) {
			r.update("write 10-11 filler")
			r.wait(slowWrite, "slow")
			r.wait(hungWrite-slowWrite-1, "")
			r.wait(1, "fails")
		},
		StateFailed: func(r *rig) {
			r.update("write 10-11 filler")
			r.fail(false, "fails")
		},
		StateStopped: func(r *rig) { r.stop("no write") },
	}
	inputs := []func(r *rig){
		func(r *rig) {
			r.replica.length++
			r.m.HandleData(r.now, r.data, &r.fx)
		},
		func(r *rig) { r.m.HandleWritten(r.now, Result{}, &r.fx) },
		func(r *rig) { r.m.HandleWritten(r.now, Result{Err: errBroken}, &r.fx) },
		func(r *rig) { r.m.Advance(r.now+time.Hour, &r.fx) },
		func(r *rig) { r.m.Stop(r.data) },
	}
	for from, row := range map[State][5]State{
		StateIdle:    {StateWriting, impossible, impossible, StateIdle, StateStopped},
		StateWriting: {StateWriting, StateIdle, StateFailed, StateSlow, StateStopped},
		StateSlow:    {StateSlow, StateIdle, StateFailed, StateHung, StateStopped},
		StateHung:    {StateHung, StateIdle, StateFailed, StateHung, StateStopped},
		StateFailed:  {StateFailed, impossible, impossible, StateIdle, StateStopped},
		StateStopped: {StateStopped, StateStopped, StateStopped, StateStopped, impossible},
	} {
		for i, input := range inputs {
			r := newRig(t, Config{Durable: true})
			enter[from](r)
			got := impossible
			func() {
				defer func() { _ = recover() }()
				input(r)
				got = r.m.State()
			}()
			if got != row[i] {
				t.Errorf("%v, input %d: state %d, want %d", from, i, got, row[i])
			}
			err := r.m.CheckInvariants()
			if got != impossible && err != nil {
				t.Errorf("%v, input %d: %v", from, i, err)
			}
		}
	}
}

func TestUpdatesShareWrites(t *testing.T) {
	r := newRig(t, Config{Durable: true})
	r.update("write 10-11 filler")
	r.update("")
	r.update("")
	r.succeed("written 11; write 11-13 filler")
	r.succeed("written 13")
}

// An early write waits for updates that have begun to arrive, but a delivered entry does not.
func TestArrivingUpdatesShareWrite(t *testing.T) {
	r := newRig(t, Config{Durable: true})
	receive := func(isArriving bool, effects string) {
		t.Helper()
		r.replica.length++
		r.replica.early++
		r.data.IsArriving = isArriving
		r.want(effects)
	}
	receive(true, "")
	receive(false, "write 10-12 filler")
	r.succeed("written 12")
	receive(true, "")
	r.replica.early = 0
	r.want("write 12-13 filler")
}

func TestRetry(t *testing.T) {
	r := newRig(t, Config{Durable: true})
	r.update("write 10-11 filler")
	r.fail(false, "fails")
	r.update("")
	r.wait(retryDelay-1, "")
	r.wait(1, "write 10-12 filler")
	r.fail(false, "fails")
	r.wait(retryDelay, "write 10-12 filler")
	r.succeed("written 12")
	if len(r.notes) != 2 {
		t.Errorf("want one note for the failures and one for their end: %q", r.notes)
	}
}

func TestPauseIsNoFailure(t *testing.T) {
	r := newRig(t, Config{Durable: true})
	r.update("write 10-11 filler")
	r.wait(time.Hour, "slow")
	r.wait(0, "")
	r.succeed("written 11")
}

// A disk that reports each error after a long timeout fails without a break.
func TestSlowRetry(t *testing.T) {
	r := newRig(t, Config{Durable: true})
	r.update("write 10-11 filler")
	r.fail(false, "fails")
	r.wait(retryDelay, "write 10-11 filler")
	r.wait(slowWrite, "")
	r.wait(hungWrite, "fails")
	r.succeed("written 11")
	if len(r.notes) != 2 {
		t.Errorf("want one note for the failures and one for their end: %q", r.notes)
	}
}

func TestSnapshotBesideLog(t *testing.T) {
	r := newRig(t, Config{Durable: true})
	r.compact(8, "write 10-10 filler; save 8")
	r.succeed("written 10")
	r.update("write 10-11 filler")
	r.update("")
	r.saved(nil, "")
	r.succeed("written 11; write compact 8 11-12 filler")
	r.succeed("written 12")

	r.compact(10, "write 12-12 filler; save 10")
	r.succeed("written 12")
	r.saved(errBroken, "")
	r.update("write 12-13 filler") // no compaction
	r.succeed("written 13")

	r.compact(11, "write 13-13 filler; save 11")
	r.succeed("written 13")
	r.saved(nil, "write compact 11 11-13 filler") // an idle log repeats its entries, and drops all segments
}

func TestSnapshotAheadOfDisk(t *testing.T) {
	r := newRig(t, Config{Durable: true})
	r.replica.length = 20
	r.compact(15, "write snapshot 15-20 filler")
}

func TestRepair(t *testing.T) {
	r := newRig(t, Config{Durable: true})
	r.compact(8, "write 10-10 filler; save 8")
	r.succeed("written 10")
	r.damage("") // it waits for the snapshot
	r.saved(nil, "write compact 8 whole snapshot 8-10 filler")
	r.fail(false, "fails")
	r.wait(retryDelay, "write whole snapshot 8-10 filler")
	r.damage("") // in a file of this write
	r.succeed("written 10; write whole snapshot 8-10 filler")
	r.succeed("written 10")
}

func TestDiskFillsUp(t *testing.T) {
	r := newRig(t, Config{Durable: true})
	r.measure(10*mib, 2*mib, "")
	r.measure(8*mib, mib, "") // tight, but a snapshot would free nothing
	r.measure(8*mib, 2*mib, "shorten")
	r.measure(4*mib, 2*mib, "short true")
	r.wait(shortenPause, "shorten")
	r.compact(10, "write 10-10; save 10")
	r.succeed("written 10")
	r.measure(6*mib, 2*mib, "") // the snapshot will take a part of that
	r.saved(nil, "write compact 10 10-10")
	r.succeed("written 10; short false")
}

func TestDiscard(t *testing.T) {
	stuck := func() *rig {
		r := newRig(t, Config{Durable: true})
		r.compact(10, "write 10-10 filler; save 10")
		r.succeed("written 10")
		r.saved(nil, "write compact 10 10-10 filler")
		r.succeed("written 10")
		r.measure(0, 20*mib, "short true")
		r.update("write 10-11")
		r.fail(true, "full")
		return r
	}
	r := stuck()
	r.wait(retryDelay, "write 10-11") // the files may have the only copy of an update
	r.fail(true, "full")
	r.replica.committed = 11
	r.wait(retryDelay, "shorten; write discard whole snapshot 10-11")

	r = stuck()
	r.replica.committed = 11
	r.replica.replaces = true
	r.wait(retryDelay, "shorten; write whole snapshot replaces 10-11")

	r = stuck()
	r.replica.committed = 11
	r.measure(0, 2*mib, "") // the data would not fit in place of the files
	r.wait(retryDelay, "write 10-11")
}

// A copy that is only a precaution does not fill the disk.
func TestUncomparedCopyNeedsRoom(t *testing.T) {
	r := newRig(t, Config{Durable: true})
	r.replica.uncompared = true
	r.update("write uncompared 10-11 filler")
	r.succeed("written 11")
	r.measure(100*mib, mib, "")
	r.update("write uncompared uncopied 11-12")
}

func TestWrongData(t *testing.T) {
	r := newRig(t, Config{Durable: true})
	r.data.Differs = true
	r.replica.health = replica.Damaged // it has no change
	r.want("clear")
	r.fail(false, "fails")
	r.wait(retryDelay, "clear")
	r.succeed("written 10")
	r.damage("clear")
}

func TestDataInMemory(t *testing.T) {
	cfg := Config{Stored: true}
	r := newRig(t, cfg)
	r.replica.replaces = true
	r.update("")
	r.stop("write whole 0-11 filler")
	if !cfg.MustClear() {
		t.Error("the data of the last stop stays")
	}

	cfg.Unsound = true
	r = newRig(t, cfg)
	r.replica.health = replica.Doubtful
	r.update("")
	r.replica.health = replica.Sound
	r.replica.replaces = true
	r.want("clear replaces")
	r.fail(true, "") // updates do not wait for this disk
	r.wait(retryDelay, "clear replaces")
	r.succeed("")
	r.update("")
	if cfg.MustClear() {
		t.Error("the start removes the evidence of a doubtful log")
	}
}

// The last write does not rely on the one that is under way.
func TestStopDuringWrite(t *testing.T) {
	r := newRig(t, Config{Durable: true})
	r.update("write 10-11 filler")
	r.update("")
	r.stop("write 10-12 filler")

	r = newRig(t, Config{Durable: true})
	r.damage("write whole 0-10 filler")
	r.stop("write whole 0-10 filler")
}

func TestIdleInputAllocatesNothing(t *testing.T) {
	r := newRig(t, Config{Durable: true})
	r.measure(100*mib, mib, "")
	n := testing.AllocsPerRun(100, func() { r.m.HandleData(r.now, r.data, &r.fx) })
	if n > 0 || !r.fx.IsEmpty() {
		t.Errorf("%v allocations, and the effects %+v", n, r.fx)
	}
}
