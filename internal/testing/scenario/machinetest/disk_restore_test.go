// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/disklog"
	"evensong/internal/shared/backupfile"
	"evensong/internal/shared/storedir"
	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// A restoreTrial is a diskTrial with backups and restores. The mutex guards its fields.
type restoreTrial struct {
	*diskTrial
	eras        map[uint64]*era // by epoch
	first, last *era
	eraByID     map[uint64]*era // in which an operation has taken effect
	seenPlace   place           // the highest one that a finished call has shown
	objects     map[*memberRun]*restoreObject
	spaces      map[*memberRun]*replicated.Space

	backups []savedState
	uploads []*upload
	records map[string]int // how often the log has got a new record, by its host
	tokens  map[uint64]bool
	trap    *trap

	isStranded bool // members cannot open, because a restore has lost its host
}

// A savedState is the content of a backup.
type savedState struct {
	head    restoreSnapshot
	history []*ledgerEntry
}

// An upload is a call of Restore.
type upload struct {
	savedState
	isRejected    bool // by the store, at its end
	recordsBefore int
	copies        map[*volume]bool // that have synced its era
	done          chan struct{}
	err           error
	hasFailed     bool // Restore has promised that nothing has changed
}

// A trap halts a store after some steps of a restore, so that the test can strike there.
type trap struct {
	volume   *volume
	steps    int
	hasBegun bool
	step     string // at which it has sprung
	sprung   chan struct{}
	outcome  chan error // of that step
}

// restoreSteps counts the steps of a host, up to its first transfer to another member.
const restoreSteps = 19

var restoreEpisodes = []struct {
	name string
	play func(x *restoreTrial, m []*diskMember)
}{
	{"absent member", (*restoreTrial).restoreBesideAbsent},
	{"bad uploads", (*restoreTrial).uploadBadly},
	{"two restores", (*restoreTrial).restoreTwice},
	{"lost host", (*restoreTrial).loseHost},
	{"restore in a storm", (*restoreTrial).restoreInStorm},
	{"other fork", (*restoreTrial).offerOtherFork},
	{"full data", (*restoreTrial).fillData},
	{"same mark", (*restoreTrial).restoreSameMark},
}

// TestDiskRestore checks the rules BACKUP, RECORD, WHOLE, UNDONE, COPIED, WAITS and STRANDED, and the earlier rules
// ONCE, LATEST, FOREIGN and LIVE across restores.
func TestDiskRestore(t *testing.T) {
	seen := map[string]int{}
	seeds := 0
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 1, 40), 500) {
		playRestores(t, seed, seen)
		seeds++
	}
	t.Log(seen)
	if !testseed.Several() || t.Failed() || seeds < 40 {
		return
	}
	events := []string{"restore", "rejected backup", "overtaken backup", "lost commit", "foreign backup", "stranded",
		"before the seal", "after the seal", "before the upload", "after the record", "after the replacement",
		"before the first mark", "after the first mark", "before a transfer", "full store", "full Dir"}
	for _, e := range restoreEpisodes {
		events = append(events, e.name)
	}
	scenario.WantSeen(t, seen, events...)
}

func playRestores(t *testing.T, seed uint64, seen map[string]int) {
	x := &restoreTrial{diskTrial: newDiskTrial(), eras: map[uint64]*era{}, eraByID: map[uint64]*era{}}
	x.first = &era{history: x.history}
	x.last, x.objects = x.first, map[*memberRun]*restoreObject{}
	x.spaces = map[*memberRun]*replicated.Space{}
	x.records, x.tokens = map[string]int{}, map[uint64]bool{}
	x.program = x.live
	x.checkLog, x.checkState = func(*data.State) {}, x.noteRecord
	x.hasLeases, x.dataLimit = seed%2 == 0, 4*smallData
	if seed%5 < 2 { // the log is then hardly ever trimmed
		x.logBytes, x.dataLimit = 1<<20, 4<<20
	}
	x.play(t, scenario.Config{Seed: seed, Seen: seen, Delay: delayOf(seed, 20*ms)}, x.playEpisodes)
}

