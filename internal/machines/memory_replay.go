// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"sync/atomic"

	"evensong/internal/proto/update"
	"evensong/internal/shared/statecodec"
)

const (
	// maxCompared is how large a snapshot may be that all copies take, to compare its hash.
	maxCompared = 4 << 20
	// maxRecent bounds the results that a copy keeps for comparison.
	maxRecent = 20000
)

// A logEntry is an entry of the log, in the order of the positions.
type logEntry struct {
	at      uint64 // position
	key     string // empty: an operation
	value   []byte
	deleted bool
	reached func() // instead of an entry: to call when all entries before have been applied

	start bool       // instead of an entry: all entries of a new copy follow, except for
	first []logEntry // the newest snapshot and the programs with a copy
}

// A replay applies the entries of a log to a state machine. It has no goroutine and no clock: copies that apply the
// same entries are equal.
type replay struct {
	rules
	programs
	states *states
	limits Limits

	hostAdvice string // ends the errors about differences

	born    uint64 // position of the entry under update.BornKey; zero: not known
	at      uint64 // all entries up to this position have been applied
	fresh   bool   // and those at this position were new
	skipped uint64 // instead of the entries after this position,
	resumed uint64 // up to this one, the copy has restored a snapshot
	sum     uint32 // of all results

	// Copies compare their results. An operation has the sum of its sender's results after agreed. It counts if the
	// others have not agreed on later ones meanwhile. So a copy that differs stops at the first operation that counts,
	// and its earlier operations have no effect.
	agreed uint64 // up to here, the copies have the same results
	recent []sum  // from the last operation up to agreed
	ownAt  uint64 // position of this program's last operation

	// A program with another shape may have other results without a fault, so these stop no running copy. They count
	// until a program with this shape has recorded its own results for the same operations.
	doubt   string // the first such difference; empty: there is none
	doubtAt uint64 // position of the last one

	questions map[string]bool // names of those without all answers
	wanted    bool            // a copy that has stopped needs a newer snapshot
	writer    string          // program that writes a snapshot
	written   uint64          // position of that
	base      update.SnapshotInfo
	bytes     int    // of the operations behind base
	claimed   int    // of them up to the position of the snapshot that writer writes
	retry     int    // bytes at which this program tries to become the writer
	hash      string // of the own snapshot at the position of writer

	baseVersion uint64                 // position of the entry that describes base
	measured    atomic.Pointer[budget] // nil: not known

	// The age of the log comes from the times of its entries, in Unix nanoseconds.
	began     int64        // of the first entry after the last snapshot; zero: there is none
	last      int64        // of the last entry
	postponed atomic.Int64 // the time at which this program owes a snapshot; zero: it owes none

	// The sums of all results at the restored snapshot, at base, and at the last writer.
	restored, atBase, atWriter mark
	risen                      uint64 // position of the last rise of the version, or accepted difference, that needs a snapshot
	isDue                      bool   // that snapshot has not begun, or its writer may have left

	// A new copy needs these until it has joined: see memory_opening.go.
	hasOrigin      bool             // the state comes from a stored snapshot, or this program has stored its initial state
	hasReplayed    bool             // the copy has applied an operation
	hasAlikeSender bool             // one of them came from a program with this shape
	difference     *differenceError // the first one
	differsAt      uint64           // position of the last one
	accepted       uint64           // see WithAcceptedDifferences
	comparison     comparison
	mustAgree      bool  // a difference stops the copy, also while it has no entry
	restoredFrom   peers // the writer of the restored snapshot
	mostPeers      peers // the copy must begin again if more than these join before it

	moment     Moment
	random     rand.PCG
	ownResults []result // memory for effects.results
}

// A mark is the sum of all results up to a position.
type mark struct {
	at  uint64
	sum uint32
}

// sum is the sum of all results up to an operation.
type sum struct {
	at   uint64
	sum  uint32
	size uint8         // of text
	text [maxText]byte // how the operation begins, for errors
}

