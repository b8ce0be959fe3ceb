// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/testing/testrelease"
)

// Daemons of a release and of this source take turns on the same directories, and no daemon reports damage. From 0.2.0
// on, etcd's clients work too. From 0.3.0 on, etcd's users stay.
func TestDataOfRelease(t *testing.T) {
	t.Parallel()
	testrelease.Run(t, testrelease.Since(testrelease.WithData), func(t *testing.T, commit string) {
		t.Parallel()
		old := released(t, commit)
		begin := func(t *testing.T) *operator {
			t.Parallel()
			k := newKeepers(t, 3)
			k.withEtcd = commit != testrelease.WithData
			o := k.operate(old)
			if hasUsers(commit) {
				o.addEtcdUser()
			}
			return o
		}
		t.Run("one by one", func(t *testing.T) { replaceOneByOne(t, begin(t), commit) })
		t.Run("all at once", func(t *testing.T) {
			o := begin(t)
			replaceAllAtOnce(o, old)
			if hasUsers(commit) {
				o.begin()
				o.wantEtcdUser()
			}
		})
	})
}

// wantNoDamage checks that a daemon has logged no damage, and has kept no copy of its data.
func (o *operator) wantNoDamage(d *daemon) {
	o.t.Helper()
	kept := d.files("data.*")
	if d.said("damaged") || len(kept) > 0 {
		o.fatalf("%s has found damage, or has kept a copy: %v", d.name, kept)
	}
}

// replaceAllAtOnce stops or kills all daemons, and starts them with the other release. Both releases write snapshots.
// A killed daemon of this source leaves filler in its log, which the release must ignore.
func replaceAllAtOnce(o *operator, old string) {
	store := etcdUser{operator: o}
	for turn := range 6 {
		for _, d := range o.daemons {
			d.bin = []string{old, ""}[turn%2]
		}
		o.begin()
		if turn == 1 || turn == 2 {
			o.snapshots()
		}
		o.add(o.daemons[0], 3)
		store.work()
		for i, d := range o.daemons {
			o.wantNoDamage(d)
			if (turn/2+i)%2 == 0 {
				d.stop()
			}
			d.kill()
		}
	}
}

// replaceOneByOne replaces the daemons while programs of both releases work. Then an operator upgrades the data.
func replaceOneByOne(t *testing.T, o *operator, commit string) {
	old, store := released(t, commit), etcdUser{operator: o}
	a, c := o.daemons[0], o.daemons[2]
	value := filepath.Join(o.dir, "value")
	if err := os.WriteFile(value, []byte(strings.Repeat("x", 900_000)), 0o600); err != nil {
		t.Fatal(err)
	}
	token, visits := uint64(0), 0
	work := func() {
		for _, o.bin = range []string{old, setup.binary} {
			for _, d := range o.daemons {
				o.until(d, "", "kv add visits")
				visits++
			}
			next := o.token(a)
			if next <= token {
				t.Errorf("the token %d follows %d", next, token)
			}
			token = next
		}
		store.work()
	}
	replace := func(d *daemon, bin string) {
		o.wantNoDamage(d)
		o.stop(d)
		d.bin = bin
		d.start()
		o.whole()
		work()
	}
	for turn, bin := range []string{"", old, ""} {
		for range 20 { // so that the daemons write a snapshot
			put := exec.CommandContext(o.ctx, "sh", "-c", `"$0" kv put -s "$1" big/k - <"$2"`, old, "unix:"+a.socket(), value)
			if out, err := put.CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		}
		replace(a, bin)
		if bin == "" && !hasNewestRules(commit) {
			o.until(a, "older release", "data upgrade --yes")
		}
		if bin == "" && commit == testrelease.WithData {
			o.until(a, "the daemons do not compare their logs", "status")
		}
		if turn < 2 { // in a mixed ring, a daemon copies the snapshot of the other release
			o.wantNoDamage(a)
			a.wipe()
			a.start()
			o.whole()
			work()
		}
		replace(o.daemons[1], bin)
		replace(c, bin)
	}
	healthy := "you can go back"
	if hasNewestRules(commit) {
		healthy = "accepts updates"
	}
	for _, d := range o.daemons {
		out := o.until(d, healthy, "status")
		if strings.Contains(out, "LOST") || strings.Contains(out, "damage") {
			t.Errorf("%s says:\n%s", d.name, out)
		}
		o.wantNoDamage(d)
	}

	backup := filepath.Join(o.dir, "backup")
	o.bin = old
	o.until(a, "", "data export -f "+backup)
	o.bin = setup.binary
	o.until(a, fmt.Sprint("format version ", data.Rules), "data upgrade --yes")
	o.until(c, "you cannot go back", "status")
	o.until(a, "", "data import --space again "+backup)
	if got := o.until(c, "", "kv get --space again visits"); got != strconv.Itoa(visits) {
		t.Errorf("the backup has %s visits, want %d", got, visits)
	}
	replace(a, "") // with raised versions
	if hasUsers(commit) {
		o.wantEtcdUser()
	}
	o.stop(c)
	c.bin = old
	c.start()
	if hasNewestRules(commit) {
		o.whole()
		o.until(c, strconv.Itoa(visits), "kv get visits")
		return
	}
	o.until(c, "needs a later release", "status")
}
