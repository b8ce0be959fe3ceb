// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/replicated"
)

// An era is the history from the beginning of the machine or from a restore, up to the next restore.
type era struct {
	number  int
	offset  int            // from the count of an operation to its index
	history []*ledgerEntry // by count
	upload  *upload        // that has begun it
}

func (e *era) includes(last *ledgerEntry) bool {
	return last.count < len(e.history) && e.history[last.count] == last
}

// A place orders the states that programs can see.
type place struct{ era, count int }

func (p place) isBefore(q place) bool { return p.era < q.era || (p.era == q.era && p.count < q.count) }

// A restoreStore is a ledger whose history can jump to a backup.
type restoreStore struct {
	*ledger
	trial *restoreTrial
}

// restoreSnapshot is the head of a snapshot. Dots follow, and then snapshotEnd.
type restoreSnapshot struct {
	ledgerSnapshot
	Upload int // one more than the place in restoreTrial.uploads; zero: it is a transfer
}

const snapshotEnd = '$'

var errRejected = errors.New("the store rejects this backup")

func encodeSnapshot(head restoreSnapshot) []byte {
	text, _ := json.Marshal(head)
	return append(append(text, bytes.Repeat([]byte{'.'}, 70<<10)...), snapshotEnd)
}

// eraOf returns the era of a store's content, or nil if that is an empty store or a backup without a mark of the log.
func (x *restoreTrial) eraOf(s ledgerState) *era {
	if s.upload != nil {
		return nil
	}
	return x.eras[disklog.ContentOf(s.mark).Epoch]
}

// placeOf returns the place of the store's content. The store must serve.
func (s restoreStore) placeOf(what string) place {
	e := s.trial.eraOf(s.committed)
	if e == nil || !e.includes(s.committed.last) {
		s.x.Violate("WHOLE", "%s: %s with the store %q, which belongs to no era", s.name, what, s.committed.mark)
		return place{}
	}
	return place{e.number, s.committed.last.count}
}

// step counts a moment of a restore at which a fault can strike. The caller holds the mutex.
func (s restoreStore) step(name string) error {
	x := s.trial
	// A killed program must not enter the trap that the test has set for its next run.
	if x.trap == nil || x.trap.volume != s.volume || isClosed(s.dead) {
		return nil
	}
	isOfRestore := strings.HasSuffix(s.committed.mark, disklog.Seal) || name == "before the seal"
	x.trap.hasBegun = x.trap.hasBegun || isOfRestore
	if !x.trap.hasBegun {
		return nil
	}
	x.trap.steps--
	if x.trap.steps >= 0 {
		return nil
	}
	trap := x.trap
	x.trap, trap.step = nil, name
	return s.unlocked(func() error {
		close(trap.sprung)
		return <-trap.outcome
	})
}

func (s restoreStore) Apply(_ replicated.Moment, op keyedOperation) (count int, err error) {
	err = s.call("Apply", func() error {
		x, last := s.trial, s.head()
		e := x.eraOf(s.committed)
		if s.committed.mark == "" {
			e = x.first
		}
		known := x.byID[op.ID]
		switch {
		case e == nil || !e.includes(last):
			x.Violate("WHOLE", "%s applies an operation to the store %q, which belongs to no era", s.name, s.committed.mark)
			return errKilled
		case x.refused[op.ID] != nil:
			x.Violate("ONCE", "%s applies operation %d, for which Do has returned %v", s.name, op.ID, x.refused[op.ID])
		case known == nil && last.count+1 == len(e.history):
			known = &ledgerEntry{number: len(x.entries), count: last.count + 1, id: op.ID}
			x.entries, e.history = append(x.entries, known), append(e.history, known)
			x.byID[op.ID], x.eraByID[op.ID] = known, e
		case known == nil || known.count != last.count+1 || x.eraByID[op.ID] != e:
			x.Violate("ONCE", "%s applies operation %d (%+v) after %+v in era %d", s.name, op.ID, known, last, e.number)
		}
		if known == nil {
			return errKilled
		}
		s.open, count = known, known.count
		return s.pause(s.applyTime)
	})
	return count, err
}

func (s restoreStore) Commit(text string) error {
	return s.call("Commit", func() error {
		name := "a commit"
		switch {
		case strings.HasSuffix(text, disklog.Seal):
			name = "the seal"
		case s.committed.upload != nil:
			name = "the first mark"
		}
		err := errors.Join(s.pause(s.commitTime), s.step("before "+name))
		if err != nil {
			return err
		}
		s.checkMark(disklog.ContentOf(text).Mark)
		s.committed, s.open = ledgerState{mark: text, last: s.head()}, nil
		s.x.show(s.committed.last.count + len(s.x.entries))
		return s.step("after " + name)
	})
}

