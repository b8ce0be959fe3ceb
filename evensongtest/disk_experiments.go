// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"evensong/replicated"
)

const (
	// mostStops bounds the commits at which the experiments compare data, crash a store or freeze it.
	mostStops = 6
	// repeatTime ends the search for nondeterminism after fewCopies, because some stores sync at each commit.
	repeatTime = 2 * time.Second
	// overlapTime is how long a call gets to run beside another one. It may also wait for the end of that one.
	overlapTime = 50 * time.Millisecond
)

// run makes one experiment after the other. Each has one more reason for stores to differ. So the first failure shows
// the cause.
func (c *diskCheck) run() error {
	c.watch(c.record, c.repeat)
	if inBubble() {
		time.Sleep(shift)
	} else if c.failure() == nil {
		time.Sleep(time.Until(c.recorded.Truncate(time.Second).Add(time.Second + overlapTime)))
	}
	c.watch(c.repeatLater, c.repeatAbroad, c.varyBatches, c.rollBack, c.crash, c.syncBeside, c.reopen, c.transfer,
		c.freezeBeside, c.failSnapshot, c.breakRestore, c.readBesideRestore, c.adopt, c.runOutOfSpace)
	return c.failure()
}

func (c *diskCheck) end() int    { return len(c.operations) }
func (c *diskCheck) middle() int { return c.stops[(len(c.stops)-1)/2] }

// record keeps the results and the data of the first store.
func (c *diskCheck) record() {
	c.explain("An error of a store stops its copy, so an operation that causes one stops all copies. " +
		"Return a refusal, such as a violated constraint, as a result.")
	for i := range mostStops + 1 {
		c.stops = append(c.stops, i*c.end()/mostStops)
	}
	c.stops = slices.Compact(c.stops)
	x := c.newStore()
	c.data = map[int][]byte{0: x.contents()}
	hasChanged := false
	for _, stop := range c.stops[1:] {
		x.commitAt(stop)
		c.data[stop] = x.contents()
		hasChanged = hasChanged || !bytes.Equal(c.data[stop], c.data[0])
	}
	c.recorded = time.Now()
	c.explain("Let Read return all data in exported fields, and give operations that change it.")
	if !hasChanged {
		c.fail(fmt.Errorf("the result of Read is always %.100s", c.data[0]))
	}
	c.explain("Read must return equal data in the same order. Sort its lists.")
	for range max(min(mostCopies, mostOperations/c.end()), 1) {
		x.compare()
	}
	c.explain("Two stores must not share files or variables, and Open must not store the time or random numbers.")
	c.newStore().compare()
}

// replay commits where the first store has.
func (x *diskInstance) replay() {
	for _, stop := range x.stops[1:] {
		x.commitAt(stop)
		x.compare()
	}
}

func (c *diskCheck) repeat() {
	c.explain("Apply depends on the order of a map, on random numbers, on the clock, or on a variable outside of the " +
		"store. Sort the keys of the map, and use Moment.Rand and Moment.Time.")
	for i := 0; i < mostCopies && c.failure() == nil; i++ {
		if i >= fewCopies && (time.Since(c.recorded) > repeatTime || i*c.end() > mostOperations) {
			return
		}
		c.newStore().replay()
		c.closeAll()
	}
}

func (c *diskCheck) repeatLater() {
	c.explain("Apply depends on the clock. Use Moment.Time.")
	c.newStore().replay()
}

func (c *diskCheck) repeatAbroad() {
	c.explain(zoneCause)
	x := c.newStore()
	x.isAbroad = true
	x.replay()
}

func (c *diskCheck) varyBatches() {
	c.explain("Each store groups the operations into other transactions. An operation must see the earlier ones of " +
		"its transaction, and a refusal must not undo them, as SQLite's OR ROLLBACK does.")
	for _, size := range []int{c.end(), 1, 2, 3} {
		x := c.newStore()
		for done := size; done < min(c.end(), mostCopies); done += size {
			x.commitAt(done)
		}
		x.finish()
	}
}

