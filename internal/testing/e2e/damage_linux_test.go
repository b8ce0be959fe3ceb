// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/internal/proto/replica"
	"evensong/internal/server/wal"
)

// complaintAboutDisk says why the files of a daemon are not whole.
func (d *daemon) complaintAboutDisk() string {
	mem, err := wal.Read(wal.Folder(filepath.Join(d.path(".state"), "data")))
	if err != nil || mem == nil || mem.Health != replica.Sound || len(d.files("ring", "id", "data/bounds")) != 3 {
		return fmt.Sprintf("the disk of %s is not whole: %v, %v", d.name, err, d.files("*", "data/*"))
	}
	return ""
}

var harmNames = []string{"flip", "cut", "remove", "empty", "older copy"}

// harm damages a file, and reports whether it differs afterwards. older is an earlier content.
func harm(t *testing.T, r *rand.Rand, how, path string, older []byte) bool {
	t.Helper()
	b, err := os.ReadFile(path)
	if len(b) == 0 {
		return false // the daemon has removed it
	}
	switch at := r.IntN(len(b)); how {
	case "flip":
		var f *os.File
		if f, err = os.OpenFile(path, os.O_WRONLY, 0); err == nil {
			_, err = f.WriteAt([]byte{b[at] ^ 1<<r.IntN(8)}, int64(at))
			f.Close()
		}
	case "cut":
		err = os.Truncate(path, int64(at))
	case "remove":
		err = os.Remove(path)
	case "empty":
		err = os.Truncate(path, 0)
	case "older copy":
		if slices.Equal(b, older) {
			return false
		}
		err = os.WriteFile(path, older, 0o600)
	}
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return err == nil
}

// TestDamagedFiles damages a random file of one daemon in each round. The cluster is whole again without an operator,
// and has all acknowledged updates. EVENSONG_E2E_DAMAGES is the number of rounds, and EVENSONG_E2E_SEED repeats their
// choices. Several clusters share the rounds, because a running daemon reads its files only every 10 s.
func TestDamagedFiles(t *testing.T) {
	t.Parallel()
	rounds := number(t, "EVENSONG_E2E_DAMAGES", 6)
	seed := number(t, "EVENSONG_E2E_SEED", 1)
	clusters := min(rounds, 2+rounds/40, 6)
	var all sync.WaitGroup
	for i := range clusters {
		all.Go(func() {
			t.Run(fmt.Sprint(i), func(t *testing.T) {
				k, r := newKeepers(t, 3+i%2*2), rand.New(rand.NewPCG(uint64(seed), uint64(i)))
				k.begin()
				for round := i; round < rounds; round += clusters {
					if round/clusters%10 == 1 {
						k.snapshots()
					}
					t.Logf("seed %d, round %d: %s", seed, round, k.damageOne(r))
				}
				k.restartAll()
			})
		})
	}
	all.Wait()
}

// damageOne damages one file, and waits for the repair. It returns a description of the damage.
func (k *keepers) damageOne(r *rand.Rand) (story string) {
	d, other := k.daemons[r.IntN(len(k.daemons))], k.daemons[0]
	if d == other {
		other = k.daemons[1]
	}
	older := map[string][]byte{}
	patterns := []string{"ring", "id", "data/bounds", "data/log-*", "data/log-*", "data/snapshot-*[0-9a-f]", "data/lineage-*[0-9a-f]"}
	for _, path := range d.files(patterns...) {
		older[path], _ = os.ReadFile(path)
	}
	k.add(d, 1+r.IntN(5))
	when := []string{"after a kill", "after a stop", "while it runs"}[r.IntN(3)]
	switch when {
	case "after a kill":
		d.kill()
	case "after a stop":
		d.stop()
	}
	repairs := d.repairs()
	for story == "" {
		files, how := d.files(patterns[r.IntN(len(patterns))]), harmNames[r.IntN(len(harmNames))]
		if len(files) == 0 {
			continue
		}
		path := files[r.IntN(len(files))]
		if harm(k.t, r, how, path, older[path]) {
			story = fmt.Sprintf("%s of %d: %s, %s, %s", d.name, len(k.daemons), filepath.Base(path), how, when)
		}
	}
	defer func() {
		if k.t.Failed() {
			k.t.Log("the last round: ", story)
		}
	}()
	if r.IntN(2) == 0 {
		k.add(other, 1+r.IntN(5))
	}
	// A new snapshot may make the damaged file useless before the daemon reads it.
	for end := time.Now().Add(15 * time.Second); d.running() && d.repairs() == repairs && time.Now().Before(end); {
		time.Sleep(50 * time.Millisecond)
	}
	d.start()
	k.whole()
	k.eventually(d.complaintAboutDisk)
	k.add(d, 1)
	if notices := d.files("data.replaced-*", "data.unconfirmed-*"); len(notices) > 0 {
		k.fatalf("an operator must look at %v", notices)
	}
	return story
}

