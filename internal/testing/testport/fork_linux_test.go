// SPDX-License-Identifier: Apache-2.0

package testport

import (
	"os/exec"
	"sync"
	"testing"
)

func TestPortIsFreeWhileProcessesStart(t *testing.T) {
	var starting sync.WaitGroup
	t.Cleanup(starting.Wait)
	starting.Go(func() {
		for t.Context().Err() == nil {
			_ = exec.CommandContext(t.Context(), "true").Run() // only the fork matters
		}
	})
	for range 500 {
		port, guard, err := Claim()
		if err != nil {
			t.Fatal(err)
		}
		err = probe(port)
		guard.Close()
		if err != nil {
			t.Fatal(err)
		}
	}
}
