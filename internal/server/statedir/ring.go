// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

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
	path := filepath.Join(dir, RingFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("cannot read the stored ring number: %w", err)
	}
	seq, err := decodeRing(b)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", path, err)
	}
	return seq, nil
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

// RingSeq returns the stored ring sequence number, or zero if there is none. Call it before Run.
func (d *Dir) RingSeq() uint64 { return d.last }

// RestoreRing repairs RingFile if Open has found it damaged, or if its number is below least. Call it before Run.
func (d *Dir) RestoreRing(least uint64) {
	if d.wasDamaged || d.last < least {
		d.last = max(d.last, least)
		d.repair()
	}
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
	if writeRing(d.cfg.Path, d.last) == nil {
		d.cfg.Repaired(RingFile)
	}
}