func (c *diskCheck) rollBack() {
	c.explain("Resume must drop all changes since the last Commit, including caches, and return the mark of that " +
		"Commit. Effects outside of the store repeat, so they must not change a result.")
	x := c.newStore()
	last := noCommit
	for _, stop := range c.stops[1:] {
		x.advance(stop)
		x.expect(last, last)
		x.commitAt(stop)
		x.expect(stop, stop)
		last = stop
	}
	c.explain("Commit must store the mark also if no Apply has begun a transaction.")
	x.must("Commit", func() error { return x.store.Commit(markOf(c.end() + 1)) })
	c.fail(differ("the marks differ", []byte(markOf(c.end()+1)), []byte(x.resume())))
	x.compare()
}

const (
	crashCause = "This store was opened after a crash, so it must have the data and the mark of one commit. Store " +
		"both in one transaction, and do not change the data in Open."
	syncCause = "This store was opened after Sync and a crash. Sync must store the last Commit or Restore with its " +
		"mark, and no later change. Open must not change the data."
)

func (c *diskCheck) crash() {
	x := c.newStore()
	synced, last := noCommit, noCommit
	for i, stop := range c.stops[1:] {
		c.explain(crashCause)
		x.advance(stop)
		x.crashed().expect(synced, last)
		x.commitAt(stop)
		x.crashed().expect(synced, stop)
		last = stop
		if i%2 == 1 || stop == c.end() {
			c.explain(syncCause)
			x.sync()
			synced = stop
			y := x.crashed()
			y.expect(stop, stop)
			c.explain("This store has continued after a crash. Open does not load a part of the state.")
			y.finish()
		}
	}
}

// overlaps reports whether a call in the background ends without waiting for the caller.
func overlaps(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-time.After(overlapTime):
		return false
	}
}

func (c *diskCheck) syncBeside() {
	c.explain(syncCause)
	x := c.storeAt(c.middle())
	x.advance(c.end())
	synced := inBackground(x.sync)
	if overlaps(synced) {
		x.crashed().expect(c.middle(), c.middle())
	}
	x.finish()
	<-synced
	x.crashed().expect(c.middle(), c.end())
	x.sync()
	x.crashed().expect(c.end(), c.end())
}

func (c *diskCheck) reopen() {
	c.explain("This store was synced, closed and opened. Open must load the whole state, and must not change it. " +
		"Make a schema change an operation.")
	x := c.newStore()
	for _, stop := range c.stops {
		x.commitAt(stop)
		x.sync()
		x.close()
		x = c.openIn(x.dir)
		x.expect(stop, stop)
	}
}

// freeze returns the function that writes a snapshot.
func (x *diskInstance) freeze() func(io.Writer) error {
	write := func(io.Writer) error { return nil }
	x.must("Freeze", func() error {
		write = x.store.Freeze()
		return nil
	})
	return func(w io.Writer) error { return x.try("the result of Freeze", func() error { return write(w) }) }
}

func (x *diskInstance) snapshot() []byte {
	var b bytes.Buffer
	x.fail(x.freeze()(&b))
	return b.Bytes()
}

// A snapshotReader returns a snapshot in small parts, as a network does.
type snapshotReader struct {
	rest     []byte
	err      error  // follows the bytes
	atEnd    func() // runs once, before the error
	hasEnded bool
}

func (r *snapshotReader) Read(b []byte) (int, error) {
	if len(r.rest) > 0 {
		n := copy(b, r.rest[:1+len(r.rest)/3])
		r.rest = r.rest[n:]
		return n, nil
	}
	if !r.hasEnded && r.atEnd != nil {
		r.atEnd()
	}
	r.hasEnded = true
	return 0, r.err
}

// restore passes a store a whole snapshot.
func (x *diskInstance) restore(snapshot []byte) {
	x.must("Restore", func() error { return x.store.Restore(&snapshotReader{rest: snapshot, err: io.EOF}) })
}

