// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"evensong/client"
	"evensong/replicated"
)

// smallDisks returns a running cluster of three. The first daemons have disks of 32 MB.
func smallDisks(t *testing.T, small int) *keepers {
	t.Helper()
	k := newKeepers(t, 3)
	for _, d := range k.daemons[:small] {
		mountState(d, "-t", "tmpfs", "-o", "size=32m", "none")
	}
	k.begin()
	return k
}

var largeValue = strings.Repeat("x", 900_000)

// fill puts up to most large values, until the daemons refuse one. It returns the number of accepted values.
func (k *keepers) fill(most int) (n int) {
	k.t.Helper()
	k.withMap(func(ctx context.Context, m *replicated.Map[string]) error {
		for ; n < most; n++ {
			err := m.Put(ctx, fmt.Sprint(n), largeValue)
			if errors.Is(err, replicated.ErrFull) && strings.Contains(err.Error(), "disks") {
				return nil
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	return n
}

// remove deletes the values from one number up to another.
func (k *keepers) remove(from, to int) {
	k.t.Helper()
	k.withMap(func(ctx context.Context, m *replicated.Map[string]) (err error) {
		for i := from; i < to && err == nil; i++ {
			err = m.Delete(ctx, fmt.Sprint(i))
		}
		return err
	})
}

// worksWhileFull restarts a daemon twice. Locks, reads and deletes work, and the client of a group keeps its session.
func (k *keepers) worksWhileFull() {
	k.t.Helper()
	ctx, cancel := context.WithTimeout(k.t.Context(), 2*time.Minute)
	defer cancel()
	c, err := client.Dial(ctx, "unix:"+k.daemons[0].socket())
	if err != nil {
		k.fatalf("%v", err)
	}
	defer c.Close()
	for i, end := range []func(*daemon){(*daemon).kill, (*daemon).stop} {
		end(k.daemons[2])
		k.daemons[2].start()
		k.whole()
		k.with(k.daemons[0], func(ctx context.Context, s *replicated.Space) error {
			n, err := s.Counter("n").Get(ctx)
			if n != k.acked {
				return fmt.Errorf("the counter is %d (%v), want %d", n, err, k.acked)
			}
			return s.Lock(ctx, "job", func(context.Context, replicated.Token) error { return nil })
		})
		k.remove(i, i+1)
	}
	for _, d := range k.daemons {
		if d.said("ring number") {
			k.fatalf("%s could not store a ring number", d.name)
		}
	}
	if err = c.Join(ctx, "news"); err == nil {
		_, err = c.Next(ctx)
	}
	if err != nil {
		k.fatalf("the client of a group: %v", err)
	}
}

func (k *keepers) awaitRoom() {
	k.t.Helper()
	k.eventually(func() string {
		if out := k.daemons[0].tool("data", "voters", "-o", "json"); strings.Contains(out, "is full") {
			return out
		}
		return ""
	})
}

// TestDisksFilledByData: the daemons refuse updates in time, and get room again after deletes.
func TestDisksFilledByData(t *testing.T) {
	t.Parallel()
	k := smallDisks(t, 3)
	k.add(k.daemons[0], 1)
	for range 3 {
		n := k.fill(40)
		if n < 8 || n == 40 {
			k.fatalf("the daemons have taken %d values", n)
		}
		k.worksWhileFull()
		k.remove(0, n)
		k.awaitRoom()
		k.eventually(func() string {
			d := k.daemons[0]
			if d.bytes() > 8<<20 {
				return fmt.Sprint("the files stay: ", d.files("data/*"))
			}
			return ""
		})
		k.add(k.daemons[0], 1)
	}
	k.restartAll()
}

func (d *daemon) bytes() (n int64) {
	for _, path := range d.files("data/*") {
		if info, err := os.Stat(path); err == nil {
			n += info.Size()
		}
	}
	return n
}

// TestDisksFilledAtOnce: a program sends more than the disks hold, and waits for no answer.
func TestDisksFilledAtOnce(t *testing.T) {
	t.Parallel()
	k := smallDisks(t, 3)
	k.with(k.daemons[0], func(ctx context.Context, s *replicated.Space) error {
		m, err := replicated.OpenMap[string](ctx, s, "large")
		for i := 0; i < 60 && err == nil; i++ {
			err = m.PutAsync(ctx, fmt.Sprint(i), largeValue)
		}
		if err = errors.Join(err, s.Flush(ctx)); !errors.Is(err, replicated.ErrFull) {
			return fmt.Errorf("got %v, want ErrFull", err)
		}
		return nil
	})
	k.remove(0, 60)
	k.awaitRoom()
	k.add(k.daemons[0], 1)
}

// TestDisksFilledByOthers: another program takes the last byte of all disks.
func TestDisksFilledByOthers(t *testing.T) {
	t.Parallel()
	k := smallDisks(t, 3)
	k.add(k.daemons[0], 1)
	for _, d := range k.daemons {
		d.fillDisk(32 << 20)
	}
	k.worksWhileFull()
	if n := k.fill(1); n > 0 {
		k.fatalf("the daemons have taken a value")
	}
	for _, d := range k.daemons {
		os.Remove(filepath.Join(d.path(".state"), "other"))
	}
	k.awaitRoom()
	k.add(k.daemons[0], 1)
	k.restartAll()
}

// TestOneDiskTooSmall: the majority goes on, and the daemon with the full disk catches up after deletes.
func TestOneDiskTooSmall(t *testing.T) {
	t.Parallel()
	k := smallDisks(t, 1)
	if n := k.fill(45); n < 45 {
		k.fatalf("the daemons have taken only %d values", n)
	}
	k.eventually(func() string {
		return unless(k.daemons[0].said("cannot write replicated data"), "the small disk is not full")
	})
	k.remove(5, 45)
	k.awaitRoom()
	k.daemons[2].kill() // the others are a majority only if the first one writes
	k.add(k.daemons[0], 1)
	k.daemons[2].start()
	k.whole()
	k.restartAll()
}

// fillDisk lets another program take the last byte of the daemon's disk, which has so many bytes.
func (d *daemon) fillDisk(size int) {
	d.c.t.Helper()
	err := os.WriteFile(filepath.Join(d.path(".state"), "other"), make([]byte, size), 0o600)
	if !errors.Is(err, syscall.ENOSPC) {
		d.c.t.Fatal("the disk is not full: ", err)
	}
}
