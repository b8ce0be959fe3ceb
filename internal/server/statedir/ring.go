// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"evensong/internal/proto/replica"
	"evensong/internal/server/disk"
)

// RingFile of the state directory has the highest ring sequence number of this daemon. It is a line of text with a
// checksum, so that an operator can read it and damage is noticed.
const RingFile = "ring"

// encodeRing is the content of RingFile.
func encodeRing(seq uint64) []byte {
	return withChecksum(fmt.Appendf(nil, "evensong ring 1 %d ", seq))
}

// decodeRing accepts exactly what encodeRing writes.
func decodeRing(b []byte) (uint64, error) { return decodeLine(b, "evensong ring ", "%d", encodeRing) }

// ReadRing returns the stored ring sequence number, or zero if there was never one.
func ReadRing(dir string) (uint64, error) {
	seq, _, err := readLine(dir, RingFile, "the stored ring number", decodeRing)
	return seq, err
}

// writeRing replaces the stored number. On a full disk it overwrites the file, which needs no space. The line is
// shorter than a sector, so a loss of power does not tear it.
func writeRing(dir string, seq uint64) error {
	line := encodeRing(seq)
	err := writeState(dir, RingFile, line)
	if !disk.IsFull(err) {
		return err
	}
	f, openErr := os.OpenFile(filepath.Join(dir, RingFile), os.O_WRONLY, 0)
	if openErr != nil {
		return err
	}
	if _, err = f.Write(line); err == nil {
		err = f.Truncate(int64(len(line)))
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// RingNumbers returns the content of RingFile and JumpFile. Call it before Run.
func (d *Dir) RingNumbers() replica.RingNumbers {
	return replica.RingNumbers{Highest: d.last, Jump: d.jump}
}

// RestoreRing stores the numbers if they are new, or if Open has found RingFile damaged. Call it before Run.
func (d *Dir) RestoreRing(n replica.RingNumbers) {
	isNew := n != d.RingNumbers()
	d.last, d.jump = n.Highest, n.Jump
	switch {
	case d.isCopy && !d.wasDamaged: // the disk is healthy, so there is no repair to report
		_ = d.storeRing(d.last) // after an error, the next number stores the jump
	case d.wasDamaged || isNew:
		d.repair()
	}
}

// storeRing writes a number. The jump goes first, because a valid RingFile hides the loss from the next start.
func (d *Dir) storeRing(seq uint64) error {
	if d.jump != d.storedJump {
		err := writeJump(d.cfg.Path, d.jump)
		if err != nil {
			return err
		}
		d.storedJump = d.jump
	}
	return writeRing(d.cfg.Path, seq)
}

// check repairs the file if it does not have the last number.
func (d *Dir) check() {
	seq, err := ReadRing(d.cfg.Path)
	if errors.Is(err, errDamaged) || (err == nil && seq < d.last) {
		d.repair()
	}
}

// repair writes the last number again. If that fails, the next number takes its place.
func (d *Dir) repair() {
	if d.storeRing(d.last) == nil {
		d.cfg.Repaired(RingFile)
	}
}
