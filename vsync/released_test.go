// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"fmt"
	"testing"

	"evensong/internal/testing/testrelease"
)

// A [Replica] of release 0.6.0 applies messages of all other types as updates. Package transfer tests the content.
func TestTransferTypeAsReleased(t *testing.T) {
	testrelease.Frozen(t, testrelease.WithSites, "message type of state transfer", fmt.Append(nil, transferType))
}
