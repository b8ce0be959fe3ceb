// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testrelease"
)

// A [Replica] of release 0.6.0 applies messages of all other types as updates. Package transfer tests the content.
func TestTransferTypeAsReleased(t *testing.T) {
	testrelease.Frozen(t, testrelease.WithSites, "message type of state transfer", fmt.Append(nil, transferType))
}

// A stored History is frozen: this source writes and reads it as release 0.7.0 does. Package transfer tests a
// description with updates.
func TestHistoryAsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := func(form string, h *History) []byte {
			stored, err := h.MarshalBinary()
			if err != nil {
				t.Fatal(err)
			}
			return testrelease.Frozen(t, testrelease.WithTCP, form, stored)
		}
		check := func(form string, h *History) {
			time.Sleep(time.Hour)
			released := store(form, h)
			time.Sleep(time.Minute)
			var restored History
			err := restored.UnmarshalBinary(released)
			if err != nil {
				t.Fatalf("FROZEN: %s: %v", form, err)
			}
			store(form+" after a minute on disk", &restored)
		}
		check("initial History", new(History))
		check("imported History", ImportedHistory())
	})
}
