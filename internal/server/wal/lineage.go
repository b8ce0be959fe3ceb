// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"encoding/binary"
	"errors"
	"fmt"

	"evensong/internal/proto/lineage"
	"evensong/internal/proto/replica"
)

// The lineage of a snapshot has a file of its own, because the format of the snapshot is frozen. It names the last
// checksum in the head of the snapshot, which covers daemon, data, position, list and state.
//
//	"evensong lineage 1\n" · checksum of the snapshot 4 · lineage · checksum 4
//
// That file has at most lineage.MaxOrigins terms. A longer lineage is also in a second file of the same format.
const lineageLine = "evensong lineage 1\n"

func (p snapshotID) lineageName() string { return fmt.Sprintf("lineage-%016x-%016x", p.epoch, p.at) }

func (p snapshotID) termsName() string { return fmt.Sprintf("terms-%016x-%016x", p.epoch, p.at) }

func (l *Log) writeLineage(p snapshotID, snapshot uint32, all replica.Lineage) error {
	write := func(name string, terms replica.Lineage) error {
		return l.replace(name, seal(lineageLine, terms.Append(binary.BigEndian.AppendUint32(nil, snapshot))))
	}
	err := write(p.lineageName(), all.Last(lineage.MaxOrigins))
	if err != nil || len(all.Origins) <= lineage.MaxOrigins {
		return err
	}
	l.hasTerms.Store(true)
	return write(p.termsName(), all)
}

// readLineage returns the lineage of a snapshot, as far as its files are intact.
func (l *Log) readLineage(p snapshotID, snapshot uint32) (replica.Lineage, error) {
	recent, err := l.readTerms(p.lineageName(), snapshot)
	if err != nil || len(recent.Origins) < lineage.MaxOrigins {
		return recent, err
	}
	all, err := l.readTerms(p.termsName(), snapshot)
	return recent.Extend(all), err
}

// readTerms returns the lineage in a file. It is zero if the file is missing, damaged, or belongs to another snapshot.
func (l *Log) readTerms(name string, snapshot uint32) (unknown replica.Lineage, err error) {
	file, err := readFile(l.dir, name)
	if err != nil {
		return unknown, err
	}
	body, err := unseal(lineageLine, file)
	if errors.Is(err, ErrNewer) {
		return unknown, err
	}
	if len(body) < 4 || binary.BigEndian.Uint32(body) != snapshot {
		return unknown, nil
	}
	terms, ok := replica.ParseLineage(body[4:])
	if !ok {
		return unknown, nil
	}
	l.written.add(name, file)
	return terms, nil
}
