// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"evensong/client"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/shared/inbox"
	"evensong/internal/shared/storedir"
)

const (
	// hangTime in one call of Apply or Commit makes the store unready.
	hangTime = 10 * time.Second
	// progressInterval is the time between two lines about a transfer, or about one problem.
	progressInterval = 10 * time.Second
	// measuredBytes is the growth of a log after which a copy measures the free capacity at the earliest.
	measuredBytes = 64 << 10
)

// A maintainer reports on a store, and trims its log. It repeats a failed transaction in its next round.
type maintainer struct {
	*diskCopy
	isDue bool // diskPause has passed since the last round that was due

	measuredAt    uint64 // size of the log at the last measurement of the capacity
	fullAt        uint64 // version of the base if the log was full in the last due round
	apply, commit stall
	informedAt    time.Time // of the last line about a transfer
}

// A stall notices that a number stays the same.
type stall struct {
	value uint64
	since time.Time
}

// lasts reports whether the number has had a value for hangTime.
func (s *stall) lasts(value uint64) bool {
	if value != s.value {
		s.value, s.since = value, time.Now()
	}
	return time.Since(s.since) >= hangTime
}

func (f *diskCopy) maintain() error {
	m := &maintainer{diskCopy: f}
	f.endSession = f.space.host.KeepSession()
	defer m.releaseSession()
	ticker := time.NewTicker(diskPause)
	defer ticker.Stop()
	for {
		err := m.round()
		if err != nil {
			return err
		}
		select {
		case <-ticker.C:
			m.isDue = true
		case <-f.nudge:
			m.isDue = false
		case <-f.ended:
			return nil
		}
	}
}

func (m *maintainer) round() error {
	if m.unusable() != nil { // other programs must not count on a suspended copy
		if m.releaseSession() && m.why() == nil {
			m.spawn(m.removeEntry)
		}
		return nil
	}
	if m.endSession == nil {
		m.endSession = m.space.host.KeepSession()
	}
	m.watchStore()
	m.watchSaved()
	m.measure()
	inbox.Wake(m.syncDue) // the limit of the log may have changed
	err := m.compare()
	if err == nil {
		err = m.report()
	}
	if err == nil {
		m.beginTerm()
		m.tend()
		m.trim()
		m.publishProblems()
	}
	return err
}

// removeEntry tells the other programs that the store does not run. If it removes the entry of a later run, that run
// writes it again.
func (f *diskCopy) removeEntry() {
	var key string
	f.view(func() { key = f.own.EntryKey() })
	f.space.insist(nil, []update.Write{f.entry(update.WriteDelete, key, nil)})
}

