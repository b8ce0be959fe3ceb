// SPDX-License-Identifier: Apache-2.0

package backlog

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"reflect"
	"testing"

	"evensong/internal/proto/disklog"
	"evensong/internal/testing/testseed"
)

func small(t *testing.T) *Backlog {
	b, err := New(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	b.memoryBytes = 1 << 10
	return b
}

func stepOf(i, size int) Step {
	s := Step{Point: disklog.Point{Index: uint64(i), Chain: ^uint64(i), Version: i % 3}, Updates: uint64(2 * i)}
	if size > 0 {
		s.Entry, s.Operations = bytes.Repeat([]byte{byte(i)}, size), 1+i%200
	}
	return s
}

// The steps keep their order through memory and both files.
func TestOrder(t *testing.T) {
	for seed := range testseed.Of(t, 5, 200) {
		b, rnd := small(t), rand.New(rand.NewPCG(seed, 0))
		var want []Step
		for pushed := 0; pushed < 2000 || len(want) > 0; {
			if pushed < 2000 && (len(want) == 0 || rnd.IntN(2) == 0) {
				var steps []Step
				for range 1 + rnd.IntN(40) {
					steps = append(steps, stepOf(pushed, rnd.IntN(3)*rnd.IntN(200)))
					pushed++
				}
				want = append(want, steps...)
				err := b.Push(steps)
				if err != nil {
					t.Fatal(err)
				}
				continue
			}
			got, err := b.Take(nil, nil)
			if err != nil || !reflect.DeepEqual(got, want[:len(got)]) {
				t.Fatalf("%d steps from index %d differ: %v", len(got), want[0].Index, err)
			}
			want = want[len(got):]
		}
	}
}

// A store that always lags needs bounded memory and files, and a store that stops meets the limit.
func TestBounds(t *testing.T) {
	b := small(t)
	b.maxBytes = 16 << 20
	steps := []Step{stepOf(1, 1<<20)}
	lag := 0
	for range 40 {
		for ; lag < 8; lag++ {
			err := b.Push(steps)
			if err != nil {
				t.Fatal(err)
			}
		}
		got, _ := b.Take(nil, nil)
		lag -= len(got)
		if b.bytes > maxBatchBytes || b.older.end+b.newer.end > 17<<20 {
			t.Fatalf("BOUNDED: %d bytes in memory, and %d in files", b.bytes, b.older.end+b.newer.end)
		}
	}
	var err error
	for i := 0; err == nil && i < 20; i++ {
		err = b.Push(steps)
	}
	if !errors.Is(err, ErrFull) {
		t.Errorf("a backlog above its limit returns %v", err)
	}
}

func TestDamage(t *testing.T) {
	for _, offset := range []int64{0, 4, 20, headerBytes + 5} {
		b := small(t)
		b.memoryBytes = 0
		err := b.Push([]Step{stepOf(1, 10)})
		if err == nil {
			_, err = b.newer.file.WriteAt([]byte{0x55}, offset)
		}
		if err != nil {
			t.Fatal(err)
		}
		got, err := b.Take(nil, nil)
		if !errors.Is(err, errDamaged) {
			t.Errorf("damage at %d gives %v, %v", offset, got, err)
		}
	}
}

func TestLeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	err := os.WriteFile(dir+"/"+filePrefix+"1", nil, 0o600)
	b, failure := New(dir)
	if err != nil || failure != nil {
		t.Fatal(err, failure)
	}
	b.Close()
	left, _ := os.ReadDir(dir)
	if len(left) > 0 {
		t.Errorf("the directory has %v", left)
	}
}

func FuzzStep(f *testing.F) {
	s := stepOf(7, 3)
	header := headerOf(&s)
	f.Add(append(header[:], s.Entry...))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := readStep(bytes.NewReader(b))
		header := headerOf(&s)
		if err == nil && !bytes.HasPrefix(b, append(header[:], s.Entry...)) {
			t.Errorf("%x gives %+v", b, s)
		}
	})
}
