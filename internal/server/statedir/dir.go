// SPDX-License-Identifier: Apache-2.0

// Package statedir locks the state directory of a daemon, and keeps its small files: RingFile, JumpFile, IDFile,
// IdentityFile and VotersFile. Each one is text with a checksum, and is replaced atomically. Packages disk and wal keep
// the replicated data in the same directory.
//
// A daemon calls Open, reads the stored state, and starts Run in a goroutine. Its event loop then only queues writes,
// because fsync may take longer than a token may wait.
package statedir

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/membership"
	"evensong/internal/server/disk"
)

// Config configures a Dir. Stats and all three functions must be set.
type Config struct {
	// Path is the directory. Open creates it if it is missing.
	Path string
	// Stats is where Run counts its writes.
	Stats *Stats
	// Slack extends the wait of Close, for tests in real time.
	Slack time.Duration

	// Stored gets the result of each StoreRing, in their order. Run calls it.
	Stored func(id uint64, err error)
	// Repaired gets the name of a damaged, missing or outdated file after its repair. Any goroutine may call it.
	Repaired func(name string)
	// VotersFailed gets the first error of each series of failed writes of VotersFile. Run calls it.
	VotersFailed func(err error)
}

// Stats counts the writes of new ring sequence numbers. Any goroutine may read it at any time.
type Stats struct {
	Writes    atomic.Uint64 // includes the failed ones
	Errors    atomic.Uint64
	LastError atomic.Pointer[string] // nil: the last write has succeeded, or there was none
}

// Dir is a locked state directory. Its methods may be called concurrently, except for those that must precede Run.
type Dir struct {
	cfg        Config
	lock       *os.File
	isNew      bool // Open has created the directory
	wasDamaged bool // Open has found RingFile damaged
	isCopy     bool // see IsCopy
	wasCopy    bool // see WasCopy
	copies     *disk.Copies

	mu     sync.Mutex
	wake   sync.Cond
	queue  []storeJob // the machine's unfinished stores, and its newest voters
	closed bool
	done   chan struct{}
	// writers has a channel for each other writer in the directory, closed when that writer ends.
	writers []<-chan struct{}

	// Owned by Run.
	last           uint64                  // content of RingFile
	jump           uint64                  // see JumpFile
	storedJump     uint64                  // differs from jump until a write has succeeded
	isInDoubt      bool                    // see RenewIdentity
	unwritten      *membership.KnownVoters // nil: VotersFile has the newest ones
	hasVotersError bool                    // the last write of VotersFile has failed
}

// storeJob is a ring sequence number to write, with the ID for its result.
type storeJob struct {
	ID      uint64
	RingSeq uint64
	Check   bool                    // no number: read the file again, and repair it
	Voters  *membership.KnownVoters // no number: replace VotersFile
}

