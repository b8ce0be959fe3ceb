// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"errors"
	"testing"

	"evensong/internal/proto/data"
)

// A copy stops when an import has replaced its state machine. A call that is under way must not reach the new one.
func TestStoppedCopyKeepsItsCondition(t *testing.T) {
	f := &machineCopy{replay: &replay{}}
	start := func(born uint64) error {
		return f.advance(&logEntry{start: true, first: []logEntry{{key: data.BornKey, at: born}}})
	}
	if err := start(7); err != nil {
		t.Fatal(err)
	}
	if err := start(9); !errors.Is(err, ErrStopped) {
		t.Fatalf("the copy goes on: %v", err)
	}
	if version := f.same()[0].Version; version != 7 {
		t.Errorf("its operations go to the state machine of position %d", version)
	}
}
