// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
	"evensong/internal/server/disk"
)

// A simulated daemon has the disk machine and the disk.Writer of a real one. This file takes the place of the
// goroutines of package host. volume.go has the disk, disk_faults.go its faults, and disk_judge.go the rules.

// Counts in the summary.
const (
	tornWrites      = "disk: crashes during a write"
	tornSnapshots   = "disk: crashes during a snapshot"
	powerLosses     = "disk: losses of power with unsynced data"
	snapshotsBeside = "disk: snapshots beside the log"
	compactions     = "disk: compactions"
	fillerWrites    = "disk: writes that may add filler"
	tightWrites     = "disk: writes to a tight disk"
	shortWrites     = "disk: writes to a disk that is short of room"
	fullWrites      = "disk: writes without room"
	discards        = "disk: discarded logs"
	repairs         = "disk: repairs"
)

// diskSlack takes the place of persist.Slack, for disks of some kilobytes.
const diskSlack = 128

// persister is a daemon with a disk machine. The released daemons have none.
type persister interface {
	machine
	Disk() *persist.Machine
	HandleDiskWritten(now time.Duration, r persist.Result, fx *node.Effects)
	HandleSnapshotWritten(now time.Duration, err error, fx *node.Effects)
	HandleDiskSpace(now time.Duration, s persist.Space, fx *node.Effects)
	HandleDiskDamage(now time.Duration, fx *node.Effects)
	HandleMemoryPressure(now time.Duration, fx *node.Effects)
	StopDisk() persist.LastWrite
}

// dataDisk has the replicated data of a host, in the files of package wal. It survives crashes.
type dataDisk struct {
	volume
	durable  bool   // updates wait for the disk. Otherwise only an orderly stop writes them
	orderly  bool   // the last daemon has written, and has stopped in order
	restored bool   // the ring number has gone back with the files
	ringJump uint64 // see replica.RingNumbers
	expected expected
	flipped  *flip  // see disk_faults.go
	onWork   func() // is called when a write or a snapshot begins; may be nil

	// These fields belong to the running daemon.
	writer  *disk.Writer      // nil: it keeps no data on disk
	writing *persist.Write    // has begun, and has not touched the files yet
	saving  *persist.Snapshot // has begun, and has not touched the files yet
	wrote   bool

	hasPower bool // the next crash is only a kill
}

func (h *host) hasDataDisk() bool { return h.stable && len(h.w.voters) > 0 }

// openData reads the disk for a daemon that starts.
func (h *host) openData(cfg *node.Config) {
	d := &h.data
	d.wrote = false
	d.orderly = false
	if !h.hasDataDisk() {
		return
	}
	d.r = h.w.volumes
	d.beginProcess()
	h.expectChangedFiles()
	cfg.DataDurable = d.durable
	if h.isReleased { // it reads the files itself
		return
	}
	var err error
	d.writer, cfg.DataDurableState, err = disk.Open(disk.Config{
		Files: &d.volume, Volume: &d.volume, ID: cfg.DataID, Durable: d.durable, Slack: diskSlack,
		Memory:  4 << 10 << d.r.IntN(8), // for segments of 512 bytes to 64 KiB
		Damaged: h.judgeDamage, Repaired: func() { h.w.stats.Steps[repairs]++ },
	})
	if err != nil {
		panic("sim: " + err.Error())
	}
	d.writer.Log().SetMarkers(d.r.Uint64)
	state := cfg.DataDurableState
	h.judgeOpened(endOfState(state), state != nil && state.Health == replica.Damaged, d.writer.Log().Damage())
	h.repairRing(cfg)
	cfg.Disk = new(d.writer.Found())
	if cfg.Disk.MustClear() {
		d.release() // or the start could fail
	}
	err = d.writer.Start()
	if err != nil {
		panic("sim: " + err.Error())
	}
}

// repairRing replaces a lost ring number, with a clock that is no help.
func (h *host) repairRing(cfg *node.Config) {
	lastTerm := uint64(0)
	if cfg.DataDurableState != nil {
		lastTerm = cfg.DataDurableState.LastTerm.Seq
	}
	n := replica.RingNumbers{Highest: h.disk, Jump: h.data.ringJump}.Repaired(lastTerm, 0)
	h.disk, h.data.ringJump = n.Highest, n.Jump
	cfg.StoredRingSeq, cfg.RingJump = n.Highest, n.Jump
}

// watchData begins the periodic work of a daemon that has started.
func (h *host) watchData() {
	_, persists := h.node.(persister)
	if !persists || h.data.writer == nil {
		return
	}
	h.every(disk.RefillPause, h.measureDisk)
	h.every(time.Second+time.Duration(h.w.volumes.Int64N(int64(longestCheckPause-time.Second))), h.checkFiles)
	if h.data.size > 0 && h.i == 1 { // a small machine
		h.every(pressurePause, h.lackMemory)
	}
}

// pressurePause is how often a small machine lacks memory.
const pressurePause = 700 * time.Millisecond

func (h *host) lackMemory() {
	h.node.(persister).HandleMemoryPressure(h.clock(), &h.fx)
	h.perform()
}

// longestCheckPause bounds the time between two checks of the files.
const longestCheckPause = 3 * time.Second

// every calls do after each pause, while this daemon runs.
func (h *host) every(pause time.Duration, do func()) {
	h.soon(pause, func() {
		h.every(pause, do)
		do()
	})
}

func (h *host) measureDisk() {
	matters := h.data.writer.Refill()
	if matters {
		h.node.(persister).HandleDiskSpace(h.clock(), h.data.writer.Space(), &h.fx)
		h.perform()
	}
}

