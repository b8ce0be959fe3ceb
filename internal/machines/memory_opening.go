// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"errors"
	"fmt"
	"time"

	"evensong/client"
	"evensong/internal/proto/update"
)

// A new copy restores the stored snapshot, and replays the log with its own code. Before it joins the running copies,
// it makes sure that it has their state. docs/protocol/machine-releases.md has the rules.

var (
	// errOvertaken means that a new copy must begin again, because another program has opened the state machine first.
	errOvertaken = errors.New("another program has opened the state machine first")
	// errOutdated means that a new copy must begin again, with the snapshot that a running copy has just written.
	errOutdated = errors.New("a newer snapshot has replaced the copy")
)

// awaitTime is how long a copy waits for another one to react, if it can do without. A busy copy can take seconds, and
// the entry of a crashed program ends after its lease.
const awaitTime = 15 * time.Second

// refusalPause is the time until a copy repeats a required request that has failed.
const refusalPause = 5 * time.Second

// open waits until the copy has the state of the other programs, and these know of it. isFresh says that the stored
// snapshot was written after the call of OpenMachine.
func (f *machineCopy) open(ctx context.Context, isFresh bool) error {
	err := f.object.Open(ctx)
	if err != nil {
		return err
	}
	select {
	case f.opening <- struct{}{}:
		defer func() { <-f.opening }()
	case <-ctx.Done():
		return ctx.Err()
	}
	err = f.reach(ctx)
	if err != nil || f.opened.Load() {
		return err
	}
	err = f.refuseOlder(ctx)
	if err != nil {
		return err
	}
	err = f.join(ctx, isFresh)
	for errors.Is(err, ErrConflict) { // another program has created the state machine, or has deleted it
		err = f.reach(ctx)
		if err == nil {
			err = f.join(ctx, isFresh)
		}
	}
	f.opened.Store(err == nil)
	return err
}

func (f *machineCopy) join(ctx context.Context, isFresh bool) error {
	same := f.same() // first, so that the entry is only written into the state machine that verify has seen
	err := f.verify(ctx, isFresh)
	if err != nil {
		return err
	}
	err = f.announce(ctx, same)
	if errors.Is(err, client.ErrAuth) { // a program without the right to change the space can read
		return f.within(ctx, func() { f.replay.mostPeers = alikePeers })
	}
	if err == nil {
		err = f.reach(ctx)
	}
	if err != nil {
		return err
	}
	return f.awaitInitialState(ctx)
}

// A verdict says what a new copy needs before it joins.
type verdict int

const (
	needsNothing    verdict = iota
	needsRestart            // another program has stored the initial state
	needsComparison         // with the report of a running copy
	prefersSnapshot         // the replay cannot be compared
	needsSnapshot           // the state differs from that of the running copies, or is the program's own initial state
)

// peers says which copies run beside a new one. A check of the new copy counts until this value rises.
type peers int

const (
	noPeers    peers = iota
	otherPeers       // their state lacks the values of the fields that only this program has
	alikePeers       // the donors have this program's shape
)

func (r *replay) peers() peers {
	donors := r.donors()
	switch {
	case len(donors) == 0:
		return noPeers
	case r.isAlike(donors[0]):
		return alikePeers
	}
	return otherPeers
}

// confirmed returns the copies whose state this one has without a check.
func (r *replay) confirmed(isFresh bool) peers {
	if isFresh || !r.hasReplayed {
		return r.restoredFrom
	}
	return noPeers
}

// judge returns the verdict on the replay so far.
func (r *replay) judge(checked peers) verdict {
	switch {
	case r.base.Position != 0 && !r.hasOrigin:
		return needsRestart
	case r.peers() == noPeers:
		return needsNothing
	case r.difference != nil || !r.hasOrigin:
		return needsSnapshot
	case r.peers() <= checked:
		return needsNothing
	case r.doubt != "":
		return needsSnapshot
	case r.wanted: // the same operations could lead to the same difference again
		return prefersSnapshot
	}
	return needsComparison
}

