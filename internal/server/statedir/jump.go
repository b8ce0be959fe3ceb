// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"errors"
	"fmt"

	"evensong/internal/proto/replica"
	"evensong/internal/server/disk"
)

// JumpFile has the number that last replaced a lost or copied RingFile: see [replica.RingNumbers]. It exists only
// after such an event. It needs no removal, because a later term in the log ends the doubt.
const JumpFile = "ring-jump"

func encodeJump(seq uint64) []byte {
	return withChecksum(fmt.Appendf(nil, "evensong ring-jump 1 %d ", seq))
}

func decodeJump(b []byte) (uint64, error) {
	return decodeLine(b, "evensong ring-jump ", "%d", encodeJump)
}

// readJump returns zero without a file. A damaged file still proves a loss.
func readJump(dir string) (uint64, error) {
	seq, _, err := readLine(dir, JumpFile, "the stored ring number", decodeJump)
	if errors.Is(err, errDamaged) {
		return replica.UnknownJump, nil
	}
	return seq, err
}

// writeJump replaces the file. On a full disk it leaves an empty one, so that the next start jumps again.
func writeJump(dir string, seq uint64) error {
	err := writeState(dir, JumpFile, encodeJump(seq))
	if disk.IsFull(err) {
		return writeState(dir, JumpFile, nil)
	}
	return err
}