// maxText bounds the text of an operation in errors.
const maxText = 80

func newSum(at uint64, all uint32, operation []byte) sum {
	s := sum{at: at, sum: all}
	s.size = uint8(copy(s.text[:], operation))
	return s
}

func (s *sum) String() string {
	if s.size == 0 {
		return fmt.Sprintf("at position %d", s.at)
	}
	text := strings.ToValidUTF8(string(s.text[:s.size]), "")
	if s.size == maxText {
		text += "..."
	}
	return fmt.Sprintf("%d (%s)", s.at, text)
}

func newReplay(r rules, self string, supported int, shape uint32, limits Limits) *replay {
	p := &replay{rules: r, states: r.untyped(), limits: limits, recent: []sum{{}}}
	p.programs = programs{self: self, supported: supported, shape: shape}
	p.moment.Rand = rand.New(&p.random)
	p.atBase.at = update.FirstPosition
	p.mostPeers = alikePeers
	p.clear()
	return p
}

// clear resets the fields that the entries of a new copy will set again.
func (r *replay) clear() {
	r.born = 0
	r.fresh = false
	r.wanted = false
	r.members, r.questions = map[string]program{}, map[string]bool{}
	r.writer, r.hash = "", ""
	r.permitted = 0
	r.baseVersion = 0
	r.base = update.SnapshotInfo{}
	r.bytes = 0
	r.claimed = 0
	r.retry = r.limits.MinLog
}

// effects are the tasks of the program after an entry.
type effects struct {
	number  uint64    // of the first operation in an entry of this program; zero: none
	results []result  // of its operations, until the next entry. After an error, some are missing
	fetch   bool      // the newest snapshot: the log does not have all operations that this copy lacks
	claim   bool      // begin a snapshot, or ask a better writer
	asked   bool      // become the writer of a snapshot
	report  bool      // answer a request for a report
	write   bool      // write a snapshot of the state as it is
	hash    bool      // only hash it
	ask     *question // answer it in this state
	missed  bool      // the copy has never been in the state that the question is about
}

// apply applies the next entry. After an error the copy must stop.
func (r *replay) apply(e *logEntry) (fx effects, err error) {
	if e.start {
		born, base := r.born, r.base.Position
		began, postponed := r.began, r.postponed.Load()
		r.clear()
		for i := range e.first {
			if err := r.keep(&e.first[i], &fx); err != nil {
				return fx, err
			}
		}
		switch {
		case born == 0 || r.born == born:
		case r.born == 0:
			return fx, errDeleted
		default:
			return fx, errRestored
		}
		if r.base.Position == base { // the log is as old as before
			r.began = began
			r.postponed.Store(postponed)
		}
		r.noteMembers()
		fx.fetch = fx.fetch || r.base.Position > r.at
		return fx, nil
	}
	// The entries of an update have the same position. Entries before the copy's position only repeat the contents of
	// the log.
	r.fresh = e.at > r.at || (e.at == r.at && r.fresh)
	r.at = max(r.at, e.at)
	if e.key == "" {
		r.bytes += loggedBytes(e.value)
		if !r.fresh {
			return fx, nil
		}
		err = r.operate(e, &fx)
		// The sender is alive, so it takes care of the log.
		fx.claim = fx.number != 0 && r.needsSnapshot() && !r.postpone()
	} else {
		err = r.keep(e, &fx)
	}
	if fx.claim {
		r.retry = r.bytes + max(r.limits.MinLog, r.bytes/8)
	}
	if r.isDue && r.writer == "" && r.isJoined() {
		r.isDue = r.risen > r.base.Position && r.betterWriters() == nil
		fx.asked = fx.asked || r.isDue
	}
	return fx, err
}

func (r *replay) isJoined() bool {
	_, ok := r.members[r.self]
	return ok
}

