// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"time"

	"evensong/internal/proto/replica"
	"evensong/internal/server/wal"
)

// One disk at a time is damaged while its daemon is down. Often another daemon was away before, and the damaged one
// meets it first: together they are a majority that may lack acknowledged updates. damage_judge.go has the rules.

// Counts in the summary.
const (
	damaged   = "schedules with a damaged disk"
	unnoticed = "damage that no daemon can notice"
)

// The kinds of damage.
const (
	flipBit = iota
	cutFile
	loseFile
	restoreFile
	restoreAll
	damageKinds
)

var damageNames = [damageKinds]string{"flipped bit", "shortened file", "lost file", "restored file", "restored disk"}

// damage is the state of a schedule with damaged disks.
type damage struct {
	w         *World
	victim    *host // its disk is damaged, and its daemon has not replaced the files yet
	count     int
	unnoticed bool // a daemon has lost entries, and takes its disk for sound. No other damage follows
	chosen    bool // an operator has chosen a copy
	chosenAt  time.Duration
	backups   map[*host][]backup
	ledger
}

// backup is an earlier state directory.
type backup struct {
	files folder
	ring  uint64
}

// planDamage plans updates, programs that follow them, and damage.
func (w *World) planDamage(end time.Duration) {
	r := w.disks
	d := &damage{w: w, backups: map[*host][]backup{}}
	w.damage, w.dataLog = d, 200+r.IntN(6000)
	w.voters = namesOf(w.hosts[:3+r.IntN(len(w.hosts)-2)])
	d.planLedger(end)
	rounds := 1 + r.IntN(3)
	for i := range rounds {
		span := (end - 2*time.Second) / time.Duration(rounds)
		w.at(time.Second+span*time.Duration(i)+time.Duration(r.Int64N(int64(span/4))), d.round)
	}
}

// written notes that a daemon has written a change.
func (d *damage) written(h *host) {
	if d == nil || d.backups == nil {
		return
	}
	if d.victim == h {
		d.victim = nil
	}
	d.backups[h] = append(d.backups[h], backup{h.data.files.clone(), h.disk})
}

// round stops some daemons, lets the others commit, and damages the disk of a daemon that has committed.
func (d *damage) round() {
	w, r := d.w, d.w.disks
	timeout := w.ring.TokenTimeout
	some := func(most time.Duration) time.Duration { return time.Duration(r.Int64N(int64(most))) }
	hosts := slices.Clone(w.hosts[:len(w.voters)])
	r.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	minority := (len(hosts) - 1) / 2
	victim, away, witnesses := hosts[0], hosts[1:1+minority], hosts[1+minority:]
	if r.IntN(4) == 0 {
		away, witnesses = nil, nil
	}
	for _, h := range away {
		h.crash()
	}
	w.after(2*timeout, func() { d.burst(victim, timeout) })
	w.after(3*timeout, func() {
		if r.IntN(3) == 0 {
			victim.leave()
		}
	})
	w.after(3*timeout+some(timeout), func() {
		for _, h := range witnesses {
			h.crash()
		}
		victim.crash()
		d.harm(victim)
		ensureRunning(append(away, victim)...)
		w.after(2*timeout, func() { d.burst(victim, timeout) })
		w.after(some(5*timeout), func() { ensureRunning(witnesses...) })
	})
}

// harm damages the disk of a host, unless another one is damaged.
func (d *damage) harm(h *host) {
	w, r := d.w, d.w.disks
	backups := d.backups[h]
	if d.victim != nil || d.unnoticed || w.over || len(backups) == 0 {
		return
	}
	files := h.data.files.clone()
	before := h.data.stored(files)
	names, _ := files.Names()
	name, kind := names[r.IntN(len(names))], r.IntN(damageKinds)
	if r.IntN(2) == 0 {
		name = files.newest()
	}
	if files[name] == nil || len(files[name].bytes) == 0 {
		return // a full disk or a loss of power has left nothing to damage
	}
	old := backups[len(backups)-1-r.IntN(1+r.IntN(len(backups)))]
	b := slices.Clone(files[name].bytes)
	at := len(b) - 1 - r.IntN(1+r.IntN(len(b))) // often near the end
	switch {
	case kind == flipBit:
		b[at] ^= 1 << r.IntN(8)
		files[name].bytes = b
	case kind == cutFile:
		files[name].bytes = b[:at]
	case kind == restoreAll:
		files, h.disk, h.data.restored = old.files.clone(), old.ring, true
	case kind == restoreFile && old.files[name] != nil:
		files[name] = old.files.clone()[name]
	default:
		kind = loseFile
		delete(files, name)
	}
	h.data.files, d.victim = files, h
	d.count++
	w.stats.Faults[damageNames[kind]]++
	after := h.data.stored(files)
	lostNothing := after.end == before.end || after.end == h.data.expected.written
	if after.health != replica.Sound || lostNothing {
		return
	}
	// The files show an earlier memory. After a crash, a log that ends with a whole record looks the same.
	if kind != restoreAll && (h.data.orderly || kind == flipBit || kind == loseFile) {
		w.fail("DATA-6", "%s does not notice the %s %s", h.name, damageNames[kind], name)
	}
	d.unnoticed = true
	w.stats.Steps[unnoticed]++
}

// reading describes the memory that a daemon would read from a disk.
type reading struct {
	health replica.Health
	end    logEnd
}

// stored returns what a daemon would read if the volume had these files.
func (v *volume) stored(files folder) reading {
	id, _ := wal.Owner(files) // a folder has no errors
	_, mem, err := wal.Open(&volume{files: files.clone(), boots: v.boots, anonymous: v.anonymous}, id)
	if err != nil {
		panic("sim: " + err.Error())
	}
	if mem == nil {
		return reading{}
	}
	return reading{mem.Health, endOfState(mem)}
}