func (s restoreStore) checkMark(mark disklog.Mark) {
	x, u := s.trial, s.committed.upload
	if x.id == 0 {
		x.id, x.eras[mark.Epoch] = mark.ID, x.first
	}
	e := x.eras[mark.Epoch]
	if e == nil && u != nil {
		e = &era{number: len(x.eras), offset: int(mark.Index) - len(u.history) + 1, history: slices.Clone(u.history)}
		e.upload = u
		x.eras[mark.Epoch], x.last = e, e
		x.Count("restore")
		if u.hasFailed {
			x.Violate("UNDONE", "%s begins an era with a backup for which Restore has returned %v", s.name, u.err)
		}
	}
	isOfEra := e != nil && (u == nil || e.upload == u) && e.includes(s.head())
	switch {
	case mark.ID != x.id:
		x.Violate("WHOLE", "%s commits the mark of another state machine", s.name)
	case !isOfEra || int(mark.Index)-e.offset != s.head().count:
		x.Violate("WHOLE", "%s commits the mark %q for %+v in the store %q", s.name, mark, s.head(), s.committed.mark)
	}
}

func (s restoreStore) Sync() error {
	return s.call("Sync", func() error {
		state := s.committed
		err := errors.Join(s.pause(s.syncTime), s.step("before a sync"))
		if err != nil {
			return err
		}
		s.synced = state
		if e := s.trial.eraOf(state); e != nil && e.upload != nil {
			e.upload.copies[s.volume] = true
		}
		return s.step("after a sync")
	})
}

func (s restoreStore) Freeze() func(io.Writer) error {
	var head restoreSnapshot
	err := s.call("Freeze", func() error {
		s.placeOf("Freeze")
		head.Mark, head.Entry = s.committed.mark, s.committed.last.number
		return nil
	})
	return func(w io.Writer) error {
		if err != nil {
			return err
		}
		return s.call("write", func() error {
			err := s.step("before a transfer")
			if err != nil {
				return err
			}
			return s.unlocked(func() error {
				_, err := w.Write(encodeSnapshot(head))
				return err
			})
		})
	}
}

// Restore does not read io.EOF, like a decoder that knows the end of its format.
func (s restoreStore) Restore(r io.Reader) error {
	return s.call("Restore", func() error {
		x := s.trial
		var head restoreSnapshot
		err := errors.Join(s.pause(s.restoreTime), s.step("before the upload"))
		if err == nil {
			err = s.unlocked(func() error { return readSnapshot(r, &head) })
		}
		if err == nil {
			err = s.step("after the record")
		}
		if err != nil {
			return err
		}
		state := ledgerState{mark: head.Mark, last: x.entries[head.Entry]}
		own := x.eraOf(s.committed)
		switch {
		case head.Upload != 0:
			state.upload = x.uploads[head.Upload-1]
			if x.records[s.name] == state.upload.recordsBefore {
				x.Violate("RECORD", "%s has got the end of a backup before the log has the record", s.name)
			}
			if state.upload.isRejected {
				x.Count("rejected backup")
				return errRejected
			}
		case s.committed.upload != nil:
			x.Count("overtaken backup")
		case s.committed.mark != "" && (own == nil || !own.includes(s.committed.last)):
			x.Violate("FOREIGN", "%s: a transfer replaces the store %q", s.name, s.committed.mark)
		}
		s.committed = state
		return s.step("after the replacement")
	})
}

func readSnapshot(r io.Reader, head *restoreSnapshot) error {
	var all []byte
	part := make([]byte, 32<<10)
	for len(all) == 0 || all[len(all)-1] != snapshotEnd {
		n, err := r.Read(part)
		if n == 0 && err != nil {
			return fmt.Errorf("after %d bytes: %w", len(all), err)
		}
		all = append(all, part[:n]...)
	}
	return json.NewDecoder(bytes.NewReader(all)).Decode(head)
}

// A keyedOperation names a key that no reader asks for, so LatestKey waits only for a restore.
type keyedOperation firstOperation

func (keyedOperation) EvensongKeys() []string { return []string{"written"} }

type restoreObject = replicated.DiskObject[keyedOperation, int]