func (h *host) checkFiles() {
	d := &h.data
	known := d.writer.Damage() != ""
	damaged, err := d.writer.Check(func(time.Duration) bool { return true })
	switch {
	case err != nil:
		panic("sim: " + err.Error())
	case damaged:
		h.node.(persister).HandleDiskDamage(h.clock(), &h.fx)
		h.perform()
	case !known && len(d.expected.attempts) == 0: // no check reads the segment of a write that has failed
		d.flipped = nil // the log has replaced that byte, or does not need it
	}
}

// performDisk begins the writes and snapshots of an input.
func (h *host) performDisk(fx *node.Effects) {
	d := &h.data
	for _, job := range fx.Writes {
		d.writing = &job
		h.countWrite(&job)
		took := h.writeTime()
		h.soon(took, func() {
			result := h.write()
			result.Took = took
			result.Space = d.writer.Space()
			h.node.(persister).HandleDiskWritten(h.clock(), result, &h.fx)
			h.perform()
		})
	}
	for _, job := range fx.Snapshots {
		d.saving = &job
		h.soon(h.snapshotTime(), func() {
			err := h.save()
			h.soon(h.snapshotTime()/4, func() {
				h.node.(persister).HandleSnapshotWritten(h.clock(), err, &h.fx)
				h.perform()
			})
		})
	}
	if d.onWork != nil && len(fx.Writes)+len(fx.Snapshots) > 0 {
		d.onWork()
	}
}

// writeTime draws the time of a write that begins now.
func (h *host) writeTime() time.Duration {
	return max(h.diskHangsUntil-h.w.now, 0) + h.diskDelay + time.Duration(h.w.disks.Int64N(int64(h.diskDelay)))
}

// snapshotTime draws a time in which up to hundreds of writes can end.
func (h *host) snapshotTime() time.Duration {
	most := min(h.diskDelay<<h.w.volumes.IntN(12), 2*h.w.ring.TokenTimeout)
	return time.Duration(h.w.volumes.Int64N(int64(most)))
}

func (h *host) countWrite(job *persist.Write) {
	count := func(what string, happens bool) {
		if happens {
			h.w.stats.Steps[what]++
		}
	}
	m := h.node.(persister).Disk()
	count(compactions, job.Compact.At > 0)
	count(fillerWrites, job.Filler)
	count(tightWrites, m.IsTight())
	count(shortWrites, m.IsFull())
}

// applyFailure lets the next work fail if the disk does. The first operation may succeed.
func (h *host) applyFailure() {
	d := &h.data
	if h.diskFails && d.fault == nil {
		d.failAfter(d.r.IntN(2), errDisk)
	}
}

// write performs the write that is under way.
func (h *host) write() persist.Result {
	d := &h.data
	job := d.writing
	d.writing = nil
	h.applyFailure()
	result := d.writer.Write(h.clock(), job)
	d.failAfter(0, nil)
	h.judgeWritten(job, &result)
	if result.Full {
		h.w.stats.Steps[fullWrites]++
	}
	if result.Err == nil {
		d.wrote = true
		h.w.damage.written(h)
	}
	return result
}

// save writes the snapshot that is under way.
func (h *host) save() error {
	d := &h.data
	job := d.saving
	d.saving = nil
	h.applyFailure()
	err := d.writer.Snapshot(*job)
	d.failAfter(0, nil)
	if err == nil {
		h.w.stats.Steps[snapshotsBeside]++
	}
	return err
}

// stopData writes the rest of the data after an orderly stop.
func (h *host) stopData() {
	d := &h.data
	p, persists := h.node.(persister)
	if persists && d.writer != nil {
		last := p.StopDisk()
		if d.writing != nil {
			h.write()
		}
		awaitSnapshot := func() {
			if d.saving != nil {
				_ = h.save() // the result comes too late for the daemon
				h.applyFailure()
			}
		}
		h.applyFailure()
		err := d.writer.Stop(h.clock(), &last, awaitSnapshot)
		h.judgeStopped(&last, err)
		awaitSnapshot()
		noted := err == nil && !d.erred // else the note of the stop may be missing
		d.orderly = noted && (d.wrote || last.Change != nil)
	}
	d.close()
}

// crashData ends the process at any operation of the work that is under way. In half of the crashes, the host loses
// its power.
func (h *host) crashData() {
	d := &h.data
	own, hasOwnLoop := h.node.(interface{ tearWrite() }) // a released daemon
	if d.writer == nil && (!hasOwnLoop || !h.hasDataDisk()) {
		return
	}
	if hasOwnLoop {
		own.tearWrite()
	}
	kill := func(what string) {
		h.w.stats.Steps[what]++
		d.failAfter(d.r.IntN(1+d.r.IntN(2<<d.r.IntN(5))), errKilled)
	}
	if d.saving != nil && !h.diskFails {
		kill(tornSnapshots)
		_ = h.save() // no process takes the result
	}
	if d.writing != nil && !h.diskFails {
		kill(tornWrites)
		h.write()
	}
	if d.r.IntN(2) == 0 && !d.hasPower {
		h.losePower()
	}
	d.close()
}

func (h *host) losePower() {
	h.data.undoFlip()
	h.data.expected.rebooted = true
	unsynced := h.data.losePower()
	if unsynced {
		h.w.stats.Steps[powerLosses]++
	}
}

// close ends the process that has used the disk.
func (d *dataDisk) close() {
	d.undoFlip()
	d.expected.erred = d.expected.erred || d.erred
	d.endProcess()
	d.writer = nil
	d.writing = nil
	d.saving = nil
}