// repairs counts the repairs in the log of a daemon.
func (d *daemon) repairs() int {
	log := d.logged()
	return strings.Count(log, "is whole again\"") + strings.Count(log, "has repaired it")
}

// restartAll shows that each disk has all updates.
func (k *keepers) restartAll() {
	k.t.Helper()
	for _, d := range k.daemons {
		d.stop()
	}
	for _, d := range k.daemons {
		out, err := exec.Command(setup.binary, "data", "export", "--all", "--dir", d.path(".state")).CombinedOutput()
		if want := fmt.Sprintf(`{"counter":"n","value":%d}`, k.acked); err != nil || !strings.Contains(string(out), want) {
			k.fatalf("the disk of %s lacks %s: %v\n%.1000s", d.name, want, err, out)
		}
		d.start()
	}
	k.whole()
	for _, d := range k.daemons {
		k.add(d, 1)
		if d.said("damaged") {
			k.fatalf("%s has found damage", d.name)
		}
	}
}

// TestNoEmptyData damages the log of all daemons, or of the voter of two. The daemons serve groups, and begin no empty
// data, also after another restart. EVENSONG_E2E_LOSSES is the number of rounds for each cluster.
func TestNoEmptyData(t *testing.T) {
	enabled(t) // the names of the subtests differ from run to run
	t.Parallel()
	rounds := number(t, "EVENSONG_E2E_LOSSES", 1)
	seed := number(t, "EVENSONG_E2E_SEED", 1)
	r := rand.New(rand.NewPCG(uint64(seed), 0))
	for round := range rounds {
		for _, c := range []struct{ daemons, damaged int }{{1, 1}, {2, 1}, {2, 2}, {3, 3}} {
			t.Run(fmt.Sprintf("seed=%d,round=%d,%dof%d", seed, round, c.damaged, c.daemons), func(t *testing.T) {
				newKeepers(t, c.daemons).loseLogs(r, c.damaged)
			})
		}
	}
}

func (k *keepers) loseLogs(r *rand.Rand, damaged int) {
	k.begin()
	older := map[string][]byte{}
	for _, d := range k.daemons {
		for _, path := range d.files("data/log-*") {
			older[path], _ = os.ReadFile(path)
		}
	}
	k.add(k.daemons[0], 5)
	for _, d := range k.daemons {
		d.stop()
	}
	for _, d := range k.daemons[:damaged] {
		// Damage is harmless if a later record repeats the damaged one.
		for d.complaintAboutDisk() == "" {
			files := d.files("data/log-*")
			path := files[r.IntN(len(files))]
			harm(k.t, r, harmNames[r.IntN(len(harmNames))], path, older[path])
		}
	}
	for range 2 {
		k.start(k.daemons...)
		k.eventually(func() string {
			// Only when all daemons have compared their data can an operator choose a copy.
			out := k.daemons[0].tool("data", "recover")
			if slices.ContainsFunc(k.daemons, func(d *daemon) bool { return !strings.Contains(out, "\n"+d.name+" ") }) {
				return "the daemons do not wait for an operator: " + out
			}
			return ""
		})
		for i, d := range k.daemons {
			if out, err := exec.Command(setup.binary, "pub", "-s", "unix:"+d.socket(), "news", "hello").CombinedOutput(); err != nil {
				k.fatalf("%s serves no groups: %v: %s", d.name, err, out)
			}
			if out := d.tool("data", "voters"); strings.Contains(out, " yes") || (d.complaintAboutDisk() != "") != (i < damaged) {
				k.fatalf("%s has begun data: %s", d.name, out)
			}
		}
		for _, d := range k.daemons {
			d.kill()
		}
	}
}
