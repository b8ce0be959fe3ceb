// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testrelease"
)

// released is the path of a release's program.
func released(t *testing.T, commit string) string {
	t.Helper()
	enabled(t)
	return testrelease.Program(t, commit, testrelease.Daemon)
}

// previous is the program of the only release with which this source shares a ring.
func previous(t *testing.T) string { return released(t, testrelease.Previous) }

// TestRollingUpgrade replaces the daemons of the previous release one by one, and goes back.
func TestRollingUpgrade(t *testing.T) {
	t.Run("groups", rollGroups)
	t.Run("old rules", rollOldRules)
	t.Run("in memory", rollInMemory)
}

// In a busy ring, programs at the other daemons lose no message, get none twice, and see only the program of the
// replaced daemon leave and return. In the end, all programs have the same list. EVENSONG_E2E_UPGRADES is how often the
// three daemons are replaced.
func rollGroups(t *testing.T) {
	old := previous(t)
	c := newCluster(t, 3)
	var ledgers []*ledger
	for i, d := range c.daemons {
		d.bin = old
		d.stateInMemory()
		d.start()
		c.addMember(d, "c"+d.name, room, usual[1+i%2])
	}
	c.settled(20 * time.Second)
	for i, d := range c.daemons {
		ledgers = append(ledgers, c.addLedger(d, "l"+d.name, []string{"", "evensong://"}[i%2]))
	}
	c.foundBook(ledgers)
	stop := make(chan struct{})
	var senders sync.WaitGroup
	for _, m := range c.members { // in all groups, for the checkers
		senders.Go(func() {
			level := []client.Service{client.Agreed, client.Safe, client.FIFO, client.Reliable, client.Causal}
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				case <-time.After(20 * time.Millisecond):
				}
				m.multicast(level[i%len(level)], 0, 100+i*137%5000, usual[i%3])
			}
		})
	}

	begin := time.Now()
	times := number(t, "EVENSONG_E2E_UPGRADES", 2)
	for k := range times {
		for i, d := range c.daemons {
			if d.bin = ""; k%2 == 1 {
				d.bin = old
			}
			c.replace(d, (3*k+i)%4 == 3, ledgers[i], ledgers)
		}
	}
	took := time.Since(begin)

	close(stop)
	senders.Wait()
	var appended, unsaved uint64
	for _, l := range ledgers {
		l.still()
	}
	for _, l := range ledgers {
		c.until(l.user+" has all entries", func() bool { return l.has(ledgers) })
		appended += l.sent
		unsaved += l.unsaved
		if !reflect.DeepEqual(l.list, ledgers[0].list) {
			t.Errorf("%s has the list %v, %s has %v", l.user, l.list, ledgers[0].user, ledgers[0].list)
		}
	}
	t.Logf("%d daemons replaced in %v; %d entries; %d more had been handed over to daemons that left", 3*times, took.Round(time.Millisecond), appended, unsaved)
	for _, l := range ledgers {
		l.stop()
	}
	c.judge(20 * time.Second)
}

// stateInMemory puts the daemon's state directory into memory. So a busy disk delays no ring.
func (d *daemon) stateInMemory() {
	t := d.c.t
	dir, err := os.MkdirTemp("/dev/shm", testcluster.NewName())
	if err != nil {
		t.Logf("the state of %s stays on disk: %v", d.name, err)
		return
	}
	t.Cleanup(func() {
		d.kill()
		os.RemoveAll(dir)
	})
	if err := os.Symlink(dir, d.path(".state")); err != nil {
		t.Fatal(err)
	}
}

