// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"errors"
	"fmt"
	"math/rand/v2"

	"evensong/internal/server/wal"
)

// IDFile of the state directory has the number that distinguishes this daemon from another one with its name; see
// replica.Config.
const IDFile = "id"

func encodeID(id uint64) []byte {
	return withChecksum(fmt.Appendf(nil, "evensong daemon 1 %016x ", id))
}

func decodeID(b []byte) (uint64, error) { return decodeLine(b, "evensong daemon ", "%x", encodeID) }

// ReadID reads IDFile. The ID is zero if the file is damaged or missing.
func ReadID(dir string) (id uint64, exists bool, err error) {
	id, exists, err = readLine(dir, IDFile, "the ID of the daemon", decodeID)
	if errors.Is(err, errDamaged) {
		return 0, true, nil
	}
	return id, exists, err
}

// LoadID returns the number of the daemon, and draws it at the first start. If its file is damaged or missing, the
// files of the data tell the number. The caller reports a repair, because its start can still fail.
func (d *Dir) LoadID(data wal.Dir, rnd *rand.Rand) (id uint64, repaired bool, err error) {
	dir := d.cfg.Path
	id, exists, err := ReadID(dir)
	if id != 0 || err != nil {
		return id, false, err
	}
	if id, err = wal.Owner(data); err != nil {
		return 0, false, err
	}
	if id != 0 {
		return id, writeState(dir, IDFile, encodeID(id)) == nil, nil // after an error, the check tries again
	}
	for id == 0 {
		id = rnd.Uint64()
	}
	return id, exists, writeState(dir, IDFile, encodeID(id))
}

// CheckID repairs IDFile if it does not have id. It waits for the disk, and leaves a newer or unreadable file alone.
func (d *Dir) CheckID(id uint64) {
	stored, _, err := ReadID(d.cfg.Path)
	if err != nil || stored == id {
		return
	}
	err = writeState(d.cfg.Path, IDFile, encodeID(id))
	if err == nil {
		d.cfg.Repaired(IDFile)
	}
}
