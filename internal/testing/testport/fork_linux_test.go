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
			err := exec.CommandContext(t.Context(), "true").Run()
			if err != nil && t.Context().Err() == nil {
				t.Error(err)
				return
			}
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