// keep handles an entry that is no operation.
func (r *replay) keep(e *logEntry, fx *effects) error {
	if e.deleted {
		return r.drop(e.key)
	}
	name, isCopy := strings.CutPrefix(e.key, update.CopyKey)
	asked, isQuestion := strings.CutPrefix(e.key, questionKey)
	switch {
	case isQuestion:
		r.questions[asked] = true
		fx.missed = e.at > r.skipped && e.at <= r.resumed
		if r.fresh || fx.missed {
			fx.ask = new(question)
			return json.Unmarshal(e.value, fx.ask)
		}
	case isCopy:
		return r.addMember(name, e.value)
	case e.key == update.RequestKey && r.fresh:
		return r.handleRequest(e.value, fx)
	case e.key == update.ReportKey && r.fresh:
		return r.handleReport(e.value)
	case e.key == update.VersionKey:
		return json.Unmarshal(e.value, &r.permitted)
	case e.key == update.WriterKey:
		r.writer = string(e.value)
		r.hash = ""
		r.written = e.at
		r.claimed = r.bytes
		if r.fresh {
			r.atWriter, r.isDue = mark{e.at, r.sum}, false
			r.fields.isEmptyAtWriter = r.states.empty()
		}
		fx.write = r.fresh && r.writer == r.self
		isCompared := !r.states.streams && sizeOf(&r.base) <= maxCompared
		fx.hash = r.fresh && !fx.write && isCompared
	case e.key == update.WantedKey:
		r.wanted = true
		fx.asked = r.fresh && r.writer == "" && r.isJoined() && r.betterWriters() == nil
	case e.key == update.BornKey:
		r.born = e.at
	case e.key == update.BaseKey && string(e.value) == update.Importing:
		return errImporting
	case e.key == update.BaseKey:
		err := r.setBase(e)
		fx.fetch = !r.hasOrigin && !r.hasReplayed // the program has attached before the initial state was stored
		return err
	}
	return nil
}

// addMember handles the entry of a program.
func (r *replay) addMember(name string, value []byte) error {
	var m program
	err := json.Unmarshal(value, &m)
	if err != nil {
		return err
	}
	r.members[name] = m
	r.noteMembers()
	if r.mostPeers < alikePeers && r.peers() > r.mostPeers {
		return errOvertaken
	}
	if name == r.self {
		r.mostPeers = alikePeers
	}
	return nil
}

// setBase handles the description of a new snapshot.
func (r *replay) setBase(e *logEntry) error {
	var base update.SnapshotInfo
	err := json.Unmarshal(e.value, &base)
	if err != nil {
		return err
	}
	if base.Position == r.atWriter.at {
		r.atBase, r.fields.isEmptyAtBase = r.atWriter, r.fields.isEmptyAtWriter
	}
	if base.Fields != "" && base.Fields != r.base.Fields {
		r.fields.stored = statecodec.ParseOutline(base.Fields)
	}
	r.hasOrigin = r.hasOrigin || base.Writer == r.self
	r.baseVersion = e.at
	r.base = base
	r.bytes -= r.claimed
	r.claimed = 0
	r.retry = r.limits.MinLog
	r.began = 0
	r.postponed.Store(0)
	isCompared := r.hash != "" && (r.hasOrigin || r.hasReplayed)
	if isCompared && r.hash != base.Hash && r.shape == base.Shape {
		return r.differ(base.Position, &differenceError{advice: r.states.orderAdvice(), finding: fmt.Sprintf(
			"the state at position %d differs from that of %s, which has written a snapshot", base.Position, base.Writer)})
	}
	return nil
}

// drop handles the deletion of an entry that is no operation.
func (r *replay) drop(key string) error {
	switch key {
	case update.BornKey:
		return errDeleted
	case update.WriterKey:
		r.writer, r.hash = "", ""
	case update.WantedKey:
		r.wanted = false
	default:
		delete(r.questions, strings.TrimPrefix(key, questionKey))
		name, isCopy := strings.CutPrefix(key, update.CopyKey)
		if isCopy {
			delete(r.members, name)
			r.isDue = r.risen > r.base.Position
			r.noteMembers()
		}
	}
	return nil
}

