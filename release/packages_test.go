// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"evensong/internal/testing/testtext"
)

func TestConfigurationFileIsAsReleased(t *testing.T) {
	const released = "0c232683d39374260322855276d8b04442446ec931cfb1b95d15c1926ab42adf"
	shipped := testtext.ReadFile(t, "files/evensong.conf")
	if fmt.Sprintf("%x", sha256.Sum256(shipped)) != released {
		t.Error("files/evensong.conf has changed, so dpkg would stop each upgrade with a question; " +
			"describe new settings in docs/install.md")
	}
}
