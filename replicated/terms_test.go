// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A daemon of a release would close the connection at TERMS. Open says that it lacks the option.
func TestTermsAtReleasedDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := newCluster(t, 1).tryOpen(WithLease(time.Second))
		if !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "upgrade it") {
			t.Error(err)
		}
	})
}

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