// verify returns nil when the copy may join. From then on, a difference stops it.
func (f *machineCopy) verify(ctx context.Context, isFresh bool) error {
	r := f.replay
	checked := noPeers
	for {
		var v verdict
		var at uint64
		var present peers
		var refusal, warning error
		err := f.within(ctx, func() {
			checked = max(checked, r.confirmed(isFresh))
			v, at = r.judge(checked), r.at
			present, refusal = r.peers(), lossError(r.fields.lost, r.restored.at)
			if isFresh && r.difference != nil && present > noPeers && present <= checked {
				refusal = fmt.Errorf("%s; to change Apply, return a higher number from Version, and keep the old "+
					"behavior while Moment.Version is lower%s", r.difference.finding, r.hostAdvice)
			}
			if v == needsNothing && refusal == nil {
				warning, refusal = r.admit(f.name, checked)
			}
		})
		switch {
		case err != nil:
			return err
		case refusal != nil:
			return fmt.Errorf("%w: %w", ErrStopped, refusal)
		case v == needsRestart:
			return f.restart(errOvertaken)
		case v == needsNothing:
			f.warn("a state machine opens with other results than its log records", warning)
			return nil
		case v == needsComparison:
			v, err = f.compareWithRunning(ctx)
		}
		if err == nil && v != needsNothing {
			err = f.awaitFreshSnapshot(ctx, at, v == needsSnapshot)
		}
		if err == nil {
			checked = present
		} else if !errors.Is(err, errNoPeer) {
			return err
		}
	}
}

// admit ends the opening, or refuses a replay that contradicts the recorded results while no other copy runs. The
// warning names a difference that the program accepts. The caller holds the lock for reading, and is the only goroutine
// beside run that uses these fields.
func (r *replay) admit(machine string, checked peers) (warning, refusal error) {
	finding, at := r.doubt, max(r.differsAt, r.doubtAt)
	if r.difference != nil {
		finding = r.difference.finding
	}
	if finding != "" && r.peers() == noPeers {
		if at > r.accepted {
			return nil, fmt.Errorf("%s. No running copy can supply the state. To keep the recorded results, start the "+
				"previous release; to change Apply, return a higher number from Version, and keep the old behavior "+
				"while Moment.Version is lower. To accept this program's results up to position %d, open the space "+
				"with WithAcceptedDifferences(%q, %d)%s", finding, at, machine, at, r.hostAdvice)
		}
		warning = fmt.Errorf("%s; WithAcceptedDifferences accepts that", finding)
		r.risen, r.isDue = r.at, true // so that later programs need no option
	}
	r.mustAgree, r.comparison.isDone = true, true
	r.mostPeers = checked
	return warning, nil
}

// restart ends a copy that OpenMachine replaces.
func (f *machineCopy) restart(why error) error {
	f.fail(why)
	return why
}

// compareWithRunning asks running copies for the sum of their results, and returns the verdict. The error is
// errNoPeer if they have left meanwhile.
func (f *machineCopy) compareWithRunning(ctx context.Context) (verdict, error) {
	r := f.replay
	var witnesses []string
	var w []update.Write
	err := f.within(ctx, func() {
		witnesses = choose(r.witnesses())
		w = f.requestOf(request{To: witnesses})
	})
	if err != nil || len(witnesses) == 0 {
		return prefersSnapshot, err
	}
	at, err := f.space.host.Transact(ctx, f.same(), w)
	if errors.Is(err, ErrFull) {
		f.warn(uncomparedMessage, err)
	}
	if errors.Is(err, client.ErrAuth) || errors.Is(err, ErrFull) { // only the recorded results count
		return needsNothing, nil
	}
	if err != nil {
		return needsNothing, err
	}
	var c comparison
	hasEnded, err := f.waitFor(ctx, bounded(ctx, awaitTime), func() bool {
		if r.comparison.own.Seen == at {
			c = r.comparison
		}
		return c.isDone || r.haveLeft(witnesses)
	})
	switch {
	case err != nil || c.isDone:
		return c.verdict, err
	case hasEnded:
		return needsNothing, errNoPeer
	}
	f.warn(uncomparedMessage, errSilent)
	return needsNothing, nil
}

const uncomparedMessage = "a state machine opens with a replay that no running copy has confirmed"

var (
	errSilent = errors.New("the other programs do not answer; this matters only if Apply has changed")
	errLossy  = errors.New("a snapshot of the running copies would drop stored fields; " +
		"if their results differ from this program's, stop one of the two releases")
)