// live is the program of a member. It writes and reads until it ends.
func (x *restoreTrial) live(r *memberRun, rnd *rand.Rand) {
	defer close(r.done)
	defer func() { _ = r.streams.Close() }()
	space := r.connect()
	if space == nil {
		return
	}
	defer func() { _ = space.Close() }()
	r.check(func() { x.spaces[r] = space })
	s := restoreStore{r.ledger, x}
	o, err := replicated.OpenDiskMachine(r.ctx, space, diskName, s, replicated.DiskConfig{
		Name: r.name, Members: diskMembers, Streams: mortalStreams{r.streams, r}, Dir: r.dir, LogBytes: x.logBytes,
	})
	if err != nil {
		r.noteStop(err)
		return
	}
	r.check(func() {
		r.isOpen, x.objects[r] = true, o
		if r.committed.mark == "" {
			x.Violate("WHOLE", "%s opens with an empty store", r.name)
		}
	})
	var load sync.WaitGroup
	for _, call := range []func(context.Context, *memberRun, *restoreObject){x.write, x.write, x.read, x.readKey} {
		rnd := rand.New(rand.NewPCG(rnd.Uint64(), 0))
		load.Go(func() {
			for r.rest(time.Duration(rnd.Int64N(int64(2 * callPause)))) {
				ctx, cancel := context.WithTimeout(r.ctx, callTime)
				call(ctx, r, o)
				cancel()
			}
		})
	}
	select {
	case <-o.Done():
		r.noteStop(o.Err())
	case <-r.ctx.Done():
	}
	_ = o.Close()
	r.check(func() { r.running["the end of Close"]++ })
	load.Wait()
}

// see raises the place that each later read must reach. The caller holds the mutex.
func (x *restoreTrial) see(p place) {
	if x.seenPlace.isBefore(p) {
		x.seenPlace = p
	}
}

func (x *restoreTrial) write(ctx context.Context, r *memberRun, o *restoreObject) {
	var id uint64
	var floor place
	r.check(func() {
		if !x.isQuiet {
			x.lastID++
			id, floor = x.lastID, x.seenPlace
		}
	})
	if id == 0 {
		return
	}
	count, err := o.Do(ctx, keyedOperation{ID: id, Padding: operationPadding})
	r.check(func() {
		e := x.byID[id]
		switch {
		case errors.Is(err, replicated.ErrUnknown):
			x.Count("unknown outcome")
		case err != nil && e != nil:
			x.Violate("ONCE", "%s: operation %d has taken effect, but Do returns %v", r.name, id, err)
		case err != nil:
			x.refused[id] = err
			x.checkFailure(ctx, r, o, err)
		case e == nil || e.count != count || !floor.isBefore(place{x.eraByID[id].number, count}):
			x.Violate("ONCE", "%s: Do returns %d for %+v, after %+v", r.name, count, e, floor)
		default:
			r.writes++
			x.see(place{x.eraByID[id].number, count})
		}
	})
}

// checkFailure demands that a call waits during a restore.
func (x *restoreTrial) checkFailure(ctx context.Context, r *memberRun, o *restoreObject, err error) {
	hasReason := errors.Is(err, replicated.ErrNoMajority) || errors.Is(err, replicated.ErrFull) ||
		errors.Is(err, replicated.ErrUnknown)
	if ctx.Err() == nil && o.Err() == nil && !hasReason && !r.mayStop {
		x.Violate("WAITS", "%s: a call fails with %v", r.name, err)
	}
}

func (x *restoreTrial) read(ctx context.Context, r *memberRun, o *restoreObject) {
	var floor place
	r.check(func() { floor = x.seenPlace })
	err := o.Latest(ctx)
	r.check(func() {
		if err != nil {
			x.checkFailure(ctx, r, o, err)
			return
		}
		r.reads++
		p := restoreStore{r.ledger, x}.placeOf("Latest returns")
		if p.isBefore(floor) {
			x.Violate("LATEST", "%s reads %+v after %+v", r.name, p, floor)
		}
		x.see(p)
	})
}

func (x *restoreTrial) readKey(ctx context.Context, r *memberRun, o *restoreObject) {
	var floor place
	r.check(func() { floor = x.seenPlace })
	if o.LatestKey(ctx, "read") != nil {
		return
	}
	r.check(func() {
		if p := (restoreStore{r.ledger, x}).placeOf("LatestKey returns"); p.era < floor.era {
			x.Violate("LATEST", "%s reads a key at %+v after %+v", r.name, p, floor)
		}
	})
}