// operate applies the operations of an entry.
func (r *replay) operate(e *logEntry, fx *effects) error {
	o, err := update.ParseEnvelope(e.value)
	if err != nil {
		return fmt.Errorf("operation at position %d: %w", e.at, err)
	}
	r.began, r.last = cmp.Or(r.began, o.Time), o.Time
	if err := r.compare(&o.Results); err != nil || o.Number == 0 {
		return err
	}
	if o.Version > r.version {
		if err := r.knows(o.Version); err != nil {
			return err
		}
		r.version = o.Version
		if r.hasReplayed || r.base.Position > update.FirstPosition { // a new state machine has no earlier rules
			r.risen, r.isDue = e.at, true
		}
	}
	r.hasReplayed = true
	r.hasAlikeSender = r.hasAlikeSender || o.Shape == r.shape
	r.trimRecent()
	isOwn := string(o.Sender) == r.self
	if isOwn {
		r.ownAt = e.at
	}
	r.ownResults = r.ownResults[:0]
	for i, single := range o.Singles {
		r.moment.set(&single, &r.random)
		r.moment.Version = r.version
		res, err := r.rules.apply(r.moment, single.Operation, isOwn)
		if err == nil {
			r.sum += crc32.Update(uint32(e.at)+uint32(i)<<24, sumTable, res.encoded)
		}
		done := newSum(e.at, r.sum, single.Operation)
		if err != nil {
			return fmt.Errorf("operation %s, which exports list under the key %s: %w",
				done.String(), update.ExportKey(update.PositionKey(e.at), i), err)
		}
		r.recent = append(r.recent, done)
		if isOwn {
			r.ownResults = append(r.ownResults, res)
			fx.number, fx.results = o.Number, r.ownResults
		}
	}
	return nil
}

// trimRecent bounds recent. It must begin with the last operation of an entry, because copies compare whole entries.
func (r *replay) trimRecent() {
	if len(r.recent) >= maxRecent {
		r.recent = slices.Delete(r.recent, 0, r.findRecent(r.recent[maxRecent/2].at))
	}
}

// findRecent returns the index of the last operation up to a position; -1: it is before recent.
func (r *replay) findRecent(at uint64) int {
	return sort.Search(len(r.recent), func(i int) bool { return r.recent[i].at > at }) - 1
}

var sumTable = crc32.MakeTable(crc32.Castagnoli)

// results are those after agreed. If recent does not reach back so far, they are those that it has: otherwise no copy
// could compare them, and the copies would never agree again.
func (r *replay) results() update.Results {
	since, end := max(r.agreed, r.recent[0].at), mark{r.at, r.sum}
	if since < r.atWriter.at { // a copy that begins with that snapshot could not compare a sum that spans it
		end = r.atWriter
	}
	return update.Results{Since: since, Seen: end.at, Sum: end.sum - r.recent[0].sum, Shape: r.shape}
}

// compare compares the results of another copy.
func (r *replay) compare(theirs *update.Results) error {
	if theirs.Since < r.recent[0].at { // the usual case under load: the copies have agreed on later results
		return nil
	}
	from, to := r.findRecent(theirs.Since), r.findRecent(theirs.Seen)
	if to < from {
		return nil
	}
	isAlike := theirs.Shape == r.shape
	var err error
	switch {
	case r.recent[to].sum-r.recent[from].sum == theirs.Sum:
	case isAlike:
		err = r.differ(r.recent[to].at, &differenceError{finding: r.otherResult(from, to)})
	case r.recent[to].at > r.agreed:
		r.doubtAt = max(r.doubtAt, r.recent[to].at)
		if r.doubt == "" {
			r.doubt = r.otherResult(from, to) + ", so Apply or the type of its results has changed"
		}
	}
	if isAlike {
		r.recent, r.agreed = slices.Delete(r.recent, 0, to), theirs.Seen
	}
	if r.doubtAt <= r.agreed {
		r.doubt, r.doubtAt = "", 0
	}
	return err
}