// watchStore notices an Apply or a Commit that hangs, and notes the progress of a transfer.
func (m *maintainer) watchStore() {
	var stuck, received uint64
	index, commits := m.inApply.Load(), m.commits.Load()
	if m.apply.lasts(index) {
		stuck = index
	}
	s := m.snapshot.Load()
	switch {
	case s == nil:
		m.informedAt = time.Now()
	case time.Since(m.informedAt) >= progressInterval:
		m.informedAt = time.Now()
		m.inform("a store is receiving a snapshot", "%.1f MiB so far", float64(s.Bytes())/(1<<20))
	}
	if s != nil {
		received = s.Bytes()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if stuck != m.inApply.Load() { // Apply has just returned, and withdrawHang may have run
		stuck = 0
	}
	m.own.Stuck, m.own.Received = stuck, received
	m.hasHung = m.hasHung || stuck != 0
	m.hangsInCommit = m.commit.lasts(commits) && commits%2 == 1
}

// watchSaved ends the report of a saved store once an operator has taken its file away.
func (m *maintainer) watchSaved() {
	var old string
	m.view(func() { old = m.own.Saved })
	if old == "" || !m.isDue {
		return
	}
	saved := m.savedStore()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.own.Saved == old {
		m.own.Saved = saved
	}
}

// beginTerm ends the log's term before the first operation that this program has added to its copy of the log.
func (m *maintainer) beginTerm() {
	var t disklog.Transaction
	var start *uint64
	m.view(func() {
		if start = m.termStart; start != nil {
			t = m.log.BeginTerm(m.name, rand.Uint64()|1, *start)
		}
	})
	if start == nil || m.transact(m.ctx, t.Checks, t.Writes) != nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.termStart == start {
		m.termStart = nil
	}
}

// measure adapts the limit of the log to the free capacity of the data. Small logs in ample data cost no requests.
func (m *maintainer) measure() {
	var size, permitted uint64
	m.view(func() { size, permitted = m.log.Size(), m.own.LogBytes })
	setting := uint64(m.run.config.LogBytes)
	wasRefused := m.wasRefused.Swap(false)
	matters := size >= measuredBytes || permitted < setting
	hasChanged := distance(size, m.measuredAt) >= max(permitted/16, measuredBytes)
	isDue := m.isDue && matters
	if !wasRefused && !hasChanged && !isDue {
		return
	}
	m.measuredAt = size
	c, err := m.space.Capacity(m.ctx)
	if err != nil {
		return
	}
	m.awaitFollow()
	m.view(func() { size = m.log.Size() })
	next := disklog.Permitted(setting, size, c.free)
	isWorthReport := next == setting || wasRefused || distance(next, permitted) > permitted/8
	if next != permitted && isWorthReport {
		m.change(func() { m.own.LogBytes = next })
	}
}

func distance(a, b uint64) uint64 { return max(a, b) - min(a, b) }

// compare checks the results of the other stores. An outvoted store leaves while its rivals are present.
func (m *maintainer) compare() error {
	m.mu.Lock()
	found := m.results.Compare(m.log.Stores)
	found = slices.DeleteFunc(found, func(generation uint32) bool { return slices.Contains(m.own.Differs, generation) })
	generation := m.own.Generation
	isFollowing := m.own.Follows()
	m.mu.Unlock()
	if len(found) > 0 && isFollowing {
		err := m.editNotes(func(n *storedir.Notes) {
			if n.Generation == generation {
				all := slices.Concat(n.Differs, found)
				n.Differs = all[max(len(all)-disklog.MaxDiffers, 0):]
			}
		})
		if err != nil {
			return err
		}
	}
	var rivals []disklog.Store
	var key string
	m.view(func() { rivals, key = disklog.Outvoters(&m.own, m.log.StoresWith(m.own)), m.own.EntryKey() })
	if rivals == nil {
		return nil
	}
	leave := m.entry(update.WriteDelete, key, nil)
	if m.transact(m.ctx, sameEntries(m.name, rivals), []update.Write{leave}) != nil {
		return nil
	}
	return m.noteDiverged(fmt.Sprintf("the store has diverged: it has other results than %q. Make Apply deterministic",
		storeNames(rivals)))
}

func storeNames(stores []disklog.Store) (names []string) {
	for i := range stores {
		names = append(names, stores[i].Name)
	}
	slices.Sort(names)
	return names
}

// nextEntry returns the entry that the program should have. The caller holds mu.
func (f *diskCopy) nextEntry() disklog.Store {
	s := f.own
	p := f.programs.own()
	s.Rules, s.Held = p.Version, p.Held
	s.Operation = p.Operation
	if f.programs.isBrief.Load() {
		s.Members, s.Saved = nil, ""
	}
	s.LogSize = f.log.Size()
	s.Lag = f.log.Head.Index - min(s.Index, f.log.Head.Index)
	if f.isUnconfirmed && s.State == disklog.Waiting {
		s.HideEpoch()
	}
	if s.Follows() {
		s.Results = f.results.After(s.Results)
	}
	return s
}

// report writes the program's entry if it has changed. Progress alone waits until it is due.
func (m *maintainer) report() error {
	var old, next disklog.Store
	m.view(func() { old, next = m.log.Store(m.own.ID), m.nextEntry() })
	if old.Written != 0 && old.Key != next.Key {
		return m.twinError(&old)
	}
	if !m.isDue && old.State != disklog.Waiting { // an adoption compares the content of waiting stores
		next.Content, next.Results = old.Content, old.Results
	}
	if !m.isDue {
		next.Lag, next.LogSize = old.Lag, old.LogSize
		next.Received = old.Received
	}
	if bytes.Equal(old.Encode(), next.Encode()) {
		return nil
	}
	err := m.announce(old.Written)
	if errors.Is(err, client.ErrAuth) {
		m.awaitRetry()
	}
	return nil
}

// announce writes the program's entry in place of the one with a version.
func (f *diskCopy) announce(version uint64) error {
	var s disklog.Store
	var born uint64
	f.view(func() { s, born = f.nextEntry(), f.log.Born })
	checks := []update.Check{
		disklog.HasVersion(f.name, update.BornKey, born), disklog.HasVersion(f.name, s.EntryKey(), version),
	}
	f.hasEntry.Store(true)
	err := f.transact(f.ctx, checks, []update.Write{f.entry(update.WriteEphemeral, s.EntryKey(), s.Encode())})
	if errors.Is(err, ErrFull) && !f.programs.isBrief.Swap(true) {
		return f.announce(version)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil && s.Generation == f.own.Generation {
		f.own.Results = s.Results
	}
	return err
}

// trim drops the operations that enough stores have synced. Each program tries, and the first one succeeds.
func (m *maintainer) trim() {
	var checks []update.Check
	var writes []update.Write
	m.view(func() {
		l := &m.log
		own := m.own
		own.Synced = min(own.Synced, l.Store(own.ID).Synced) // the others must see that enough stores have the base
		base, position, ok := l.Trim(m.results.Compared(l.StoresWith(own)), m.logLimit())
		if ok && m.own.Follows() { // a store that waits compares no results
			checks, writes = l.SameBase(m.name), append(base.Writes(m.name, position), disklog.Cut(m.name, position))
		}
	})
	if writes == nil {
		return
	}
	err := m.transact(m.ctx, checks, writes)
	if errors.Is(err, client.ErrAuth) {
		m.awaitRetry()
	}
	if err == nil || errors.Is(err, ErrConflict) {
		m.programs.isBrief.Store(false)
	}
}

// publishProblems updates the problems of the copy, and ends the opening once the other programs see a ready store.
func (m *maintainer) publishProblems() {
	var diverged, tooFew, full error
	var isReady bool
	m.view(func() {
		l := &m.log
		stores := l.StoresWith(m.own)
		if names := disklog.Disputants(&m.own, stores); names != nil {
			diverged = fmt.Errorf("this store has other results than %q; make Apply deterministic, then stop the "+
				"member with the wrong store, move that store aside, and start the member again", names)
		}
		durable := storeNames(l.Holders(stores))
		if m.own.State == disklog.Ready && len(durable) < l.Base.Copies {
			tooFew = fmt.Errorf("only %q have synced its state, and a trim of the log needs %d stores; start the "+
				"other members, follow the advice in their logs, or remove those that are gone", durable, l.Base.Copies)
		}
		isFull := l.Size() >= m.logLimit()
		if isFull && m.fullAt == l.BaseVersion {
			full = m.errFull()
		}
		if m.isDue && isFull {
			m.fullAt = l.BaseVersion
		}
		isShown := l.Store(m.own.ID).State == disklog.Ready && m.own.State == disklog.Ready
		isReady = isShown && disklog.Outvoters(&m.own, stores) == nil
	})
	m.publishWaiting()
	m.publish(problemDiverged, diverged, true)
	m.publish(problemRedundancy, tooFew, m.isDue) // members that start together are ready a moment apart
	m.publish(problemCapacity, full, m.isDue)
	if isReady && !m.isServing.Swap(true) {
		close(m.serving)
		m.run.bridgeSession(false)
	}
	if isReady && !m.run.isOpen {
		m.run.isOpen = true
		close(m.run.opened)
	}
}
