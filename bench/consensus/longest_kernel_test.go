// SPDX-License-Identifier: Apache-2.0

//go:build bars

package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestTraceSeesEachSync needs root and Linux with tracepoints:
//
//	go test -C bench -tags bars -run TestTrace ./consensus
func TestTraceSeesEachSync(t *testing.T) {
	trace, err := sharedTrace()
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for _, syncs := range []int{3, 0, 1} {
		stop, begin := trace.start(), time.Now()
		for range syncs {
			if err := file.Sync(); err != nil {
				t.Fatal(err)
			}
		}
		took := time.Since(begin)
		events, err := stop()
		own := 0
		for _, e := range events {
			if e.process == os.Getpid() {
				own++
			}
		}
		longest := longestSync(events, []int{os.Getpid()}, 0)
		if err != nil || own != 2*syncs || longest > took || (longest > 0) != (syncs > 0) {
			t.Errorf("%d syncs in %v: %d events, the longest sync took %v, %v", syncs, took, own, longest, err)
		}
	}
}
