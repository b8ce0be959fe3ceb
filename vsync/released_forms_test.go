// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/transfer"
	"evensong/internal/testing/testrelease"
)

// A [Replica] applies messages of all other types as updates. Package transfer tests the content.
func TestTransferTypeAsReleased(t *testing.T) {
	testrelease.Frozen(t, testrelease.WithSites, "message type of state transfer", fmt.Append(nil, transferType))
}

// A stored History is frozen: this source writes and reads it as the releases do. Package transfer tests the
// description in it.
func TestHistoryAsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := func(commit, form string, h *History) []byte {
			stored, err := h.MarshalBinary()
			must(t, err)
			return testrelease.Frozen(t, commit, form, stored)
		}
		check := func(commit, form string, h *History) {
			time.Sleep(time.Hour)
			released := store(commit, form, h)
			time.Sleep(time.Minute)
			var restored History
			err := restored.UnmarshalBinary(released)
			if err != nil {
				t.Fatalf("FROZEN: %s: %v", form, err)
			}
			store(commit, form+" after a minute on disk", &restored)
		}
		check(testrelease.WithTCP, "initial History", new(History))
		check(testrelease.WithTCP, "imported History", ImportedHistory())
		marked, _ := transfer.ParseStored([]byte{1, 2, 3, 4, 3, 2, 0, 2, 0, 1, 1, 5, 6, 7}) // the standing has five bytes
		check(testrelease.WithLarge, "History with a standing", &History{state: &marked, epoch: time.Now()})
	})
}
