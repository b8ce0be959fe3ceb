// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"errors"
	"strconv"

	"evensong/internal/proto/update"
)

// A Transaction changes a log if its checks hold.
type Transaction struct {
	Checks []update.Check
	Writes []update.Write
}

var errNoLog = errors.New("there is no such state machine")

// HasVersion is the condition that an entry of a log has a version.
func HasVersion(machine, key string, version uint64) update.Check {
	return update.Check{Kind: update.Log, Object: machine, Key: key, Version: version}
}

// Put writes an entry of a log.
func Put(machine, key string, value []byte) update.Write {
	return update.Write{Do: update.WritePut, Kind: update.Log, Object: machine, Key: key, Value: value}
}

func remove(machine, key string) update.Write {
	return update.Write{Do: update.WriteDelete, Kind: update.Log, Object: machine, Key: key}
}

// Cut drops the operations up to a position.
func Cut(machine string, position uint64) update.Write {
	return update.Write{
		Do: update.WriteTrim, Kind: update.Log, Object: machine,
		Key: update.PositionKey(0), End: update.PositionKey(position + 1),
	}
}

// SameBase is the condition that the log, its base and its roster have not changed.
func (l *Log) SameBase(machine string) []update.Check {
	return []update.Check{
		HasVersion(machine, update.BornKey, l.Born), HasVersion(machine, update.BaseKey, l.BaseVersion),
	}
}

// Writes returns the writes that store a base.
func (b *Base) Writes(machine string, position uint64) []update.Write {
	value := b.Encode(position)
	return []update.Write{Put(machine, update.BaseKey, value), Put(machine+update.SnapshotSuffix, update.HeadKey, value)}
}

// setRoster replaces the roster, and forgets the refusals of the sorted names that leave. It always writes the base, so
// that no trim for the previous roster succeeds.
func (l *Log) setRoster(machine string, next Roster, leaving []string) Transaction {
	t := l.withCopies(machine, l.copiesFor(next))
	t.Writes = append(t.Writes, Put(machine, RosterKey, next.Encode()))
	for _, name := range within(l.refusedNames(), leaving) {
		t.Writes = append(t.Writes, remove(machine, refusedKey+name))
	}
	return t
}

// NoteFork records a fork in the log until its next epoch begins, because the daemons forget it in a recovery. ok is
// false if no note is needed.
func (l *Log) NoteFork(machine string) (t Transaction, ok bool) {
	if !l.isForkPending() || l.origin == forkedOrigin {
		return t, false
	}
	note := Put(machine, OriginKey, strconv.AppendUint(nil, uint64(forkedOrigin), 10))
	return Transaction{l.SameBase(machine), []update.Write{note}}, true
}