func (x *restoreTrial) playEpisodes() {
	seed := x.Seed
	x.heal()
	n := uint64(len(restoreEpisodes))
	for _, i := range []uint64{2 * seed % n, (2*seed + 1) % n} {
		x.backUp(x.shuffled()[0])
		x.strike(x.shuffled(), int(2*seed+i%2)%restoreSteps)
		x.settle()
		x.Note("episode: %s", restoreEpisodes[i].name)
		restoreEpisodes[i].play(x, x.shuffled())
		x.settle()
		x.Count(restoreEpisodes[i].name)
	}
	for _, m := range x.members {
		x.stop(m)
	}
}

func (x *restoreTrial) noteRecord(state *data.State) {
	var l disklog.Log
	value, version := state.Value(diskSpace, diskName, disklog.RestoreKey)
	if version != 0 && l.Set(disklog.RestoreKey, value, version) == nil && !x.tokens[l.Restore.Token] {
		x.tokens[l.Restore.Token] = true
		x.records[l.Restore.Name]++
	}
}

// settle ends all faults, and demands that all members end with the whole history of the last era.
func (x *restoreTrial) settle() {
	x.heal()
	for _, u := range x.uploads {
		x.Await("LIVE", "Restore has returned", func() bool { return isClosed(u.done) })
	}
	x.Locked(func() { x.isQuiet = true })
	for _, m := range x.members {
		x.Await("WHOLE", m.name+" has the whole last era", func() bool {
			return x.eraOf(m.volume.committed) == x.last && m.count() == len(x.last.history)-1
		})
	}
	x.heal()
}

func (x *restoreTrial) objectOf(m *diskMember) (o *restoreObject) {
	x.awaitOpen(m)
	x.Locked(func() { o = x.objects[m.run] })
	return o
}

// backUp adds a backup, which must have each operation that a finished call has shown.
func (x *restoreTrial) backUp(m *diskMember) {
	var floor place
	var file bytes.Buffer
	var head restoreSnapshot
	x.Locked(func() { m.volume.applyTime = time.Second / 4 }) // so that this store is behind
	time.Sleep(time.Second)
	x.Locked(func() { floor = x.seenPlace })
	err := x.objectOf(m).Backup(x.T.Context(), &file)
	x.Require(err == nil, "BACKUP", "%s: %v", m.name, err)
	r, err := backupfile.NewReader(&file)
	if err == nil {
		err = readSnapshot(r, &head)
	}
	x.Require(err == nil && r.Mark == head.Mark, "BACKUP", "%s writes an invalid backup: %v", m.name, err)
	x.Locked(func() {
		m.volume.applyTime = 0
		count := x.entries[head.Entry].count
		if (place{x.last.number, count}).isBefore(floor) {
			x.Violate("BACKUP", "the backup of %s has %d operations, after %+v", m.name, count, floor)
		}
		x.backups = append(x.backups, savedState{head, slices.Clone(x.last.history[:count+1])})
	})
}

// newUpload chooses a backup, and sometimes lets it come from another cluster.
func (x *restoreTrial) newUpload() *upload {
	u := &upload{savedState: x.backups[x.Rand.IntN(len(x.backups))], copies: map[*volume]bool{}, done: make(chan struct{})}
	if x.Rand.IntN(4) == 0 {
		mark := disklog.ParseMark(u.head.Mark)
		mark.ID += 2
		u.head.Mark = mark.String()
		x.Count("foreign backup")
	}
	return u
}