// replace ends a daemon in order or by kill -9, starts its next program, and waits until all clients have returned to
// their daemons. The others change their configuration twice, for the end and for the start, or once if they notice
// both together.
func (c *cluster) replace(d *daemon, kill bool, mover *ledger, ledgers []*ledger) {
	c.t.Helper()
	begin := time.Now()
	for _, l := range ledgers {
		l.mu.Lock()
		l.mover = mover.user
		l.mu.Unlock()
	}
	lost := mover.lastSession()
	if kill {
		d.kill()
	} else {
		d.stop()
	}
	d.start()
	c.settled(20 * time.Second)
	// The mover may not have noticed yet that its daemon was killed.
	c.until(mover.user+" has moved", func() bool { return mover.readyAfter(lost) })
	c.until(mover.user+" is at home again", func() bool {
		if mover.ready() && !mover.at(d) { // also if its daemon did not answer in time, and it moved on
			mover.goHome()
		}
		return mover.ready() && mover.at(d)
	})
	at := mover.entries()
	c.until("a hundred entries more at each ledger", func() bool {
		return !slices.ContainsFunc(ledgers, func(l *ledger) bool { return l.entries() < at+100 })
	})
	for _, o := range c.daemons {
		if n, _ := o.installed(begin); o != d && n != 2 && !(kill && n == 1) {
			c.t.Errorf("%s installed %d configurations while %s was replaced, want 2; stalls: %v", o.name, n, d.name, c.stalls(begin))
		}
	}
}

// Clients of both releases work at daemons of both, in one ring: the Go client by the commands pub and sub, the Python
// client by its own tests.
func TestClientsOfBothReleases(t *testing.T) {
	t.Parallel()
	old := previous(t)
	c := newCluster(t, 2)
	c.daemons[0].bin = old
	c.started()
	run := func(program string, at *daemon, scheme, input string, args ...string) (wait func() string) {
		cmd := exec.Command(program, append(args, "--server", scheme+"unix:"+at.socket())...)
		var out, trouble bytes.Buffer
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &out, &trouble
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		return func() string {
			if err := cmd.Wait(); err != nil {
				t.Errorf("%v: %v\n%s", cmd.Args, err, trouble.String())
			}
			return out.String()
		}
	}

	const lines = 100
	var subs, pubs []func() string
	for _, program := range []string{old, setup.binary} {
		for i, d := range c.daemons {
			subs = append(subs, run(program, d, []string{"", "evensong://"}[i], "", "sub", "red", "-o", "raw", "--count", strconv.Itoa(4*lines), "--timeout", "20s"))
		}
	}
	watcher := c.addMember(c.daemons[0], "watcher", "red")
	c.until("all receivers are in the group", func() bool {
		watcher.mu.Lock()
		defer watcher.mu.Unlock()
		v := watcher.current["red"]
		return v != nil && len(v.Members) == len(subs)+1
	})
	for k, program := range []string{old, setup.binary} {
		for i, d := range c.daemons {
			var input strings.Builder
			for n := range lines {
				fmt.Fprintf(&input, "%d of client %d at %s\n", n, k, d.name)
			}
			pubs = append(pubs, run(program, d, []string{"evensong://", ""}[i], input.String(), "pub", "red", "--service", []string{"agreed", "safe"}[k]))
		}
	}
	for _, wait := range pubs {
		wait()
	}
	first := ""
	for i, wait := range subs {
		got := wait()
		if n := strings.Count(got, "\n"); n != 4*lines {
			t.Errorf("receiver %d has %d messages, want %d", i, n, 4*lines)
		}
		if first = cmp.Or(first, got); got != first {
			t.Errorf("receiver %d has another order than the first", i)
		}
	}

	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("NOT RUN: the Python client: ", err)
	}
	for _, source := range []string{testrelease.Source(t, testrelease.Previous), filepath.Join("..", "..", "..")} {
		cmd := exec.Command(python, "-m", "unittest", "test_evensong.TestSessions")
		cmd.Dir = filepath.Join(source, "clients", "python")
		cmd.Env = append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1", "EVENSONG_DAEMONS=unix:"+c.daemons[0].socket()+",unix:"+c.daemons[1].socket())
		if out, err := cmd.CombinedOutput(); err != nil || bytes.Contains(out, []byte("skipped")) {
			t.Errorf("the Python client of %s: %v\n%s", source, err, out)
		} else {
			t.Logf("%s: %s", source, bytes.TrimSpace(out))
		}
	}
}
