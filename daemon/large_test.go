// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"cmp"
	"errors"
	"maps"
	"net/netip"
	"net/rpc"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testport"
	"evensong/replicated"
)

// Three embedded members keep a large state machine through a kill during a snapshot, a wiped member, a restart of all
// and restores. Each member writes whenever it has a copy. EVENSONG_MACHINE_MIB sets the size of the state.
func TestLargeMachine(t *testing.T) {
	testlong.Test(t, "processes with megabytes of data")
	c := newShelfCluster(t, must(strconv.Atoi(cmp.Or(os.Getenv("EVENSONG_MACHINE_MIB"), "2"))))
	c.start(0, 1, 2)
	c.settings.IsNew = false

	var name []byte
	c.until("half a snapshot of the full state", func() bool {
		name, _ = os.ReadFile(c.settings.HangFile) // missing until then
		return len(name) > 0
	})
	writer := int(name[0] - 'a')
	c.kill(writer)
	c.until("a snapshot of another member", func() bool {
		var first, second int64
		c.call((writer+1)%3, "Snapshots", true, &first)
		c.call((writer+2)%3, "Snapshots", true, &second)
		return first+second > 0
	})
	c.pause.Store(int64(250 * time.Millisecond))
	c.start(writer)
	c.verify("a kill during a snapshot")

	c.kill(2)
	check(os.RemoveAll(filepath.Join(c.dir, "c")))
	c.start(2)
	c.verify("a wiped member")

	c.kill(0, 1, 2)
	c.start(0, 1, 2)
	c.verify("a restart of all")
	var restored int
	c.call(0, "Restored", true, &restored)
	if restored < c.settings.Blocks {
		t.Errorf("the snapshot has only %d of %d blocks", restored, c.settings.Blocks)
	}

	c.restore()
	c.kill(0, 1, 2)
}

// shelfCluster has three processes with a ShelfMember each.
type shelfCluster struct {
	t        *testing.T
	dir      string
	settings ShelfSettings
	began    time.Time
	patience time.Duration // for one step
	members  [3]*shelfProcess

	pause   atomic.Int64 // between two operations of a member
	mayStop atomic.Bool  // an import replaces the machine
	lastID  atomic.Uint64
	mu      sync.Mutex
	indexes map[uint64]int // of the acknowledged operations, by ID
}

type shelfProcess struct {
	*testcluster.Process
	client  *rpc.Client
	address string // empty: its space is in memory
	writing sync.WaitGroup
	written atomic.Int64
}

func newShelfCluster(t *testing.T, mebibytes int) *shelfCluster {
	c := &shelfCluster{t: t, dir: t.TempDir(), began: time.Now(), indexes: map[uint64]int{}}
	c.patience = time.Minute + time.Duration(mebibytes)*2*time.Second
	c.settings = ShelfSettings{
		Peers:  []netip.AddrPort{testport.Addr(t), testport.Addr(t), testport.Addr(t)},
		Blocks: mebibytes << 20 / blockBytes, IsNew: true, HangFile: filepath.Join(c.dir, "hang"),
	}
	c.pause.Store(int64(100*time.Millisecond) / int64(mebibytes))
	c.lastID.Store(1 << 63) // so that the blocks are not UTF-8, which an export would try to escape
	return c
}

func (c *shelfCluster) until(what string, ok func() bool) {
	c.t.Helper()
	for end := time.Now().Add(c.patience); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) || c.t.Failed() {
			c.t.Fatal("gave up waiting for ", what)
		}
	}
}

// hasError reports whether the error of a member names another one. Package rpc carries only the text.
func hasError(err, target error) bool {
	return err != nil && strings.Contains(err.Error(), target.Error())
}

func isOutage(err error) bool {
	return hasError(err, replicated.ErrNoMajority) || hasError(err, replicated.ErrUnknown)
}

// call calls a method of a member, and repeats it during an outage.
func (c *shelfCluster) call(i int, method string, argument, result any) {
	c.t.Helper()
	var err error
	c.until(method, func() bool {
		p := c.members[i]
		defer time.AfterFunc(c.patience, p.Kill).Stop()
		err = p.client.Call("ShelfMember."+method, argument, result)
		return !isOutage(err)
	})
	if err != nil {
		c.t.Fatalf("%s at member %d: %v", method, i, err)
	}
}

