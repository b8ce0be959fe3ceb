// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/machines"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

// The owner of a growing machine is warned before snapshots fail, and continues by raising the limit.
func TestGrowingMachine(t *testing.T) {
	testlong.Test(t, "large data")
	synctest.Test(t, func(t *testing.T) {
		var f albumFaults
		outgrow(t, f.newAlbum)
		outgrow(t, f.newFrozen)
	})
}

func outgrow[M machine[string, int]](t *testing.T, fresh func() M) {
	const limit = 16 << 20
	c := newCluster(t, 1).shortMaxLog()
	c.SetLimit(limit)
	o := openAlbum(t, c.open(), fresh)
	pages := 0
	for problemText(o.space) == "" {
		pages = addPages(t, o, 1)
	}
	if got := problemText(o.space); o.HasSnapshotError() || pages*len(page) < limit/3 {
		t.Errorf("FULL: the first problem comes at %d pages: %s", pages, got)
	}
	_, err := o.Do(t.Context(), page)
	for ; err == nil; pages++ {
		_, err = o.Do(t.Context(), page)
	}
	if !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "raise DataLimit") {
		t.Error(err)
	}
	c.SetLimit(4 * limit)
	time.Sleep(2 * machines.BudgetInterval)
	if got := problemText(o.space); got != "" {
		t.Errorf("FULL: with a higher limit: %s", got)
	}
	if n := addPages(t, openAlbum(t, c.open(), fresh), 1); n != pages+1 {
		t.Errorf("LOST: a new copy has %d pages, want %d", n, pages+1)
	}
}

// A long log is no sign that a new copy is slow.
func TestNewCopyOfLongLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f albumFaults
		c := newCluster(t, 1)
		c.limits.MaxQueued = 4 * len(page)
		addPages(t, openAlbum(t, c.open(), f.newAlbum), 10)
		if n := addPages(t, openAlbum(t, c.open(), f.newAlbum), 1); n != 11 {
			t.Errorf("LOST: a new copy has %d pages", n)
		}
	})
}

// The pieces of a crashed writer cause no warning.
func TestOrphanedPieces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f albumFaults
		c := newCluster(t, 1)
		c.SetLimit(4 << 20)
		o := openAlbum(t, c.open(), f.newAlbum)
		addPages(t, o, 17)
		for i := range 8 {
			orphan := piece(o.Usage().Base+1, i, make([]byte, machines.PieceBytes))
			must(t, errorOf(o.space.inside.Host().Transact(t.Context(), nil, []update.Write{orphan})))
		}
		time.Sleep(2 * machines.BudgetInterval)
		if got := problemText(o.space); got != "" || c.Size() > 2*minLog {
			t.Errorf("FULL: the space has %d bytes: %s", c.Size(), got)
		}
		openAlbum(t, c.open(), f.newAlbum)
	})
}

// A machine that has filled the data continues when an operation has made its state smaller.
func TestShrinkingInFullData(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.SetLimit(4 << 20)
		o := openAlbum(t, c.open(), new(albumFaults).newAlbum)
		var err error
		for err == nil {
			_, err = o.Do(t.Context(), page)
			synctest.Wait()
		}
		time.Sleep(machines.SnapshotPause)
		_, err = o.Do(t.Context(), "")
		if n := addPages(t, o, 2); n != 2 || err != nil || problemText(o.space) != "" {
			t.Errorf("FULL: %d pages: %v; %s", n, err, problemText(o.space))
		}
	})
}

// A machine that is too small for regular measurements also notices a raised limit.
func TestSmallMachineInFullData(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.SetLimit(1 << 20)
		o := openAlbum(t, c.open(), new(albumFaults).newAlbum)
		var err error
		for err == nil {
			_, err = o.Do(t.Context(), page)
		}
		before := problemText(o.space)
		c.SetLimit(8 << 20)
		time.Sleep(2 * machines.BudgetInterval)
		if after := problemText(o.space); before == "" || after != "" {
			t.Errorf("FULL: the problem is %q, and with a higher limit %q", before, after)
		}
	})
}
