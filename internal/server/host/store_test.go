// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"log/slog"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/membership"
)

func TestRingFile(t *testing.T) {
	dir := t.TempDir()
	if seq, err := readRing(dir); seq != 0 || err != nil {
		t.Fatalf("nothing stored: %d, %v", seq, err)
	}
	for _, want := range []uint64{1, 7, math.MaxUint64} {
		if err := writeRing(dir, want); err != nil {
			t.Fatal(err)
		}
		if seq, err := readRing(dir); seq != want || err != nil {
			t.Fatalf("got %d, %v; want %d", seq, err, want)
		}
	}
	if es, _ := os.ReadDir(dir); len(es) != 1 {
		t.Errorf("%d files, want 1: %v", len(es), es)
	}
}

// Every way to cut or change the file is noticed: a number read wrongly could be lower than one that others know.
func TestDamagedRingFile(t *testing.T) {
	dir := t.TempDir()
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
		if seq, err := decodeRing(b); err != errDamaged {
			t.Errorf("%q read as %d, %v", b, seq, err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, ringFile), []byte("evensong ring 2 5 crc32c 00000000\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Start(Config{Transport: local(LoopAuto).Transport, StateDir: dir}, func(Boot) (Machine, error) { return &echo{}, nil })
	if err == nil || strings.Contains(err.Error(), "is damaged") || !strings.Contains(err.Error(), "newer release") {
		t.Errorf("start over a newer file: %v", err)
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

func TestStableStorage(t *testing.T) {
	forEachLoop(t, func(t *testing.T, cfg Config) {
		dir := filepath.Join(t.TempDir(), "state")
		cfg.StateDir = dir
		m := &echo{}
		h := start(t, cfg, m)
		if _, err := Start(cfg, func(Boot) (Machine, error) { return &echo{}, nil }); err == nil || !strings.Contains(err.Error(), "another daemon") {
			t.Errorf("two daemons with one state: %v", err)
		}
		u, err := net.DialUDP("udp4", nil, net.UDPAddrFromAddrPort(h.Addr()))
		if err != nil {
			t.Fatal(err)
		}
		defer u.Close()
		for range 5 {
			u.Write([]byte("store"))
		}
		eventually(t, h, "stored", func() bool { return len(m.stored) == 5 })
		do(t, h, func() {
			for id, err := range m.stored {
				if err != nil {
					t.Errorf("store %d: %v", id, err)
				}
			}
		})
		// A failing disk is reported, not hidden.
		if os.Getuid() == 0 {
			err = os.Rename(dir, dir+".gone") // a removal would race with the daemon's other files
		} else {
			err = os.Chmod(dir, 0o500)
			t.Cleanup(func() { _ = os.Chmod(dir, 0o700) }) // otherwise the removal of the directory fails
		}
		if err != nil {
			t.Fatal(err)
		}
		u.Write([]byte("store"))
		eventually(t, h, "failed", func() bool { return m.stored[6] != nil })
		if h.Stats().StoreErrors.Load() != 1 {
			t.Errorf("StoreErrors = %d", h.Stats().StoreErrors.Load())
		}
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestStoredNumberComesBack(t *testing.T) {
	dir := t.TempDir()
	if err := writeRing(dir, 41); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "ring.tmp123"), []byte("torn"), 0o600); err != nil {
		t.Fatal(err)
	}
	var boot Boot
	h, err := Start(Config{Transport: local(LoopAuto).Transport, StateDir: dir}, func(b Boot) (Machine, error) {
		boot = b
		return &echo{}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	if boot.RingSeq != 41 || !boot.Stable || boot.Addr != h.Addr() {
		t.Errorf("boot %+v", boot)
	}
	if _, err := os.Stat(filepath.Join(dir, "ring.tmp123")); err == nil {
		t.Error("the torn file is still there")
	}
}

// A number that no cluster reaches by counting would take the others with it.
func TestStoredNumberNearTheEnd(t *testing.T) {
	for _, seq := range []uint64{math.MaxUint64, math.MaxUint64 - 200, membership.MaxStoredRing + 1} {
		dir := t.TempDir()
		if err := writeRing(dir, seq); err != nil {
			t.Fatal(err)
		}
		_, err := Start(Config{Transport: local(LoopAuto).Transport, StateDir: dir}, func(Boot) (Machine, error) { return &echo{}, nil })
		if err == nil || !strings.Contains(err.Error(), filepath.Join(dir, ringFile)) || !strings.Contains(err.Error(), "remove this file") {
			t.Errorf("start with %d: %v", seq, err)
		}
		if got, err := readRing(dir); got != seq || err != nil {
			t.Errorf("the file holds %d, %v after it", got, err)
		}
	}
}

// TestStateDirectoryMade: a wrong path of the state directory does not go unnoticed.
func TestStateDirectoryMade(t *testing.T) {
	var log bytes.Buffer
	cfg := local(LoopAuto)
	cfg.StateDir, cfg.Logger = filepath.Join(t.TempDir(), "a", "typo"), slog.New(slog.NewTextHandler(&log, nil))
	for _, want := range []bool{true, false} {
		log.Reset()
		start(t, cfg, &echo{}).Close()
		if got := strings.Contains(log.String(), "state directory created") && strings.Contains(log.String(), "path="+cfg.StateDir); got != want {
			t.Errorf("said: %v, want %v\n%s", got, want, &log)
		}
	}
}

// TestParentsSynced: each directory on the way to a new state directory is synced, and only a failing disk is an error.
func TestParentsSynced(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(top)
	for answer, want := range map[error]error{nil: nil, syscall.EACCES: nil, syscall.EINVAL: nil, syscall.EIO: syscall.EIO} {
		var synced []string
		err := syncParents(filepath.Join("a", "b")+"/", func(dir string) error {
			synced = append(synced, dir)
			return answer
		})
		if err != want || err == nil && !slices.Equal(synced[:3], []string{filepath.Join(top, "a"), top, filepath.Dir(top)}) {
			t.Errorf("sync answers %v: got %v after %q", answer, err, synced)
		}
	}
}

// Writes that wait for the disk become one, never lower the number, and are all answered.
func TestStoreCombinesWrites(t *testing.T) {
	var stats Stats
	s, err := openStore(t.TempDir(), &stats)
	if err != nil {
		t.Fatal(err)
	}
	answers := make(chan uint64, 10)
	s.stored = func(id uint64, err error) {
		if err != nil {
			t.Error(err)
		}
		answers <- id
	}
	for i, seq := range []uint64{5, 9, 7} {
		s.put(storeJob{ID: uint64(i), RingSeq: seq})
	}
	go s.run()
	for i := range uint64(3) {
		if id := <-answers; id != i {
			t.Errorf("answer %d, want %d", id, i)
		}
	}
	s.put(storeJob{ID: 3, RingSeq: 6})
	if id := <-answers; id != 3 {
		t.Errorf("answer %d, want 3", id)
	}
	s.close()
	if n := stats.Stores.Load(); n != 1 {
		t.Errorf("%d writes, want 1", n)
	}
	if seq, err := readRing(s.dir); seq != 9 || err != nil {
		t.Errorf("stored %d, %v; want 9", seq, err)
	}
}

// A disk that does not answer does not keep the daemon from ending.
func TestStoreHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := openStore(t.TempDir(), new(Stats))
		if err != nil {
			t.Fatal(err)
		}
		answer := make(chan struct{})
		s.stored = func(uint64, error) { <-answer }
		go s.run()
		s.put(storeJob{ID: 1, RingSeq: 5})
		synctest.Wait()
		begin := time.Now()
		s.close()
		if took := time.Since(begin); took != storeEnd {
			t.Errorf("the end took %v, want %v", took, storeEnd)
		}
		close(answer)
		<-s.done
	})
}

func TestWatchdog(t *testing.T) {
	var stats Stats
	stop, late := make(chan struct{}), make(chan time.Duration, 1)
	done := make(chan struct{})
	w := newWatchdog(func() time.Duration { return 0 }, &stats, func(d time.Duration) {
		select {
		case late <- d:
		default:
		}
	})
	go func() {
		defer close(done)
		// Every nap is a little too long for this limit.
		w.run(stop)
	}()
	if d := <-late; d <= 0 {
		t.Errorf("late by %v", d)
	}
	close(stop)
	<-done
	if stats.Stalls() == 0 || stats.LongestStall() < stats.LastStall() || stats.LastStall() <= 0 {
		t.Errorf("stalls %d, longest %v, last %v", stats.Stalls(), stats.LongestStall(), stats.LastStall())
	}
}

// TestWatchdogRests: while the loop is idle the watchdog has no timer, and afterwards it watches again.
func TestWatchdogRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stats Stats
		var naps, lates atomic.Int64
		w := newWatchdog(func() time.Duration { naps.Add(1); return 100 * time.Millisecond }, &stats, func(time.Duration) { lates.Add(1) })
		stop := make(chan struct{})
		go w.run(stop)
		for range 3 {
			time.Sleep(time.Second + time.Millisecond)
			if n := naps.Load(); n < 10 {
				t.Errorf("%d naps in a second", n)
			}
			w.rest()
			time.Sleep(time.Second)
			naps.Store(0)
			time.Sleep(time.Minute)
			if n := naps.Load(); n != 0 {
				t.Errorf("%d naps in a minute of rest", n)
			}
			w.work()
			w.work()
		}
		w.rest()
		w.overslept(time.Second)
		if lates.Load() != 1 || stats.Stalls() != 1 || stats.LastStall() != time.Second || stats.LongestStall() != time.Second {
			t.Errorf("%d stalls, the last of %v, the longest of %v", stats.Stalls(), stats.LastStall(), stats.LongestStall())
		}
		close(stop)
	})
}
