// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"encoding/binary"

	"evensong/internal/proto/update"
)

// After a conflict, the data continues in another epoch. The file "family" then names its first epoch. The log and the
// lineage name it too, but a snapshot can replace the log and lose its lineage.
//
//	"evensong family 1\n" · epoch 8 · family 8 · checksum 4
const (
	familyFile = "family"
	familyLine = "evensong family 1\n"
)

// familyLink says to which family an epoch belongs.
type familyLink struct{ epoch, family update.Epoch }

// writeFamily writes the file, unless it is up to date or the epoch is the first one.
func (l *Log) writeFamily(link familyLink) error {
	if link.family == 0 || link == l.family {
		return nil
	}
	err := l.replace(familyFile, seal(familyLine, appendWords(nil, uint64(link.epoch), uint64(link.family))))
	l.written.remove(familyFile) // its damage loses no data, and the first write after a start repairs it
	if err == nil {
		l.family = link
	}
	return err
}

// readFamily returns the family of an epoch. It is zero if the file is missing, damaged, or about another epoch.
func (l *Log) readFamily(epoch update.Epoch) (update.Epoch, error) {
	file, err := readFile(l.dir, familyFile)
	if err != nil {
		return 0, err
	}
	body, _ := unseal(familyLine, file)
	if len(body) == 16 && update.Epoch(binary.BigEndian.Uint64(body)) == epoch {
		l.family = familyLink{epoch, update.Epoch(binary.BigEndian.Uint64(body[8:]))}
	}
	return l.family.family, nil
}