// begin calls Restore at a member. spoil changes the stream; it may be nil.
func (x *restoreTrial) begin(m *diskMember, u *upload, spoil func([]byte) io.Reader) *upload {
	x.Note("restore %q at %s", u.head.Mark, m.name)
	r := m.run
	var space *replicated.Space
	if !x.isStranded {
		x.awaitOpen(m)
	}
	x.Locked(func() {
		space = x.spaces[r]
		x.uploads = append(x.uploads, u)
		u.head.Upload, u.recordsBefore = len(x.uploads), x.records[m.name]
	})
	var file bytes.Buffer
	_ = backupfile.Write(&file, u.head.Mark, func(w io.Writer) error {
		_, err := w.Write(encodeSnapshot(u.head))
		return err
	})
	var from io.Reader = &file
	if spoil != nil {
		from = spoil(file.Bytes())
	}
	x.Go(func(context.Context) {
		defer close(u.done)
		ctx, cancel := context.WithTimeout(r.ctx, scenario.Patience/2)
		defer cancel()
		err := space.Restore(ctx, diskName, from)
		x.Note("Restore at %s returns %v", m.name, err)
		r.check(func() { x.judge(u, err) })
	})
	return u
}

func (x *restoreTrial) judge(u *upload, err error) {
	u.err, u.hasFailed = err, err != nil && !errors.Is(err, replicated.ErrUnknown)
	var begun *era
	for _, e := range x.eras {
		if e.upload == u {
			begun = e
		}
	}
	switch {
	case u.hasFailed && begun != nil:
		x.Violate("UNDONE", "a backup has replaced the state, but Restore returns %v", err)
	case err == nil && len(u.copies) < diskCopies:
		x.Violate("COPIED", "Restore returns, but only %d stores have synced the backup", len(u.copies))
	case err == nil:
		x.see(place{begun.number, len(u.history) - 1})
	}
}

func (x *restoreTrial) outcome(u *upload) error {
	x.Await("LIVE", "Restore has returned", func() bool { return isClosed(u.done) })
	return u.err
}

func (x *restoreTrial) restore(m *diskMember) {
	err := x.outcome(x.begin(m, x.newUpload(), nil))
	x.Require(err == nil, "LIVE", "Restore at %s returns %v", m.name, err)
}

func (x *restoreTrial) setTrap(m *diskMember, steps int) *trap {
	t := &trap{volume: m.volume, steps: steps, sprung: make(chan struct{}), outcome: make(chan error, 1)}
	x.Go(func(ctx context.Context) {
		<-ctx.Done()
		close(t.outcome)
	})
	x.Locked(func() { x.trap = t })
	return t
}

// halt begins a restore, and returns when its host has come to a step. The caller must send the step's outcome.
func (x *restoreTrial) halt(m *diskMember, u *upload, steps int) *trap {
	t := x.setTrap(m, steps)
	x.begin(m, u, nil)
	x.Await("LIVE", "the host has come to its step", func() bool { return isClosed(t.sprung) })
	x.Note("%s halts %s", m.name, t.step)
	x.Count(t.step)
	return t
}

// strike hits the host of a restore at a step. It destroys nothing that was synced.
func (x *restoreTrial) strike(members []*diskMember, steps int) {
	m, u := members[0], x.newUpload()
	u.isRejected = steps < 8 && x.Rand.IntN(4) == 0
	t := x.halt(m, u, steps)
	var outcome error
	switch x.Rand.IntN(8) {
	case 0:
		x.kill(m, false)
		if x.Rand.IntN(2) == 0 {
			t.outcome <- nil
			x.strikeAgain(m)
			return
		}
	case 1, 2:
		x.cutPower(m)
	case 3:
		x.cutPower(members...)
	case 4:
		x.Partition(m.Host)
	case 5: // this meets the next transaction
		t.outcome <- nil
		time.Sleep(x.UpTo(time.Second / 10))
		x.cutPower(m)
		return
	case 6:
		outcome = errDiskFault
		x.Locked(func() { m.run.mayStop = true })
		x.Count("full store")
	case 7:
		next := storedir.Path(m.volume.dir, diskSpace, diskName) + ".next"
		x.Locked(func() { m.run.mayStop = true })
		if os.Mkdir(next, 0o700) == nil { // otherwise the program is just writing that file
			x.Count("full Dir")
			defer func() { x.Require(os.Remove(next) == nil, "DAEMONS", "remove %s", next) }()
		}
	}
	t.outcome <- outcome
	time.Sleep(2*time.Second + x.UpTo(12*time.Second))
	if m.run.mayStop {
		x.stop(m)
	}
}

