// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"errors"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// configFor returns a configuration that ignores all results.
func configFor(path string) Config {
	return Config{
		Path: path, Stats: new(Stats),
		Stored: func(uint64, error) {}, Repaired: func(string) {}, VotersFailed: func(error) {},
	}
}

// TestParentsSynced: each directory on the way to a new state directory is synced, and only a failing disk is an error.
func TestParentsSynced(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(top)
	results := map[error]error{nil: nil, syscall.EACCES: nil, syscall.EINVAL: nil, syscall.EIO: syscall.EIO}
	for answer, want := range results {
		var synced []string
		err := syncParents(filepath.Join("a", "b")+"/", func(dir string) error {
			synced = append(synced, dir)
			return answer
		})
		parents := []string{filepath.Join(top, "a"), top, filepath.Dir(top)}
		if !errors.Is(err, want) || (err == nil && !slices.Equal(synced[:3], parents)) {
			t.Errorf("sync answers %v: got %v after %q", answer, err, synced)
		}
	}
}

// Writes that wait for the disk become one, never lower the number, and are all answered.
func TestStoreCombinesWrites(t *testing.T) {
	d, err := Open(configFor(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	answers := make(chan uint64, 10)
	d.cfg.Stored = func(id uint64, err error) {
		if err != nil {
			t.Error(err)
		}
		answers <- id
	}
	for i, seq := range []uint64{5, 9, 7} {
		d.StoreRing(uint64(i), seq)
	}
	go d.Run()
	for i := range uint64(3) {
		if id := <-answers; id != i {
			t.Errorf("answer %d, want %d", id, i)
		}
	}
	d.StoreRing(3, 6)
	if id := <-answers; id != 3 {
		t.Errorf("answer %d, want 3", id)
	}
	d.Close()
	if n := d.cfg.Stats.Writes.Load(); n != 1 {
		t.Errorf("%d writes, want 1", n)
	}
	if seq, err := ReadRing(d.cfg.Path); seq != 9 || err != nil {
		t.Errorf("stored %d, %v; want 9", seq, err)
	}
}

// A disk that does not answer does not keep the daemon from ending.
func TestStoreHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, err := Open(configFor(t.TempDir()))
		if err != nil {
			t.Fatal(err)
		}
		answer := make(chan struct{})
		d.cfg.Stored = func(uint64, error) { <-answer }
		go d.Run()
		d.StoreRing(1, 5)
		synctest.Wait()
		begin := time.Now()
		d.Close()
		if took := time.Since(begin); took != storeEnd {
			t.Errorf("the end took %v, want %v", took, storeEnd)
		}
		close(answer)
		<-d.done
	})
}
