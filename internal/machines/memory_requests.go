// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/shared/jitter"
)

// Copies ask each other for snapshots and for reports of their results. Only the write of such an entry counts, so all
// programs use the same two keys.

// A request is the value of update.RequestKey.
type request struct {
	From     string
	To       []string
	Snapshot bool `json:",omitempty"` // otherwise a report
}

// A report is the value of update.ReportKey. It describes a copy at the position of a request.
type report struct {
	update.Results        // of all operations since the snapshot
	Hash           string `json:",omitempty"` // of a small state in the default format
	// Keeps says that the copy is older than a snapshot of another shape, so it may have values that are not stored.
	Keeps bool `json:",omitempty"`
}

// A comparison is a new copy's request for a report.
type comparison struct {
	own     report
	isDone  bool
	verdict verdict
}

const (
	// maxAsked is how many programs get a request, so that a crashed one causes no delay.
	maxAsked = 3
	// reactionTime is how long a program waits for a reaction to its request. The time doubles with each repetition.
	reactionTime = time.Second
)

// handleRequest handles a new entry under update.RequestKey.
func (r *replay) handleRequest(value []byte, fx *effects) error {
	var q request
	err := json.Unmarshal(value, &q)
	isAsked := slices.Contains(q.To, r.self)
	fx.asked = q.Snapshot && isAsked && r.writer == ""
	fx.report = !q.Snapshot && isAsked
	if !q.Snapshot && q.From == r.self {
		r.comparison = comparison{own: r.reportSince(r.restored)}
	}
	return err
}

// reportSince describes the present state. The caller keeps it from changing.
func (r *replay) reportSince(since mark) report {
	p := report{Results: update.Results{Since: since.at, Seen: r.at, Sum: r.sum - since.sum, Shape: r.shape}}
	p.Keeps = r.restored.at != r.base.Position && !r.hasShape(&r.base)
	if !r.states.isCustom && sizeOf(&r.base) <= maxCompared {
		p.Hash = r.hashState()
	}
	return p
}

// handleReport handles a new entry under update.ReportKey. The first answer to this program's request counts.
func (r *replay) handleReport(value []byte) error {
	var theirs report
	err := json.Unmarshal(value, &theirs)
	c := &r.comparison
	if err != nil || c.isDone || theirs.Seen != c.own.Seen {
		return err
	}
	isAlike := theirs.Shape == r.shape
	hasHashes := isAlike && theirs.Hash != "" && c.own.Hash != ""
	isEqual := theirs.Sum == c.own.Sum && (!hasHashes || theirs.Hash == c.own.Hash)
	isProven := isEqual && hasHashes
	c.isDone = true
	switch {
	case theirs.Since != c.own.Since, !isAlike && !isEqual, isAlike && theirs.Keeps && !isProven:
		c.verdict = prefersSnapshot
	case !isEqual:
		c.verdict = needsSnapshot
		return r.differ(r.at, &differenceError{finding: "the replay of the log differs from the state of a running copy"})
	}
	return nil
}

// answerRequest sends a report. Only run calls it, so the state does not change.
func (f *machineCopy) answerRequest() {
	value, _ := json.Marshal(f.replay.reportSince(f.replay.atBase)) // it has only strings and numbers
	w := []update.Write{f.entry(update.WritePut, update.ReportKey, value)}
	f.spawn(func() { _, _ = f.space.host.Transact(f.space.ctx, f.same(), w) }) // the new copy does not rely on an answer
}

// choose returns the programs to ask, out of several that are equally good.
func choose(programs []string) []string {
	jitter.Rand().Shuffle(len(programs), func(i, j int) { programs[i], programs[j] = programs[j], programs[i] })
	return programs[:min(len(programs), maxAsked)]
}

// haveLeft reports whether none of the programs has an entry.
func (r *replay) haveLeft(programs []string) bool {
	return !slices.ContainsFunc(programs, func(name string) bool {
		_, ok := r.members[name]
		return ok
	})
}

// requestOf returns the write of a request.
func (f *machineCopy) requestOf(q request) []update.Write {
	q.From = f.replay.self
	value, _ := json.Marshal(q) // it has only strings
	return []update.Write{f.entry(update.WritePut, update.RequestKey, value)}
}

var (
	errNoSnapshot = errors.New("no running copy has written the requested snapshot")
	errNoPeer     = errors.New("there is no program to ask")
)

// patience is how long a program waits until a snapshot begins, and until it ends.
type patience struct{ toBegin, toEnd time.Duration }

// obtainSnapshot asks the writers for a snapshot until isStored returns true. Both functions run with the state locked
// for reading. It gives up with errNoSnapshot, or with errNoPeer.
func (f *machineCopy) obtainSnapshot(ctx context.Context, p patience, isStored func() bool, writers func() []string,
) error {
	r := f.replay
	began := time.Now()
	for retry := reactionTime; ; retry *= 2 {
		var isDone, isWriting bool
		var base uint64
		var w []update.Write
		q := request{Snapshot: true}
		err := f.within(ctx, func() {
			isDone, isWriting = isStored(), r.writer != ""
			base, q.To = r.baseVersion, choose(writers())
			w = f.requestOf(q)
		})
		wait := min(retry, p.toBegin-time.Since(began))
		if isWriting {
			wait = p.toEnd - time.Since(began)
		}
		switch {
		case err != nil || isDone:
			return err
		case len(q.To) == 0:
			return errNoPeer
		case wait <= 0:
			return errNoSnapshot
		}
		if !isWriting {
			_, err = f.space.host.Transact(ctx, f.same(), w)
		}
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("%w: %w", errNoSnapshot, err)
		}
		hasNews := false
		_, err = f.waitFor(ctx, wait, func() bool {
			hasNews = r.baseVersion != base || r.haveLeft(q.To)
			return hasNews || (isWriting && r.writer == "")
		})
		if err != nil {
			return err
		}
		if hasNews { // an earlier snapshot or a crashed program may have used up the time
			retry = reactionTime / 2
			p.toBegin = min(p.toEnd, max(p.toBegin, time.Since(began)+reactionTime))
		}
	}
}
