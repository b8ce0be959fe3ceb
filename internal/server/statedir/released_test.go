// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"path/filepath"
	"testing"

	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testtext"
)

// A daemon continues with the ring number that release 0.0.1 has stored. After a downgrade, that release continues
// with ours.
func TestReleasedRingFile(t *testing.T) {
	const stored = "evensong ring 1 123456 crc32c 2a371e58\n"
	if n, err := decodeRing([]byte(stored)); n != 123456 || err != nil {
		t.Errorf("read as %d, %v", n, err)
	}
	if got := string(encodeRing(123456)); got != stored {
		t.Errorf("written as %q, want %q", got, stored)
	}
}

// The file "ring-jump" is frozen: this source names, writes and reads it as release 0.7.0 does.
func TestJumpAsReleased(t *testing.T) {
	const want = 123456
	dir := t.TempDir()
	released := testrelease.Frozen(t, testrelease.WithTCP, JumpFile, encodeJump(want))
	testtext.WriteFile(t, filepath.Join(dir, JumpFile), released)
	got, err := readJump(dir)
	if err != nil || got != want {
		t.Errorf("FROZEN: the jump is %d, want %d: %v", got, want, err)
	}
}
