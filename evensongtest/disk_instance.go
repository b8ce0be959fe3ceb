// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/shared/statecodec"
	"evensong/replicated"
)

const (
	// storeHangTime without the end of any call of a store fails the test.
	storeHangTime = 30 * time.Second
	// crashAttempts bounds the attempts to copy files that the store changes in the background.
	crashAttempts = 20
)

// diskMethods is the part of a DiskMachine that has no type parameters.
type diskMethods interface {
	Resume() (string, error)
	Commit(string) error
	Sync() error
	Freeze() func(io.Writer) error
	Restore(io.Reader) error
}

// A diskCheck compares stores with the first one. It keeps its first error, after which it calls no store but to close
// it. So an experiment reads as a list of steps.
type diskCheck struct {
	root           string
	open           func(dir string) (diskMethods, error)
	read           func(diskMethods) (any, error)
	apply          func(x *diskInstance, at replicated.Moment, operation []byte) (any, error)
	createUnmarked func(dir string) error
	fillDisk       func(diskMethods) error
	operations     [][]byte
	foreign        *foreignHost

	stops    []int          // numbers of operations, from none to all, at which the first store has committed
	data     map[int][]byte // of the first store at each stop
	results  [][]byte       // of the first store
	recorded time.Time      // when the first store has ended
	opened   []*diskInstance
	dirs     int // directories so far

	mu      sync.Mutex // guards the fields below
	err     error
	cause   string   // explains an error of the running experiment
	running []string // the calls of stores
	calls   int      // that have ended
}

// explain sets the cause for the errors of the next steps.
func (c *diskCheck) explain(cause string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cause = cause
}

// fail keeps an error, unless it is nil or there is an earlier one.
func (c *diskCheck) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil || c.err != nil {
		return
	}
	c.err = fmt.Errorf("%w\n%s", err, c.cause)
	if d, ok := errors.AsType[*difference](err); ok {
		c.err = because(d, c.cause)
	}
}

func (c *diskCheck) failure() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// try calls the user's code where watch can see it, and turns a panic into an error.
func (c *diskCheck) try(name string, call func() error) (err error) {
	c.mu.Lock()
	c.running = append(c.running, name)
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		i := slices.Index(c.running, name)
		c.running = slices.Delete(c.running, i, i+1)
		c.calls++
		if err != nil {
			err = fmt.Errorf("%s: %w", name, err)
		}
	}()
	defer statecodec.Catch(&err)
	return call()
}

// must is try for a call that has to succeed.
func (c *diskCheck) must(name string, call func() error) {
	if c.failure() == nil {
		c.fail(c.try(name, call))
	}
}

// watch runs experiments until one fails. If a store hangs, it leaves their goroutine behind.
func (c *diskCheck) watch(experiments ...func()) {
	done := inBackground(func() {
		for _, experiment := range experiments {
			if c.failure() == nil {
				experiment()
				c.closeAll()
			}
		}
	})
	for before := -1; ; {
		c.mu.Lock()
		calls, running := c.calls, slices.Clone(c.running)
		c.mu.Unlock()
		if calls == before && len(running) > 0 {
			c.fail(fmt.Errorf("these calls have not returned for %v: %q", storeHangTime, running))
			return
		}
		before = calls
		select {
		case <-done:
			return
		case <-time.After(storeHangTime):
		}
	}
}

// inBackground returns a channel that closes when a function has ended.
func inBackground(run func()) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		run()
	}()
	return done
}

// A diskInstance is an open store.
type diskInstance struct {
	*diskCheck
	dir       string
	store     diskMethods // nil: it is closed
	done      int         // operations, including those of the open transaction
	committed int         // operations
	source    rand.PCG
	isAbroad  bool // it has another time zone
	isFull    bool // its writes fail, so Close may fail too
}

// markOf returns the mark after so many operations. Its length varies, as that of real marks does.
func markOf(done int) string {
	point := disklog.Point{Index: uint64(done), Chain: 0x9e3779b97f4a7c15 >> (done % 5 * 12)}
	return disklog.Mark{ID: 0xd15c, Epoch: 1, Point: point}.String()
}

func (c *diskCheck) newDir() string {
	c.dirs++
	dir := filepath.Join(c.root, fmt.Sprint(c.dirs))
	if c.failure() == nil {
		c.fail(os.Mkdir(dir, 0o700))
	}
	return dir
}

func (c *diskCheck) openIn(dir string) *diskInstance {
	x := &diskInstance{diskCheck: c, dir: dir}
	c.opened = append(c.opened, x)
	c.must("Open", func() error {
		store, err := c.open(dir)
		if err == nil {
			x.store = store
		}
		return err
	})
	return x
}

// newStore returns an empty store.
func (c *diskCheck) newStore() *diskInstance {
	x := c.openIn(c.newDir())
	mark := x.resume()
	if mark != "" {
		c.fail(fmt.Errorf("a new store in an empty directory has the mark %q, and not an empty one", mark))
	}
	return x
}