// strikeAgain lets the power fail at one of the first steps of a killed program's next run.
func (x *restoreTrial) strikeAgain(m *diskMember) {
	t := x.setTrap(m, x.Rand.IntN(3))
	x.Locked(func() { t.hasBegun = true })
	x.start(m, false)
	x.Await("LIVE", "the host has come to its step", func() bool { return isClosed(t.sprung) })
	x.cutPower(m)
	t.outcome <- nil
}

// restoreBesideAbsent has a member that is dead or cut off during two restores.
func (x *restoreTrial) restoreBesideAbsent(m []*diskMember) {
	if x.Rand.IntN(2) == 0 {
		x.cutPower(m[2])
	} else {
		x.Partition(m[2].Host)
	}
	x.awaitService("LIVE", m[:2]...)
	x.restore(m[0])
	x.restore(m[x.Rand.IntN(2)])
}

type brokenReader struct{}

func (brokenReader) Read([]byte) (int, error) { return 0, errDiskFault }

func (x *restoreTrial) uploadBadly(m []*diskMember) {
	for i, spoil := range []func([]byte) io.Reader{
		nil, // the store rejects it
		func(b []byte) io.Reader { return bytes.NewReader(b[:x.Rand.IntN(len(b))]) },
		func(b []byte) io.Reader { return bytes.NewReader(b[:len(b)-1-x.Rand.IntN(24)]) },
		func(b []byte) io.Reader { return io.MultiReader(bytes.NewReader(b), brokenReader{}) },
		func(b []byte) io.Reader {
			b[len(b)/2] ^= 1
			return bytes.NewReader(b)
		},
	} {
		u := x.newUpload()
		u.isRejected = spoil == nil
		host := m[x.Rand.IntN(len(m))]
		err := x.outcome(x.begin(host, u, spoil))
		x.Require(u.hasFailed, "UNDONE", "the bad upload %d ends with %v", i, err)
		if u.isRejected { // the program may exit at once
			x.stop(host)
			x.awaitService("UNDONE", slices.DeleteFunc(slices.Clone(m), func(o *diskMember) bool { return o == host })...)
			x.heal()
		}
	}
}

func (x *restoreTrial) restoreTwice(m []*diskMember) {
	first := x.begin(m[0], x.newUpload(), nil)
	time.Sleep(x.UpTo([]time.Duration{time.Millisecond, time.Second / 2}[x.Rand.IntN(2)]))
	second := x.begin(m[x.Rand.IntN(2)], x.newUpload(), nil)
	errFirst, errSecond := x.outcome(first), x.outcome(second)
	x.Require(errFirst == nil || errSecond == nil, "LIVE", "both restores fail: %v; %v", errFirst, errSecond)
}

// loseHost stops a host between its record and its first transfer. The others must wait, and accept another restore.
func (x *restoreTrial) loseHost(m []*diskMember) {
	t := x.halt(m[0], x.newUpload(), 5+x.Rand.IntN(9))
	x.kill(m[0], x.Rand.IntN(2) == 0)
	t.outcome <- nil
	if x.Rand.IntN(2) == 0 {
		x.kill(m[1], true)
		x.start(m[1], false)
		x.Count("stranded")
		time.Sleep(30 * time.Second)
		x.Locked(func() {
			if m[1].run.isOpen {
				x.Violate("STRANDED", "%s opens with the state from before the restore", m[1].name)
			}
		})
	}
	x.isStranded = true
	defer func() { x.isStranded = false }()
	if x.Rand.IntN(2) == 0 {
		x.checkStranded(m[2])
		u := x.newUpload()
		u.isRejected = true
		x.Require(x.outcome(x.begin(m[1], u, nil)) != nil, "UNDONE", "Restore accepts a rejected backup")
	}
	x.checkStranded(m[2])
	x.restore(m[1])
	if x.Rand.IntN(3) == 0 {
		x.moveAside(m[0])
	}
}

