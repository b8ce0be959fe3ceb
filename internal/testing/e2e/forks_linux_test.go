// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testing/testrelease"
	"evensong/replicated"
)

// A state directory is restored from a copy, and a majority goes on without an acknowledged order. When the daemon with
// that order returns, all agree again, its program learns of that, and the order is kept and reported.
func TestRestoredDirectory(t *testing.T) {
	beginners := map[string]string{"before the raise": testrelease.WithData, "newest rules": ""}
	for rules, commit := range beginners {
		t.Run(rules, func(t *testing.T) {
			t.Parallel()
			bin := ""
			if commit != "" {
				bin = released(t, commit)
			}
			restoreDirectory(t, newOperator(t, 3, bin))
		})
	}
}

func restoreDirectory(t *testing.T, o *operator) {
	a, b, c := o.daemons[0], o.daemons[1], o.daemons[2]
	o.bin = cmp.Or(a.bin, setup.binary) // the present commands refuse a daemon before 0.8.0
	o.until(a, "", "kv put orders/0 first")
	o.stop(a, b, c)
	o.bin = setup.binary
	a.bin = ""
	b.bin = ""
	c.bin = ""
	if err := os.CopyFS(a.path(".backup"), os.DirFS(a.path(".state"))); err != nil {
		t.Fatal(err)
	}
	o.start(a, c)
	o.until(a, "", "kv put orders/1 paid")
	before := o.token(a)
	orders := openMap[string](o.ctx, t, o.open(o.ctx, "unix:"+c.socket(), "main"), "orders")
	o.stop(a, c)

	o.move(a, ".backup", ".state")
	if err := os.RemoveAll(a.path(".state") + "/identity"); err != nil { // as on a device, the daemon notices nothing
		t.Fatal(err)
	}
	o.start(a, b)
	o.until(b, "", "kv put orders/2 later")
	o.start(c)
	o.whole()
	for _, d := range o.daemons {
		if out := o.until(d, "later", "kv list orders"); strings.Contains(out, "paid") {
			t.Errorf("%s has the lost order:\n%s", d.name, out)
		}
		o.until(d, "UPDATES MAY BE LOST at d3", "status")
	}
	o.awaitStopped(orders)
	if after := o.token(a); after <= before {
		t.Errorf("the token %d follows %d", after, before)
	}

	o.stop(c)
	o.start(c)
	o.until(c, "evensong data acknowledge", "status")
	o.until(a, "evensong data acknowledge", "doctor")
	status, err := c.report()
	if err != nil || len(status.Data.Notices) != 1 {
		t.Fatalf("the notices after a restart: %+v, %v", status.Data.Notices, err)
	}
	o.until(c, "paid", "data export --all --dir "+status.Data.Notices[0].Path)
	o.until(a, "on the host of d3", "data acknowledge")
	o.until(c, "acknowledged", "data acknowledge")
	for out := "LOST"; strings.Contains(out, "LOST"); {
		out = o.until(a, "accepts updates", "status")
	}
}

// awaitStopped waits until a program learns that its copy of a map is invalid.
func (o *operator) awaitStopped(m *replicated.Map[string]) {
	o.t.Helper()
	for {
		_, err := m.Get(o.ctx, "1")
		if errors.Is(err, replicated.ErrStopped) {
			return
		}
		if o.ctx.Err() != nil {
			o.t.Fatalf("a program goes on with its copy: %v", err)
		}
	}
}