// storeAt returns a store that has committed the operations up to a stop.
func (c *diskCheck) storeAt(stop int) *diskInstance {
	x := c.newStore()
	x.commitAt(stop)
	return x
}

func (x *diskInstance) close() {
	err := x.try("Close", func() error {
		switch store := x.store.(type) {
		case io.Closer:
			return store.Close()
		case interface{ Close() }:
			store.Close()
		}
		return nil
	})
	x.store = nil
	if !x.isFull {
		x.fail(err)
	}
}

// closeAll closes and removes the stores of an experiment.
func (c *diskCheck) closeAll() {
	for _, x := range c.opened {
		if x.store != nil && x.done != x.committed {
			_ = x.try("Resume", func() error { // Close may wait for the open transaction
				_, err := x.store.Resume()
				return err
			})
		}
		x.close()
	}
	for _, x := range c.opened {
		_ = os.RemoveAll(x.dir) // the end of the test tries again
	}
	c.opened = nil
}

func (x *diskInstance) resume() (mark string) {
	x.must("Resume", func() (err error) {
		mark, err = x.store.Resume()
		x.done = x.committed
		return err
	})
	return mark
}

// tryStep performs the next operation, and compares its result. It returns the error of Apply.
func (x *diskInstance) tryStep() error {
	i := x.done
	x.done++
	name := fmt.Sprintf("operation %d, %.100s", i+1, x.operations[i])
	var result any
	err := x.try(name, func() (err error) {
		result, err = x.apply(x, momentOf(i, versionOf(x.store), &x.source), x.operations[i])
		return err
	})
	if err != nil {
		return err
	}
	b, err := json.Marshal(result)
	if x.isAbroad {
		err = cmp.Or(err, checkZones("the result", result))
	}
	if err != nil {
		x.fail(fmt.Errorf("%s: %w", name, err))
	}
	if i == len(x.results) { // this is the first store
		x.results = append(x.results, b)
	}
	x.fail(differ(name+": the results differ", x.results[i], b))
	return nil
}

// advance performs operations in the open transaction until the store has done so many.
func (x *diskInstance) advance(done int) {
	for x.done < done && x.failure() == nil {
		x.fail(x.tryStep())
	}
}

func (x *diskInstance) commitAt(done int) {
	x.advance(done)
	x.must("Commit", func() error {
		x.committed = done
		return x.store.Commit(markOf(done))
	})
}

func (x *diskInstance) sync() { x.must("Sync", func() error { return x.store.Sync() }) }

func (x *diskInstance) contents() (b []byte) {
	x.must("Read", func() error {
		data, err := x.read(x.store)
		if err == nil {
			b, err = json.Marshal(data)
		}
		return err
	})
	return b
}

// compare checks the data of a store that has committed the operations up to a stop.
func (x *diskInstance) compare() {
	what := fmt.Sprintf("the data differs after %d operations", x.committed)
	x.fail(differ(what, x.data[x.committed], x.contents()))
}

// expect checks that Resume returns the mark of a stop in a range, and that the data matches it. If the range begins
// with noCommit, the store may also be empty.
func (x *diskInstance) expect(first, last int) {
	mark := x.resume()
	i := slices.IndexFunc(x.stops, func(stop int) bool { return first <= stop && stop <= last && markOf(stop) == mark })
	switch {
	case i >= 0:
		x.committed = x.stops[i]
	case mark == "" && first == noCommit:
		x.committed = 0
	case last == noCommit:
		x.fail(fmt.Errorf("the mark is %q, and not empty", mark))
	default:
		x.fail(fmt.Errorf("the mark is %q, and not %q", mark, markOf(last)))
	}
	x.done = x.committed
	x.compare()
}

// noCommit stands for the stop of an empty store.
const noCommit = -1

// finish performs the remaining operations, which shows state that Read does not return.
func (x *diskInstance) finish() {
	x.commitAt(len(x.operations))
	x.compare()
}

// crashed opens a copy of the store's files, which is what a killed program leaves behind.
func (x *diskInstance) crashed() *diskInstance {
	if x.failure() != nil {
		return x
	}
	var err error
	for range crashAttempts {
		dir, before := x.newDir(), listFiles(x.dir)
		err = os.CopyFS(dir, os.DirFS(x.dir))
		if err == nil && listFiles(x.dir) == before {
			return x.openIn(dir)
		}
		time.Sleep(settleStep)
	}
	x.fail(fmt.Errorf("copy the files of the store: %w", cmp.Or(err, errRestless)))
	return x
}

var errRestless = fmt.Errorf("they have changed during each of %d attempts", crashAttempts)

// listFiles returns a text that changes with the files in a directory.
func listFiles(dir string) string {
	var list bytes.Buffer
	_ = filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			fmt.Fprintln(&list, path, info.Size(), info.ModTime().UnixNano())
		}
		return nil
	})
	return list.String()
}
