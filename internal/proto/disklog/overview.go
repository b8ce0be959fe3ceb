// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/update"
)

// A daemon shows operators the stores of a state machine. It reads only the base and the entries of the stores, so the
// numbers are those of the programs' last reports, which are up to a second old.

// An overview omits the stores beyond these bounds, so that no client can make it costly.
const (
	maxShownStores = 256
	maxShownBytes  = 1 << 20 // of their entries
)

// Entries is a daemon's view of a log. Call Set for each entry that is no operation. Afterwards it must not change, and
// all goroutines may read it.
type Entries struct {
	Space, Name string

	log          Log
	owners       map[uint64]update.Owner // by the ID of the store
	bytes        int
	isImporting  bool
	isUnreadable bool
}

var baseVersion = fmt.Appendf(nil, `,"Version":%d,`, SnapshotVersion)

// IsBase reports whether a value of update.BaseKey belongs to a disk machine. It reads only the beginning.
func IsBase(value []byte) bool { return bytes.Contains(value[:min(len(value), 64)], baseVersion) }

// Set adds an entry. owner stands for the daemon at which the session of an ephemeral entry is attached.
func (e *Entries) Set(key string, value []byte, version uint64, owner update.Owner) {
	switch {
	case key == update.BaseKey && string(value) == update.Importing:
		e.isImporting = true
	case strings.HasPrefix(key, StoreKey) && key != RestoreKey:
		e.setStore(key, value, version, owner)
	case len(value) > maxShownBytes/8:
		e.isUnreadable = e.isUnreadable || key == RosterKey || key == update.BaseKey
	default:
		err := e.log.Set(key, value, version)
		e.isUnreadable = e.isUnreadable || err != nil
	}
}

func (e *Entries) setStore(key string, value []byte, version uint64, owner update.Owner) {
	e.bytes += len(value)
	if e.bytes > maxShownBytes || len(e.log.Stores) == maxShownStores {
		return
	}
	s, err := ParseStore(key, value, version)
	if err != nil {
		e.isUnreadable = true
		return
	}
	s.Secret, s.Operation = [len(s.Secret)]byte{}, ""
	e.log.Stores = withStore(e.log.Stores, s)
	if e.owners == nil {
		e.owners = map[uint64]update.Owner{}
	}
	e.owners[s.ID] = owner
}

// Log returns the log in data with an epoch. It has no operations, and must not be changed.
func (e *Entries) Log(epoch update.Epoch) *Log {
	l := e.log
	l.DataEpoch = epoch
	return &l
}

// The states of a log in an Overview.
const (
	LogRunning    = "running"
	LogMissing    = "not created" // the members wait for each other, or for AdoptStore
	LogRestored   = "restored"    // after a recovery or an import, all members must open their stores again
	LogRestoring  = "restoring"   // a backup is replacing the store of one member
	LogImporting  = "importing"
	LogUnreadable = "unreadable" // a later release has written an entry
)

// An Overview describes a disk machine for operators. Its names are the text of users.
type Overview struct {
	Space    string          `json:"space"`
	Name     string          `json:"name"`
	State    string          `json:"state"`               // of the log
	Copies   int             `json:"copies,omitempty"`    // how many stores a trim needs
	Chosen   bool            `json:"chosen,omitempty"`    // an operator has chosen Copies; otherwise it follows the roster
	Trimmed  uint64          `json:"trimmed"`             // the log lacks the operations up to this index
	LogBytes uint64          `json:"log_bytes,omitempty"` // zero if no store runs
	LogLimit uint64          `json:"log_limit,omitempty"` // of LogBytes
	Stores   []StoreOverview `json:"stores"`              // that run, sorted by name
	Absent   []string        `json:"absent,omitempty"`    // members without a running store
	Roster   []string        `json:"roster,omitempty"`    // members whose stores count as copies
	Refused  []string        `json:"refused,omitempty"`   // members whose last store was refused
	Findings []Finding       `json:"findings,omitempty"`  // at most one of each kind

	reader advice.Reader // of the findings
}

// A StoreOverview describes a running store.
type StoreOverview struct {
	Name     string `json:"name"`
	Address  string `json:"address"` // at which it serves snapshots
	Empty    bool   `json:"empty,omitempty"`
	State    string `json:"state"`                    // a result of State.String
	Index    uint64 `json:"index"`                    // of its last committed operation
	Synced   uint64 `json:"synced"`                   // this index survives a power failure
	Lag      uint64 `json:"lag"`                      // operations that it has not committed yet
	Received uint64 `json:"received_bytes,omitempty"` // of a snapshot
	Hung     uint64 `json:"hung,omitempty"`           // index of an operation whose Apply hangs
	Local    bool   `json:"local,omitempty"`          // its program is connected to this daemon

	Saved string `json:"saved,omitempty"` // a file in its directory that has a store from before a transfer

	// DiffersFrom names the stores whose results put those of this one in doubt.
	DiffersFrom []string `json:"differs_from,omitempty"`
}