// bounded shortens an optional wait, so that OpenMachine can still succeed before the deadline of ctx.
func bounded(ctx context.Context, wait time.Duration) time.Duration {
	deadline, ok := ctx.Deadline()
	if ok {
		return min(wait, time.Until(deadline)/2)
	}
	return wait
}

// awaitFreshSnapshot restarts the copy as soon as a running copy has stored a snapshot that includes a position. It
// returns errNoPeer if no copy runs any more, and nil if the snapshot is not required and does not come.
func (f *machineCopy) awaitFreshSnapshot(ctx context.Context, at uint64, isRequired bool) error {
	r := f.replay
	l, err := f.logState(ctx)
	if err != nil {
		return err
	}
	var isLossy bool
	err = f.within(ctx, func() { isLossy = r.donorsLose() })
	if err != nil {
		return err
	}
	if isLossy && !isRequired {
		f.warn(uncomparedMessage, errLossy)
		return nil
	}
	p := patience{toBegin: bounded(ctx, awaitTime), toEnd: bounded(ctx, l.patience())}
	if f.usage().base == 0 { // the first snapshot is the initial state
		at = update.FirstPosition
	}
	isStored := func() bool { return r.base.Position >= at }
	err = f.obtainSnapshot(ctx, p, isStored, r.donors)
	for isFirst := true; isRequired && errors.Is(err, errNoSnapshot); isFirst = false {
		if isFirst {
			f.warn("a state machine waits for a snapshot of a running copy", fmt.Errorf("%w; %s", err, waitAdvice))
		}
		_, err = f.waitFor(ctx, refusalPause, func() bool { return isStored() || len(r.others()) == 0 })
		if err == nil {
			err = f.obtainSnapshot(ctx, patience{snapshotWait, l.patience()}, isStored, r.donors)
		}
	}
	switch {
	case err == nil:
		return f.restart(errOutdated)
	case errors.Is(err, errNoSnapshot):
		f.warn(uncomparedMessage, err)
		return nil
	case isRequired && ctx.Err() != nil:
		return fmt.Errorf("%w: %w; %s", err, errNoSnapshot, waitAdvice)
	}
	return err
}

const waitAdvice = "this program cannot reproduce the state of the running copies, so check their logs, or stop them"

// awaitInitialState stores the initial state if the state machine has none, and waits for that. After a failure that
// is no outage, the copy opens and reports its failing snapshots.
func (f *machineCopy) awaitInitialState(ctx context.Context) error {
	r := f.replay
	for {
		var isStored, isOwn bool
		err := f.waitUntil(ctx, func() bool {
			isStored, isOwn = r.base.Position != 0, r.hasOrigin
			return isStored || (r.writer == "" && !f.storing.Load())
		})
		last := f.snapshotError.Load()
		switch {
		case err != nil || isOwn:
			return err
		case isStored:
			return f.restart(errOvertaken)
		case last != nil && errors.Is(last.err, ErrNoMajority):
			return last.err
		case last != nil && !Passes(last.err):
			return nil
		}
		f.startStoring(f.claim)
		err = f.waitUntil(ctx, func() bool { return !f.storing.Load() })
		if err == nil {
			err = f.reach(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// announce tells the other programs that this one has a copy. same is a result of f.same.
func (f *machineCopy) announce(ctx context.Context, same []update.Check) error {
	w := []update.Write{f.ownEntry()}
	isFirst := same[0].Version == 0
	if isFirst {
		first, err := f.first()
		if err != nil {
			return err
		}
		w = append(append(w, f.entry(update.WritePut, update.BornKey, nil)), first...)
		if f.replay.supported > 0 { // a new state machine has no earlier version to hold
			w = append(w, f.permit())
		}
	}
	_, err := f.space.host.Transact(ctx, same, w)
	if f.why() != nil { // leave may have come first
		f.spawn(func() { f.space.insist(nil, []update.Write{f.removeEntry()}) })
	}
	if errors.Is(err, ErrFull) && !isFirst && !f.replay.isBrief.Swap(true) {
		return f.announce(ctx, same)
	}
	return err
}
