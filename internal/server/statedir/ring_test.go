// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"evensong/internal/proto/membership"
)

// Every way to cut or change the file is noticed: a number read wrongly could be lower than one that others know.
func TestDamagedRingFile(t *testing.T) {
	whole := encodeRing(123456)
	var bad [][]byte
	for i := range whole {
		bad = append(bad, whole[:i])
		for bit := range 8 {
			b := append([]byte(nil), whole...)
			b[i] ^= 1 << bit
			bad = append(bad, b)
		}
	}
	bad = append(bad, append(append([]byte(nil), whole...), '\n'), make([]byte, len(whole)))
	for _, b := range bad {
		if seq, err := decodeRing(b); !errors.Is(err, errDamaged) {
			t.Errorf("%q read as %d, %v", b, seq, err)
		}
	}
}

func FuzzRingFile(f *testing.F) {
	f.Add(encodeRing(1))
	f.Add(encodeID(1))
	f.Add([]byte("evensong ring 1 01 crc32c 00000000\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if seq, err := decodeRing(b); err == nil && string(encodeRing(seq)) != string(b) {
			t.Errorf("%q accepted as %d", b, seq)
		}
		if id, err := decodeID(b); err == nil && string(encodeID(id)) != string(b) {
			t.Errorf("%q accepted as %d", b, id)
		}
	})
}

// A number that no cluster reaches by counting would take the others with it.
func TestStoredNumberNearTheEnd(t *testing.T) {
	for _, seq := range []uint64{math.MaxUint64, math.MaxUint64 - 200, membership.MaxStoredRing + 1} {
		dir := t.TempDir()
		if err := writeRing(dir, seq); err != nil {
			t.Fatal(err)
		}
		if files, _ := os.ReadDir(dir); len(files) != 1 {
			t.Errorf("the write has left the files %v", files)
		}
		_, err := Open(configFor(dir))
		if err == nil || !strings.Contains(err.Error(), filepath.Join(dir, RingFile)) ||
			!strings.Contains(err.Error(), "remove this file") {
			t.Errorf("start with %d: %v", seq, err)
		}
		if got, err := ReadRing(dir); got != seq || err != nil {
			t.Errorf("the file holds %d, %v after it", got, err)
		}
	}
}
