// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/shared/inproc"
	"evensong/internal/shared/jitter"
)

// noteTime is how long a copy that has stopped tries to leave a note in the log.
const noteTime = 2 * time.Second

// setMembers gives the program's entry a list, and the copies that a new log would get.
func (f *diskCopy) setMembers(members []string) {
	f.own.Members, f.own.Copies = members, f.run.config.Copies
	if f.own.Copies == 0 && len(members) > 0 {
		f.own.Copies = disklog.Majority(len(members))
	}
}

// followMembers keeps the list of the program's entry current. After an error, the previous list stays.
func (f *diskCopy) followMembers() error {
	for hasFailed := false; ; {
		var followsVoters atomic.Bool
		members, err := f.listMembers(inproc.WatchVoters(f.ctx, &followsVoters))
		if err != nil && !hasFailed && f.why() == nil {
			f.warn("a state machine keeps its previous members", err)
		}
		hasFailed = err != nil
		var isNew bool
		f.view(func() { isNew = err == nil && !slices.Equal(members, f.own.Members) })
		if isNew {
			f.change(func() {
				f.setMembers(members)
				f.own.FollowsVoters = followsVoters.Load()
			})
		}
		if !jitter.Sleep(f.ctx, diskPause) {
			return nil
		}
	}
}

// listMembers returns the sorted names from DiskConfig.ListMembers.
func (f *diskCopy) listMembers(ctx context.Context) (members []string, err error) {
	err = guarded("DiskConfig.ListMembers", func() error {
		members, err = f.run.config.ListMembers(ctx)
		for _, name := range members {
			err = errors.Join(err, update.CheckName(name))
		}
		if err == nil && len(members) == 0 {
			return errors.New("the list is empty")
		}
		return err
	})
	return slices.Compact(slices.Sorted(slices.Values(members))), err
}

// tend makes the changes that the entries of the stores call for. Each program tries, and the first one succeeds.
func (m *maintainer) tend() {
	for _, decide := range []func(*disklog.Log, string) (disklog.Transaction, bool){
		(*disklog.Log).NoteFork, (*disklog.Log).KeepChoice, (*disklog.Log).FollowLists, (*disklog.Log).NoteIdentities,
		(*disklog.Log).ClearRefusals,
	} {
		var t disklog.Transaction
		var isDue bool
		m.view(func() { t, isDue = decide(&m.log, m.name) })
		if isDue && errors.Is(m.transact(m.ctx, t.Checks, t.Writes), client.ErrAuth) {
			m.awaitRetry()
		}
	}
}

// noteRefusal tells operators that the store is refused, and records a fork.
func (f *diskCopy) noteRefusal() {
	refusal, _ := errors.AsType[*disklog.Refusal](f.why())
	if t, isDue := f.log.NoteFork(f.name); isDue {
		f.leaveNote(t)
	}
	if t, isDue := f.log.NoteRefusal(f.name, f.own.Name, refusal != nil && refusal.IsFork); isDue {
		f.leaveNote(t)
	}
}

// leaveNote tries a transaction for a copy that has stopped. It waits, because the program may exit.
func (f *diskCopy) leaveNote(t disklog.Transaction) {
	ctx, cancel := context.WithTimeout(f.space.ctx, noteTime)
	defer cancel()
	_, _ = f.space.host.Transact(ctx, t.Checks, t.Writes)
}

// RemoveStore implements replicated.Space.RemoveStore.
func (s *Space) RemoveStore(ctx context.Context, machine, member string, isForced bool) error {
	var warning string
	err := s.changeLog(ctx, machine, func(l *disklog.Log) (t disklog.Transaction, err error) {
		t, warning, err = l.Remove(machine, member, isForced)
		return t, err
	})
	if err == nil && warning != "" {
		s.logLine(slog.LevelWarn, "a member has left the roster of a state machine", machine,
			fmt.Errorf("%q: %s", member, warning))
	}
	return err
}

// SetCopies implements replicated.Space.SetCopies.
func (s *Space) SetCopies(ctx context.Context, machine string, copies int) error {
	return s.changeLog(ctx, machine, func(l *disklog.Log) (disklog.Transaction, error) {
		return l.SetCopies(machine, copies)
	})
}

// changeLog performs the transaction that an operator asks for.
func (s *Space) changeLog(ctx context.Context, machine string, decide func(*disklog.Log) (disklog.Transaction, error),
) error {
	return repeat(ctx, diskPause/4, func() error {
		var t disklog.Transaction
		var refusal error
		err := s.viewStores(ctx, machine, func(l *disklog.Log) { t, refusal = decide(l) })
		if err != nil || refusal != nil {
			return cmp.Or(err, refusal)
		}
		_, err = s.host.Transact(ctx, t.Checks, t.Writes)
		return err
	})
}