// Open locks the directory and reads RingFile. A damaged file is no error, because RestoreRing repairs it. The caller
// must call either Run and Close, or Abandon.
func Open(cfg Config) (*Dir, error) {
	dir := cfg.Path
	_, missing := os.Stat(dir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	lock, err := lockFile(filepath.Join(dir, "lock"))
	if err != nil {
		return nil, advice.Errorf("state directory %s: %w", dir, WithAdvice(err))
	}
	cleanState(dir)
	seq, err := ReadRing(dir)
	if seq == 0 && err == nil { // the first start
		err = syncParents(dir, syncDir)
	}
	bad := errors.Is(err, errDamaged)
	if err != nil && !bad {
		lock.Close()
		return nil, WithAdvice(err)
	}
	if err := membership.CheckStoredRing(seq); err != nil {
		lock.Close()
		return nil, fmt.Errorf("%s: %w. The number comes from a damaged disk or from another daemon. Stop all "+
			"daemons with such a number, remove this file from each state directory, and start them again",
			filepath.Join(dir, RingFile), err)
	}
	jump, jumpErr := readJump(dir)
	isCopy, wasCopy, err := readIdentity(dir)
	if err = cmp.Or(jumpErr, err); err != nil {
		_ = lock.Close() // the file is empty
		return nil, WithAdvice(err)
	}
	d := &Dir{cfg: cfg, lock: lock, last: seq, isNew: missing != nil, wasDamaged: bad, done: make(chan struct{})}
	d.jump, d.storedJump = jump, jump
	d.isCopy, d.wasCopy, d.isInDoubt = isCopy, wasCopy, wasCopy
	d.copies = disk.OpenCopies(dir)
	d.wake.L = &d.mu
	return d, nil
}

// IsNew reports whether Open has created the directory.
func (d *Dir) IsNew() bool { return d.isNew }

// Copies returns the directory's copies of old replicated data, with their notices for the operator.
func (d *Dir) Copies() *disk.Copies { return d.copies }

// StoreRing queues the write of a ring sequence number. Config.Stored gets the result with this id.
func (d *Dir) StoreRing(id, seq uint64) { d.put(storeJob{ID: id, RingSeq: seq}) }

// StoreVoters queues the replacement of VotersFile. The caller must not modify known afterwards.
func (d *Dir) StoreVoters(known *membership.KnownVoters) { d.put(storeJob{Voters: known}) }

// CheckRing queues a check of RingFile, and its repair if it is damaged, missing or too old.
func (d *Dir) CheckRing() { d.put(storeJob{Check: true}) }

// put queues a write. It does not wait.
func (d *Dir) put(st storeJob) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if st.Voters != nil {
		d.queue = slices.DeleteFunc(d.queue, func(o storeJob) bool { return o.Voters != nil })
	}
	d.queue = append(d.queue, st)
	d.wake.Signal()
}

// Run performs writes until Close. It combines writes that came meanwhile: only the highest number matters, and it
// never decreases.
func (d *Dir) Run() {
	defer close(d.done)
	defer d.unlock()
	for {
		d.mu.Lock()
		for len(d.queue) == 0 && !d.closed {
			d.wake.Wait()
		}
		batch := d.queue
		d.queue = nil
		d.mu.Unlock()
		if len(batch) == 0 {
			d.closeIdentity()
			return
		}
		highest := d.last
		for _, st := range batch {
			highest = max(highest, st.RingSeq)
		}
		var err error
		if highest > d.last {
			d.cfg.Stats.Writes.Add(1)
			if err = d.storeRing(highest); err == nil {
				d.last = highest
				d.cfg.Stats.LastError.Store(nil)
			} else {
				d.cfg.Stats.Errors.Add(1)
				d.cfg.Stats.LastError.Store(new(err.Error()))
			}
		}
		for _, st := range batch {
			switch {
			case st.Check:
				d.check()
			case st.Voters != nil:
				d.unwritten = st.Voters
			default:
				d.cfg.Stored(st.ID, err)
			}
		}
		d.writeVoters()
	}
}

// unlock frees the directory for the next daemon, once the other writers have ended.
func (d *Dir) unlock() {
	for _, ended := range d.writers {
		<-ended
	}
	_ = d.lock.Close() // the file is empty, so an error loses no data
}

// storeEnd is how long the end of a daemon waits for its last write. A blocked disk must not delay the end of the
// process.
const storeEnd = time.Second

// Close finishes the queued writes and ends Run, which must have been started. A write that takes longer than storeEnd
// continues without its daemon, and keeps the lock until it ends. The same holds for the other writers in the
// directory: each one closes its channel in writers when it has ended.
func (d *Dir) Close(writers ...<-chan struct{}) {
	d.mu.Lock()
	d.writers = writers
	d.queue, d.closed = append(d.queue, storeJob{Check: true}), true
	d.wake.Signal()
	d.mu.Unlock()
	select {
	case <-d.done:
	case <-time.After(storeEnd + d.cfg.Slack):
	}
}

// Done is closed when Run has ended and unlocked the directory, which can be after Close has returned.
func (d *Dir) Done() <-chan struct{} { return d.done }

// Abandon unlocks the directory of a daemon whose start has failed before Run.
func (d *Dir) Abandon() { d.unlock() }