// start starts members, and lets them write. The last member of the cluster uses the socket of its daemon.
func (c *shelfCluster) start(members ...int) {
	c.t.Helper()
	for _, i := range members {
		cmd := testcluster.Command([]string{must(os.Executable())}, memberVariable+"=1")
		p := &shelfProcess{client: rpc.NewClient(pipes{must(cmd.StdoutPipe()), must(cmd.StdinPipe())})}
		c.t.Cleanup(p.writing.Wait)
		p.Process = testcluster.Launch(c.t, cmd)
		c.members[i] = p
		s := c.settings
		s.Name = "abc"[i : i+1]
		s.StateDir = filepath.Join(c.dir, s.Name)
		s.Bind = s.Peers[i]
		c.call(i, "Start", s, &p.address)
		if i < 2 {
			p.address = ""
		}
	}
	c.open(members...)
}

func (c *shelfCluster) open(members ...int) {
	c.t.Helper()
	for _, i := range members {
		c.until("a complete member", func() bool {
			var s Status
			c.call(i, "Status", true, &s)
			return s.Complete
		})
		p := c.members[i]
		c.call(i, "Open", p.address, nil)
		p.writing.Go(func() { c.write(p) })
	}
}

// write sends operations until the process or its copy ends.
func (c *shelfCluster) write(p *shelfProcess) {
	for {
		var index int
		id := c.lastID.Add(1)
		err := p.client.Call("ShelfMember.Do", id, &index)
		_, isAlive := errors.AsType[rpc.ServerError](err)
		switch {
		case err == nil:
			c.mu.Lock()
			c.indexes[id] = index
			c.mu.Unlock()
			p.written.Add(1)
		case isOutage(err):
		case !isAlive, c.mayStop.Load() && hasError(err, replicated.ErrStopped):
			return
		default:
			c.t.Errorf("operation %d: %v", id, err)
			return
		}
		time.Sleep(time.Duration(c.pause.Load()))
	}
}

func (c *shelfCluster) kill(members ...int) {
	for _, i := range members {
		status, err := c.members[i].Status()
		if err == nil { // only Linux has it
			c.t.Logf("%v: member %d had a peak RSS of %d MiB", c.elapsed(), i, status["VmHWM"]>>20)
		}
		c.members[i].Kill()
	}
}

func (c *shelfCluster) elapsed() time.Duration { return time.Since(c.began).Round(time.Second) }

func (c *shelfCluster) acknowledged() map[uint64]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.indexes)
}

// verify checks that each member writes, and has each acknowledged operation once and at its index. It returns the IDs.
func (c *shelfCluster) verify(after string) (ids []uint64) {
	c.t.Helper()
	for i, p := range c.members {
		written := p.written.Load()
		c.until("operations after "+after, func() bool { return p.written.Load() > written+1 })
		want := c.acknowledged()
		for index, id := range ids { // of the previous member
			want[id] = index
		}
		c.call(i, "Read", true, &ids)
		for id, index := range want {
			if index >= len(ids) || ids[index] != id {
				c.t.Fatalf("after %s, member %d lacks operation %d at index %d", after, i, id, index)
			}
		}
		if len(slices.Compact(slices.Sorted(slices.Values(ids)))) != len(ids) {
			c.t.Fatalf("after %s, member %d has an operation twice", after, i)
		}
	}
	c.t.Logf("%v: all members have %d operations after %s", c.elapsed(), len(ids), after)
	return ids
}

// restore goes back to a backup, by both kinds of import.
func (c *shelfCluster) restore() {
	path := filepath.Join(c.dir, "backup")
	saved := c.acknowledged()
	c.call(0, "Export", path, nil)
	lastSaved := c.lastID.Load()
	c.verify("an export")
	for _, o := range []ImportOptions{{Exact: true}, {Replace: true}} {
		c.mayStop.Store(true)
		c.call(1, "Import", ShelfImport{path, o}, nil)
		for _, p := range c.members {
			late := time.AfterFunc(c.patience, p.Kill)
			p.writing.Wait()
			late.Stop()
		}
		c.mayStop.Store(false)
		c.indexes = maps.Clone(saved)
		lastUndone := c.lastID.Load()
		c.open(0, 1, 2)
		isUndone := func(id uint64) bool { return id > lastSaved && id <= lastUndone }
		if slices.ContainsFunc(c.verify("a restore"), isUndone) {
			c.t.Fatalf("%+v keeps an operation that followed the export", o)
		}
	}
}