// checkStranded demands that a member and the overview tell of a lost host, and that the member serves no read.
func (x *restoreTrial) checkStranded(m *diskMember) {
	const text = "has lost its host"
	time.Sleep(12 * time.Second) // for the lease of the host
	ctx, cancel := context.WithTimeout(x.T.Context(), time.Second)
	defer cancel()
	err := x.objectOf(m).Latest(ctx)
	x.Require(strings.Contains(fmt.Sprint(err), text), "STRANDED", "Latest at %s returns %v", m.name, err)
	findings := x.overview().Findings
	isTold := slices.ContainsFunc(findings, func(f disklog.Finding) bool { return strings.Contains(f.Text, text) })
	x.Require(isTold, "STRANDED", "the findings are %+v", findings)
}

func (x *restoreTrial) restoreInStorm(m []*diskMember) {
	x.Locked(func() { m[1].volume.restoreTime = x.UpTo(2 * time.Second) })
	x.begin(m[1], x.newUpload(), nil)
	x.storm(m)
}

// offerOtherFork gives an absent member a store with operations that the replaced log did not have.
func (x *restoreTrial) offerOtherFork(m []*diskMember) {
	x.stop(m[2])
	x.restore(m[0])
	x.Locked(func() {
		v := m[2].volume
		mark := disklog.ParseMark(v.committed.mark)
		mark.Index, mark.Chain = uint64(x.last.offset+len(x.last.upload.history)-1), 1
		if x.Rand.IntN(2) == 0 {
			mark.Epoch, mark.Index = 1, 1
		}
		v.committed.mark, v.committed.last = mark.String(), &ledgerEntry{count: 1}
		v.synced = v.committed
	})
	x.start(m[2], true)
	x.awaitStop("FOREIGN", m[2], "move this store aside")
	x.moveAside(m[2])
}

// fillData takes all capacity of the daemons after a record. The log has no operation that the restore could free.
func (x *restoreTrial) fillData(m []*diskMember) {
	x.Locked(func() { x.isQuiet = true })
	time.Sleep(time.Second)
	x.restore(m[0])
	u := x.newUpload()
	t := x.halt(m[0], u, 6)
	ctx := x.T.Context()
	s := x.Open(m[1].Host, diskSpace)
	filler, err := replicated.OpenMap[string](ctx, s, "filler")
	x.Require(err == nil, "DAEMONS", "open the map: %v", err)
	for size := x.dataLimit / 8; size > 0; size /= 2 { // the last key grows until no byte is free
		for i := 0; size > 1<<10 && filler.Put(ctx, fmt.Sprint(size, i), strings.Repeat("x", size)) == nil; {
			i++
		}
	}
	for size, step := 0, 4<<10; step > 0; step /= 2 {
		if filler.Put(ctx, "last", strings.Repeat("x", size+step)) == nil {
			size += step
		}
	}
	t.outcome <- nil
	err = x.outcome(u)
	x.Require(err == nil, "LIVE", "in full data, Restore returns %v", err)
	_, err = s.DeleteMap(ctx, "filler")
	x.Require(errors.Join(err, s.Close()) == nil, "DAEMONS", "delete the map: %v", err)
}

// restoreSameMark restores a backup that has the present mark of the stores, but other data.
func (x *restoreTrial) restoreSameMark(m []*diskMember) {
	x.Locked(func() { x.isQuiet = true })
	time.Sleep(2 * time.Second)
	u := x.newUpload()
	x.Locked(func() { u.head.Mark = m[0].volume.committed.mark })
	t := x.halt(m[0], u, 4+x.Rand.IntN(5))
	x.kill(m[0], false)
	t.outcome <- nil
	x.strikeAgain(m[0])
}
