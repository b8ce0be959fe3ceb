// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"testing"
)

func TestIsLocal(t *testing.T) {
	for address, want := range map[string]bool{
		"evensong://": true, "evensong://4803": true, "evensong://unix:/run/a": true,
		"evensong://localhost": false, "evensong://127.0.0.1:4803": false, "evensong://4803@a": false,
		"evensongs://": false,
	} {
		if isLocal(address) != want {
			t.Errorf("%q is local: %t", address, !want)
		}
	}
}
