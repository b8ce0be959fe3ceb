// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"os"
	"path/filepath"
	"testing"

	"evensong/internal/proto/replica"
)

func TestJumpSurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, JumpFile)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	start := func(want replica.RingNumbers) *Dir {
		t.Helper()
		d, err := Open(Config{Path: dir, Repaired: func(string) {}})
		must(err)
		if d.RingNumbers() != want {
			t.Errorf("the directory has %+v, want %+v", d.RingNumbers(), want)
		}
		return d
	}

	d := start(replica.RingNumbers{})
	must(os.Mkdir(path, 0o700)) // makes the write fail
	d.RestoreRing(replica.RingNumbers{Highest: 70, Jump: 70})
	seq, err := ReadRing(dir)
	must(err)
	if seq != 0 || d.storeRing(71) == nil {
		t.Error("a ring number hides the loss before the jump is stored")
	}
	must(os.Remove(path))
	must(d.storeRing(72))
	d.Abandon()
	start(replica.RingNumbers{Highest: 72, Jump: 70}).Abandon()

	must(os.Truncate(path, 0))
	start(replica.RingNumbers{Highest: 72, Jump: replica.UnknownJump}).Abandon()
}