// otherResult names the operations between two indexes of recent.
func (r *replay) otherResult(from, to int) string {
	first := &r.recent[min(from+1, to)]
	if n := to - from; n > 1 {
		return fmt.Sprintf("operation %v or one of the next %d had another result in another program", first, n-1)
	}
	return fmt.Sprintf("operation %v had another result in another program", first)
}

// differ returns the difference if it stops the copy. A new copy only records it, because it can begin again.
func (r *replay) differ(at uint64, d *differenceError) error {
	d.advice += r.hostAdvice
	if r.mustAgree || r.isJoined() {
		return d
	}
	r.difference, r.differsAt = cmp.Or(r.difference, d), max(r.differsAt, at)
	return nil
}

// A differenceError says how two copies differ. It matches errDiffers.
type differenceError struct{ finding, advice string }

func (d *differenceError) Error() string { return d.finding + "; " + errDiffers.Error() + d.advice }
func (d *differenceError) Unwrap() error { return errDiffers }

// errDiffers means that the copies are not equal.
var errDiffers = errors.New("let Apply depend on nothing but the state, the operation and the Moment, and open the " +
	"state machine again. A changed Apply needs a higher Version")

// errDeleted means that another program has called DeleteMachine.
var errDeleted = errors.New("the state machine was deleted; open it again to begin with a fresh state")

// errRestored means that another state machine has the name. The copy stops. Otherwise its state would roll back
// unnoticed, and the program would act on void results.
var errRestored = errors.New("the state machine was restored from a backup, or has begun anew; " +
	"open it again to continue with the stored state")

// errImporting means that "evensong data import" has written only a part of the state machine.
var errImporting = errors.New("an import is restoring the state machine; open it when the import has ended, " +
	"or repeat the import")

// hashState returns the hash of the present state. It is empty after an error, which the writer of a snapshot reports.
func (r *replay) hashState() string {
	s := newSnapshot(false)
	err := statecodec.SaveValues(r.states.codec, r.states.current.machine, s)
	if err != nil {
		return ""
	}
	return s.sum()
}

// info describes a snapshot of the present state.
func (r *replay) info() update.SnapshotInfo {
	i := update.SnapshotInfo{Position: r.at, Version: r.version, Shape: r.shape, Writer: r.self}
	i.Fields = r.fields.stateText
	if r.states.streams {
		i.Shape = ^r.shape // the bytes may vary, so programs without Freeze must not compare them either
	}
	return i
}

// hasShape reports whether the writer of a snapshot had this program's shape.
func (r *replay) hasShape(i *update.SnapshotInfo) bool {
	return i.Shape == r.shape || i.Shape == ^r.shape
}

// restore continues with a snapshot that is newer than the copy.
func (r *replay) restore(s *snapshot) error {
	i := &s.info
	if err := r.knows(i.Version); err != nil {
		return err
	}
	machine, err := r.states.restore(s, i.Shape == r.shape)
	if err != nil {
		return err
	}
	r.states.replace(machine)
	r.fields.filled, r.fields.isEmptyAtBase = r.states.filled(thoroughSearch), nil
	r.skipped, r.resumed = r.at, i.Position
	r.at, r.version = i.Position, i.Version
	r.agreed, r.recent = i.Position, []sum{{at: i.Position, sum: r.sum}}
	r.restored = mark{i.Position, r.sum}
	r.atBase = r.restored
	r.hasOrigin, r.restoredFrom = true, otherPeers
	if r.hasShape(i) {
		r.restoredFrom = alikePeers
	}
	r.difference, r.differsAt = nil, 0
	r.doubt, r.doubtAt = "", 0
	return nil
}