// checkSnapshot checks that a new store continues from the snapshot of a stop.
func (c *diskCheck) checkSnapshot(snapshot []byte, stop int) {
	x := c.newStore()
	x.restore(snapshot)
	x.expect(stop, stop)
	x.finish()
}

func (c *diskCheck) transfer() {
	c.explain("This store was restored. The snapshot lacks the mark, the last commit or a part of the state, or " +
		"Restore does not read it.")
	donor := c.newStore()
	snapshots := map[int][]byte{}
	for _, stop := range c.stops {
		donor.commitAt(stop)
		snapshots[stop] = donor.snapshot()
		c.checkSnapshot(snapshots[stop], stop)
	}
	x := c.storeAt(c.middle())
	x.sync()
	for _, stop := range []int{c.end(), 0} {
		c.explain("This store had other data before Restore, which must replace all of it, including caches.")
		x.restore(snapshots[stop])
		x.expect(stop, stop)
		c.explain("This store was opened after Restore and a crash. Restore must replace the files in one atomic step.")
		x.crashed().expect(0, c.end())
		c.explain(syncCause)
		x.sync()
		x.crashed().expect(stop, stop)
	}
	c.explain("This store was restored twice. Restore keeps a part of the old state.")
	x.finish()
	c.checkSnapshot(x.snapshot(), c.end())
}

// A slowWriter blocks until it is released.
type slowWriter struct {
	bytes    bytes.Buffer
	begin    func() // is called in each Write
	released chan struct{}
}

func (w *slowWriter) Write(b []byte) (int, error) {
	w.begin()
	<-w.released
	return w.bytes.Write(b)
}

func (c *diskCheck) freezeBeside() {
	const isolation = "The snapshot must have the last commit before Freeze, and no later operation. Let Freeze " +
		"itself begin a read transaction, and read in it."
	c.explain("Apply, Commit and Sync must continue while a snapshot is written, because a transfer can take hours. " +
		"With bbolt, set an ample InitialMmapSize.")
	x := c.storeAt(c.middle())
	writing := make(chan struct{})
	w := &slowWriter{begin: sync.OnceFunc(func() { close(writing) }), released: make(chan struct{})}
	write := x.freeze()
	written := inBackground(func() {
		defer w.begin()
		c.fail(write(w))
	})
	<-writing
	x.commitAt(c.end())
	x.sync()
	close(w.released)
	<-written
	c.explain(isolation)
	c.checkSnapshot(w.bytes.Bytes(), c.middle())

	var late bytes.Buffer
	x = c.storeAt(c.middle())
	write = x.freeze()
	x.finish()
	c.fail(write(&late))
	c.checkSnapshot(late.Bytes(), c.middle())

	x = c.storeAt(0) // the rest is for the race detector
	for _, stop := range c.stops[1:] {
		var b bytes.Buffer
		frozen, synced := x.committed, inBackground(x.sync)
		write = x.freeze()
		written = inBackground(func() { c.fail(write(&b)) })
		x.commitAt(stop)
		<-written
		<-synced
		c.checkSnapshot(b.Bytes(), frozen)
	}
}

var errBroken = errors.New("the test has broken the connection")

// A brokenWriter fails after so many bytes.
type brokenWriter struct{ left int }

func (w *brokenWriter) Write(b []byte) (int, error) {
	n := min(len(b), w.left)
	w.left -= n
	if n < len(b) {
		return n, errBroken
	}
	return n, nil
}

func (c *diskCheck) failSnapshot() {
	c.explain("The connection has broken during a snapshot. The result of Freeze must then return, and release the " +
		"store's transaction or lock.")
	x := c.storeAt(c.middle())
	snapshot := x.snapshot()
	for _, size := range []int{0, len(snapshot) / 2} {
		_ = x.freeze()(&brokenWriter{size}) // the sender knows the error
	}
	x.finish()
	c.checkSnapshot(x.snapshot(), c.end())
	x.restore(snapshot)
	x.expect(c.middle(), c.middle())
}