// The log of a voter loses its end while the only other voter with those updates is away. The data waits for that one.
func TestLogLosesItsEnd(t *testing.T) {
	t.Parallel()
	o := newOperator(t, 3, "")
	a, b, c := o.daemons[0], o.daemons[1], o.daemons[2]
	o.stop(b)
	o.until(a, "", "kv put orders/1 paid")
	a.kill()
	c.kill()
	o.cutLog(a)
	for range 2 { // the doubt outlasts a restart
		o.stop(slices.DeleteFunc([]*daemon{a, b}, func(d *daemon) bool { return !d.running() })...)
		o.start(a, b)
		o.until(b, "the log of d1 is a restored or moved copy, or has lost its end, as after a loss of power, "+
			"or its ring number; start d3", "status")
		o.until(b, "doubtful", "data recover")
	}
	o.start(c)
	o.whole()
	o.until(b, "paid", "kv get orders/1")
	if out := o.until(a, "accepts updates", "status"); strings.Contains(out, "LOST") || strings.Contains(out, "damage") {
		t.Errorf("nothing is lost, and the status is:\n%s", out)
	}
}

// A voter that has lost its ring number waits for all voters, until it has adopted a log.
func TestVoterLosesRingNumber(t *testing.T) {
	t.Parallel()
	o := newOperator(t, 3, "")
	a, b := o.daemons[0], o.daemons[1]
	c := o.daemons[2]
	o.until(a, "", "kv put orders/1 paid")
	o.stop(a, b, c)
	err := os.Remove(a.files("ring")[0])
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // the doubt outlasts a restart
		o.start(a, b)
		o.until(b, "or its ring number; start d3", "status")
		o.stop(a, b)
	}
	o.start(a, b, c)
	o.whole()
	o.stop(a, b, c)
	o.start(a, b)
	o.until(a, "paid", "kv get orders/1")
}

// cutLog removes the last bytes of the last record of a daemon that does not run, and the filler after it.
func (o *operator) cutLog(d *daemon) {
	o.t.Helper()
	newest := slices.Max(d.files("data/log-*"))
	b, err := os.ReadFile(newest)
	if err == nil {
		const markerAt, lengthAt, headBytes = 24, 64, 80 // see package wal
		last := bytes.LastIndex(b, b[markerAt:][:8])
		err = os.Truncate(newest, int64(last)+headBytes+int64(binary.BigEndian.Uint64(b[last+lengthAt:]))-3)
	}
	if err != nil {
		o.t.Fatal(err)
	}
}

// A lone voter loses its last update. It goes on and reports that, and a program that has seen the update is told.
func TestLoneVoterLosesItsEnd(t *testing.T) {
	t.Parallel()
	o := newOperator(t, 1, "")
	a := o.daemons[0]
	s := o.open(o.ctx, "unix:"+a.socket(), "main")
	orders := openMap[string](o.ctx, t, s, "orders")
	err := orders.Put(o.ctx, "1", "paid")
	if err != nil {
		t.Fatal(err)
	}
	a.kill()
	o.cutLog(a)
	a.start()
	o.until(a, "UPDATES MAY BE LOST", "status")
	o.awaitStopped(orders)
	if orders, err = replicated.OpenMap[string](o.ctx, s, "orders"); err == nil {
		err = orders.Put(o.ctx, "2", "later")
	}
	if err != nil {
		t.Errorf("the program cannot begin again: %v", err)
	}
}

// Fencing tokens grow across a start without the volume, also after an operator has renamed old data.
func TestTokensWithoutVolume(t *testing.T) {
	t.Parallel()
	o := newOperator(t, 3, "")
	a, b, c := o.daemons[0], o.daemons[1], o.daemons[2]
	tokens := []uint64{o.token(a)}
	for round := range 2 {
		o.stop(a, b, c)
		for _, d := range o.daemons {
			o.move(d, ".state", ".volume")
		}
		o.start(a, b, c)
		tokens = append(tokens, o.token(b))
		o.stop(a, b, c)
		for _, d := range o.daemons {
			o.move(d, ".volume", ".state")
		}
		o.start(a)
		if round == 0 {
			o.until(a, "", "data recover --from d1 --yes")
		}
		o.start(b, c)
		o.whole()
		tokens = append(tokens, o.token(c))
	}
	if !slices.IsSorted(tokens) {
		t.Errorf("the tokens are %v", tokens)
	}
}
