// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"reflect"
	"testing"

	"evensong/internal/proto/lineage"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testrelease"
)

// The files "terms-*" are frozen: this source names, writes and reads them as release 0.7.0 does.
func TestTermsAsReleased(t *testing.T) {
	const checksum = 0x01020304
	snapshot, want := snapshotID{5, 200}, replica.Lineage{Family: 2, From: 3}
	for p := range update.Position(129) { // one more than the file "lineage-*" takes
		want.Origins = append(want.Origins, lineage.Origin{Position: 3 + p, Hash: 9})
	}
	written, read := newDisk(nil), newDisk(nil)
	writer, _ := reopen(t, written)
	reader, _ := reopen(t, read)
	must(t, writer.writeLineage(snapshot, checksum, want))
	for _, name := range []string{snapshot.lineageName(), snapshot.termsName()} {
		file, err := readFile(written, name)
		must(t, err)
		read.put(name, testrelease.Frozen(t, testrelease.WithTCP, name, file))
	}
	got, err := reader.readLineage(snapshot, checksum)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("FROZEN: %v:\n got %+v\nwant %+v", err, got, want)
	}
}
