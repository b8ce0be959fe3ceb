// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const (
	clockVariable = "EVENSONG_PAUSED_CLOCK"
	testPause     = 500 * time.Millisecond
)

// TestDeadline demands that each short sleep ends in time. That is a race with the real clock, and none in virtual
// time.
func TestDeadline(t *testing.T) {
	sleep := func(t *testing.T) {
		last := time.Now()
		for range 3000 {
			time.Sleep(10 * time.Millisecond)
			now := time.Now()
			if now.Sub(last) > testPause*4/5 {
				t.Fatal("the deadline has passed")
			}
			last = now
		}
	}
	if os.Getenv(clockVariable) == "real" {
		sleep(t)
		return
	}
	time.Sleep(testPause / 2) // so that the process meets a pause, and must continue after it
	synctest.Test(t, sleep)
}

func TestCatchesRace(t *testing.T) {
	for clock, want := range map[string]int{"real": 1, "virtual": 0} {
		var output, advice strings.Builder
		cmd := exec.Command(os.Args[0], "-test.run=^TestDeadline$")
		cmd.Env = append(os.Environ(), clockVariable+"="+clock)
		cmd.Stdout = &output
		status := schedule{seed: 7, pause: testPause, gap: testPause / 2}.run(cmd, &advice)
		isCaught := strings.Contains(output.String(), "deadline has passed")
		hasSeed := strings.Contains(advice.String(), "-seed 7 ")
		if status != want || isCaught != (want == 1) || hasSeed != isCaught {
			t.Errorf("%s clock: exit status %d, want %d\n%s%s", clock, status, want, &output, &advice)
		}
	}
}
