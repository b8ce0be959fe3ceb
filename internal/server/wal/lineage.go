// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"encoding/binary"
	"errors"
	"fmt"

	"evensong/internal/proto/replica"
)

// The lineage of a snapshot has a file of its own, because earlier releases must read the snapshot. It names the last
// checksum in the head of the snapshot, which covers daemon, data, position, list and state.
//
//	"evensong lineage 1\n" · checksum of the snapshot 4 · lineage · checksum 4
const lineageLine = "evensong lineage 1\n"

func (p snapshotID) lineageName() string { return fmt.Sprintf("lineage-%016x-%016x", p.epoch, p.at) }

func (l *Log) writeLineage(p snapshotID, snapshot uint32, lineage replica.Lineage) error {
	return l.replace(p.lineageName(), seal(lineageLine, lineage.Append(binary.BigEndian.AppendUint32(nil, snapshot))))
}

// readLineage returns the lineage of a snapshot. It is zero if the file is missing, damaged, or belongs to another one.
func (l *Log) readLineage(p snapshotID, snapshot uint32) (unknown replica.Lineage, err error) {
	file, err := readFile(l.dir, p.lineageName())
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
	lineage, ok := replica.ParseLineage(body[4:])
	if !ok {
		return unknown, nil
	}
	l.written.add(p.lineageName(), file)
	return lineage, nil
}
