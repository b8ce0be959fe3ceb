// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"testing"
)

// The announcement of level 2 is frozen. [TestSeenAddress] shows that the sender agrees with this parser.
func TestAnnouncementAsReleased(t *testing.T) {
	released := []byte("\x40\x01\x03b:7\x12\xc3")
	addrs, port, ok := parseAnnounce(released)
	if released[0] != announceOp || !ok || !slices.Equal(addrs, []string{"b:7"}) || port != 4803 {
		t.Errorf("FROZEN: operation %d announces %q and port %d; valid: %t", announceOp, addrs, port, ok)
	}
}