func (c *diskCheck) breakRestore() {
	c.explain("The connection has broken during Restore. Restore must read until io.EOF before it changes the store, " +
		"and must return any other error. Write to a temporary file first.")
	snapshot := c.storeAt(c.end()).snapshot()
	for _, old := range []int{noCommit, c.middle()} {
		x := c.newStore()
		if old != noCommit {
			x.commitAt(old)
			x.sync()
		}
		for _, size := range []int{0, len(snapshot) / 2, max(len(snapshot)-1, 0), len(snapshot)} {
			if c.failure() != nil {
				return
			}
			r := &snapshotReader{rest: snapshot[:size], err: errBroken}
			var image *diskInstance
			r.atEnd = func() { image = x.crashed() }
			if c.try("Restore", func() error { return x.store.Restore(r) }) == nil {
				c.fail(fmt.Errorf("a Restore succeeds with an error after %d of %d bytes", size, len(snapshot)))
			}
			x.expect(old, old)
			if image != nil {
				image.expect(old, old)
			}
		}
		x.restore(snapshot)
		x.expect(c.end(), c.end())
	}
}

func (c *diskCheck) readBesideRestore() {
	c.explain("The program's queries run beside Restore. Each must wait, or see either the old or the new data.")
	snapshot := c.storeAt(c.end()).snapshot()
	x := c.storeAt(c.middle())
	read := func() {
		data := x.contents()
		if !bytes.Equal(data, c.data[c.end()]) {
			c.fail(differ("a reader sees other data than before or after Restore", c.data[c.middle()], data))
		}
	}
	var readers sync.WaitGroup
	r := &snapshotReader{rest: snapshot, err: io.EOF}
	restored := make(chan struct{})
	r.atEnd = func() {
		first := inBackground(read)
		readers.Go(func() {
			<-first
			for i := 0; i < mostCopies && !isClosed(restored); i++ {
				read()
			}
		})
		overlaps(first)
	}
	x.must("Restore", func() error { return x.store.Restore(r) })
	close(restored)
	readers.Wait()
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (c *diskCheck) adopt() {
	if c.createUnmarked == nil {
		return
	}
	c.explain("For data without a mark, Resume must return replicated.Unmarked. An empty mark lets a snapshot " +
		"overwrite the data.")
	dir := c.newDir()
	c.must("CreateUnmarked", func() error { return c.createUnmarked(dir) })
	x := c.openIn(dir)
	c.fail(differ("the marks differ", []byte(replicated.Unmarked), []byte(x.resume())))
	data := x.contents()
	c.explain("An adopted store must keep its data when it gets a mark, and pass both on.")
	x.commitAt(0)
	x.sync()
	receiver := c.newStore()
	receiver.restore(x.snapshot())
	for _, y := range []*diskInstance{x, x.crashed(), receiver} {
		c.fail(differ("the marks differ", []byte(markOf(0)), []byte(y.resume())))
		c.fail(differ("the data differs", data, y.contents()))
	}
}

func (c *diskCheck) runOutOfSpace() {
	if c.fillDisk == nil {
		return
	}
	c.explain("The disk of this store was full. That is a local fault: return it as an error, and never as a result.")
	x := c.storeAt(0)
	x.sync()
	x.isFull = true
	c.must("FillDisk", func() error { return c.fillDisk(x.store) })
	var err error
	for x.done < c.end() && err == nil && c.failure() == nil {
		err = x.tryStep()
	}
	if err == nil && c.failure() == nil {
		err = c.try("Commit", func() error { return x.store.Commit(markOf(c.end())) })
	}
	if err == nil && c.failure() == nil {
		err = c.try("Sync", x.store.Sync)
	}
	if err == nil {
		x.crashed().expect(c.end(), c.end())
		c.explain("Give operations that need more space, or let FillDisk leave less.")
		c.fail(errors.New("no write fails after FillDisk"))
	}
	x.crashed().expect(0, c.end())
}