// Overview describes the log in data with an epoch. local is the owner of this daemon's sessions; zero: unknown.
func (e *Entries) Overview(epoch update.Epoch, local update.Owner, r advice.Reader) Overview {
	l := e.Log(epoch)
	o := Overview{Space: e.Space, Name: e.Name, State: e.stateOf(l), Copies: l.Base.Copies, Trimmed: l.Base.Index}
	o.Chosen, o.reader = l.Chosen() != 0, r
	l.Stores = slices.Clone(l.Stores)
	slices.SortStableFunc(l.Stores, func(a, b Store) int { return cmp.Compare(a.Name, b.Name) })
	for i := range l.Stores {
		s := &l.Stores[i]
		if s.Checked != l.Incarnation() { // the report is about an earlier log
			s.State, s.Stuck = Waiting, 0
			s.Lag, s.Received = 0, 0
		}
	}
	o.Stores = make([]StoreOverview, len(l.Stores))
	var sizes []uint64
	for i := range l.Stores {
		s := &l.Stores[i]
		rivals := Disputants(s, l.Stores)
		o.Stores[i] = StoreOverview{
			Name: s.Name, State: s.State.String(), Index: s.Index, Synced: s.Synced, Lag: s.Lag, Received: s.Received,
			Address: s.Address, Empty: s.IsEmpty, Hung: s.Stuck, Local: local != 0 && e.owners[s.ID] == local,
			DiffersFrom: rivals[:min(len(rivals), maxQuoted)], Saved: s.Saved,
		}
		if s.State != Waiting {
			sizes = append(sizes, s.LogSize)
		}
	}
	if sizes != nil { // the least size counts, because a report from before a trim is out of date
		o.LogBytes, o.LogLimit = slices.Min(sizes), l.Limit(math.MaxUint64)
	}
	o.Absent = without(l.expected(listedBy(l.Stores)), namesOf(l.Stores))
	o.Roster, o.Refused = l.Roster.Names, without(l.refusedNames(), namesOf(l.reports()))
	o.Findings = o.judge(l)
	for _, names := range []*[]string{&o.Absent, &o.Roster, &o.Refused} {
		*names = append([]string(nil), (*names)[:min(len(*names), maxShownStores)]...)
	}
	return o
}

func (e *Entries) stateOf(l *Log) string {
	switch {
	case e.isUnreadable:
		return LogUnreadable
	case e.isImporting:
		return LogImporting
	case l.Born == 0:
		return LogMissing
	case !l.HasBegun():
		return LogRestored
	case l.Restore.Token != 0:
		return LogRestoring
	}
	return LogRunning
}

// Membership describes the roster and the copies. It is empty if there is no log.
func (o *Overview) Membership() string {
	if o.Copies == 0 {
		return ""
	}
	text := fmt.Sprintf("copies: %d", o.Copies)
	if o.Chosen {
		text += " (chosen)"
	}
	if len(o.Roster) > 0 {
		text = "roster: " + quoted(o.Roster) + "; " + text
	}
	if len(o.Refused) > 0 {
		text += "; refused: " + quoted(o.Refused)
	}
	return text
}

// Behind says how far each store was behind at its last report, for the preview of a recovery.
func (o *Overview) Behind() (lines []string) {
	newest := o.Trimmed
	for _, s := range o.Stores {
		newest = max(newest, s.Index+s.Lag)
	}
	for _, s := range o.Stores {
		line := fmt.Sprintf("%q had a lag of %d", s.Name, newest-s.Index)
		if s.Index < o.Trimmed {
			line += fmt.Sprintf(", and CANNOT CATCH UP without another store, because the log lacks %d of these operations",
				o.Trimmed-s.Index)
		}
		lines = append(lines, line)
	}
	for _, name := range o.Absent {
		lines = append(lines, fmt.Sprintf("%q did not run; it can catch up only if it has index %d", name, o.Trimmed))
	}
	return lines
}

// String describes the stores in one line.
func (o *Overview) String() string {
	var parts []string
	if o.State != LogRunning {
		parts = append(parts, o.State)
	}
	for i := range o.Stores {
		parts = append(parts, o.Stores[i].String())
	}
	if len(o.Stores) == 0 {
		parts = append(parts, "no store runs")
	}
	if len(o.Absent) > 0 {
		parts = append(parts, "absent: "+quoted(o.Absent))
	}
	return strings.Join(parts, "; ")
}

func (s *StoreOverview) String() string {
	return fmt.Sprintf("%q %s, index %d, lag %d", s.Name, s.Condition(), s.Index, s.Lag)
}

// Condition returns the state, with the progress of a transfer and the faults of the store.
func (s *StoreOverview) Condition() string {
	text := s.State
	if s.State == Receiving.String() {
		text += fmt.Sprintf(" (%.1f MiB so far)", float64(s.Received)/(1<<20))
	}
	if s.Hung != 0 {
		text += fmt.Sprintf(" but HUNG in operation %d", s.Hung)
	}
	if len(s.DiffersFrom) > 0 {
		text += " but DIVERGED"
	}
	return text
}
