// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"evensong/internal/testing/testrelease"
)

// A releasedDisk is a directory after a random history of writes, faults and crashes.
type releasedDisk struct {
	Writers  string // the releases that have taken turns
	Files    map[string][]byte
	Readings map[string]string // of release 0.8.0, by the segment that is removed before; empty: none
}

// The segmented log is frozen: this source reads a directory as release 0.8.0 does, also without one of its segments.
// Release 0.7.0 has written some directories, and leaves the list of segments missing or outdated.
// Never change the file.
func TestLogsAsReleased(t *testing.T) {
	file, err := os.Open("testdata/6dbe0fd1.json.gz")
	must(t, err)
	defer file.Close()
	text, err := gzip.NewReader(file)
	must(t, err)
	var disks []releasedDisk
	err = json.NewDecoder(text).Decode(&disks)
	if err != nil || len(disks) == 0 {
		t.Fatalf("%d directories: %v", len(disks), err)
	}
	for i, released := range disks {
		for lost, want := range released.Readings {
			d := newDisk(nil)
			for name, content := range released.Files {
				if name != lost {
					d.put(name, content)
				}
			}
			_, health, s := openHere(t, d)
			got := fmt.Sprint(health, " ", s)
			if got != want {
				t.Errorf("FROZEN: directory %d of %s, without %q:\n got %s\nwant %s", i, released.Writers, lost, got, want)
			}
		}
	}
}

// The file "segments" is frozen: this source names and writes it as release 0.8.0 does.
func TestSegmentsAsReleased(t *testing.T) {
	d := newDisk(nil)
	l, _ := reopen(t, d)
	l.segments = []segment{{first: 1, marker: 2}, {first: 300, marker: 1 << 63}}
	must(t, l.writeSegments())
	file, err := readFile(d, segmentsFile)
	must(t, err)
	testrelease.Frozen(t, testrelease.WithLarge, segmentsFile, file)
}
