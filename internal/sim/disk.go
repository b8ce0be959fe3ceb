// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/server/wal"
)

// tornWrites counts crashes that left a part of a record.
const tornWrites = "torn writes"

// dataDisk has the replicated data of a host, in the files of package wal. It survives crashes.
type dataDisk struct {
	durable bool     // updates wait for the disk. Otherwise only an orderly stop writes them
	files   folder   // nil: the host has never had data
	copies  []folder // kept copies of replaced data
	orderly bool     // the last daemon has written, and has stopped in order

	restored bool // the ring number has gone back with the files

	// These fields belong to the running daemon.
	log     *wal.Log // nil: it keeps no data on disk
	mark    replica.Mark
	writing *replica.Change
	wrote   bool
}

// openData reads the disk for a daemon that starts.
func (h *host) openData(cfg *node.Config) {
	d := &h.data
	d.log, d.writing, d.wrote, d.orderly = nil, nil, false, false
	if !h.stable || len(h.w.voters) == 0 {
		return
	}
	d.files = d.files.clone() // the end of a process closes its files
	var err error
	d.log, cfg.DataDurableState, err = wal.Open(d.files, cfg.DataID)
	if err == nil && !d.durable && cfg.DataDurableState != nil {
		err = d.log.Clear()
	}
	if err != nil {
		panic("sim: " + err.Error())
	}
	cfg.DataDurable = d.durable
}

// writeData begins to write the next change, unless a write is under way.
func (h *host) writeData() {
	d := &h.data
	k, ok := h.node.(keeper)
	if !ok || d.log == nil || !d.durable || d.writing != nil {
		return
	}
	change, mark := k.Replica().Since(d.mark)
	if change == nil {
		return
	}
	d.writing = change
	var finish func()
	finish = func() {
		if h.diskFails {
			h.soon(h.w.ring.TokenTimeout, finish)
			k.HandleDiskError(h.clock(), replica.DiskFails, &h.fx)
		} else {
			d.write(change)
			d.writing, d.mark = nil, mark
			h.w.damage.written(h)
			k.HandleDataWritten(h.clock(), mark, &h.fx)
		}
		h.perform()
	}
	h.soon(h.diskDelay+time.Duration(h.w.disks.Int64N(int64(h.diskDelay))), finish)
}

func (d *dataDisk) write(c *replica.Change) {
	d.wrote = true
	if c.Replaces {
		d.copies = append(d.copies, d.files.clone())
	}
	if err := d.log.Write(c); err != nil {
		panic("sim: " + err.Error())
	}
}

// stopData writes the rest of the data after an orderly stop.
func (h *host) stopData() {
	d := &h.data
	k, ok := h.node.(keeper)
	if !ok || d.log == nil || h.diskFails {
		return
	}
	change, _ := k.Replica().Since(d.mark)
	if change != nil {
		d.write(change)
	}
	if err := d.log.Stop(); err != nil {
		panic("sim: " + err.Error())
	}
	d.orderly = d.wrote
}

// tearData ends a write in a crash. The disk has all of it, a part, or nothing.
func (h *host) tearData() {
	d, r := &h.data, h.w.disks
	if d.writing == nil || h.diskFails || r.IntN(3) == 0 {
		return
	}
	before, name := d.files.clone(), d.files.newest()
	segment := d.files[name]
	d.write(d.writing)
	if segment == nil || d.files[name] != segment || d.files.newest() != name || r.IntN(2) == 0 {
		return // a new segment gets its name only when it is complete
	}
	old := before[name]
	record := segment.bytes[len(old.bytes):]
	old.bytes = append(old.bytes, record[:r.IntN(len(record))]...)
	d.files = before
	h.w.stats.Steps[tornWrites]++
}
