// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"cmp"
	"slices"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
)

// The state lists the logs of disk machines, so that a status need not search the data. Updates only note which logs
// they touch. The list is no part of a snapshot, and no update depends on it.

// maxDiskLogs bounds the list. A further log joins it when it changes while the list has capacity.
const maxDiskLogs = 1024

type diskLogs struct {
	touched []*object // logs that have changed since the last call of DiskLogs
	known   map[*object]diskLog
	list    []*disklog.Entries // of known. It is replaced, and never changed
}

type diskLog struct {
	entries *disklog.Entries
	stamp   uint64 // see State.stampOf
}

// touch notes that an object may have changed.
func (d *diskLogs) touch(o *object) {
	if o.kind == update.Log && !o.isTouched {
		o.isTouched = true
		d.touched = append(d.touched, o)
	}
}

// touchSession notes that the session of a client moves to another daemon.
func (d *diskLogs) touchSession(c *client) {
	for i := 0; len(d.known) > 0 && i < len(c.ephemerals); i++ {
		d.touch(c.ephemerals[i].object)
	}
}

// DiskLogs returns the logs of the disk machines, sorted by space and name. Later updates do not change the result. It
// takes time only for the logs that have changed, and reads none of their operations.
func (s *State) DiskLogs() []*disklog.Entries {
	d := &s.diskLogs
	hasChanged := false
	for _, o := range d.touched {
		o.isTouched = false
		hasChanged = s.reviewLog(o) || hasChanged
	}
	clear(d.touched)
	d.touched = d.touched[:0]
	if hasChanged {
		d.list = make([]*disklog.Entries, 0, len(d.known))
		for _, l := range d.known {
			d.list = append(d.list, l.entries)
		}
		slices.SortFunc(d.list, func(a, b *disklog.Entries) int {
			return cmp.Or(cmp.Compare(a.Space, b.Space), cmp.Compare(a.Name, b.Name))
		})
	}
	return d.list
}

// reviewLog updates the record of a log, and reports whether it has changed.
func (s *State) reviewLog(o *object) bool {
	d := &s.diskLogs
	old, isKnown := d.known[o]
	if o.frozen != "" || !o.isDiskLog() { // a dropped object is empty
		delete(d.known, o)
		return isKnown
	}
	if !isKnown && len(d.known) == maxDiskLogs {
		return false
	}
	stamp := s.stampOf(o)
	if isKnown && stamp == old.stamp {
		return false
	}
	if d.known == nil {
		d.known = map[*object]diskLog{}
	}
	d.known[o] = diskLog{s.entriesOf(o), stamp}
	return true
}

// DiskLog returns the log of one disk machine, or nil for any other object.
func (s *State) DiskLog(space, name string) *disklog.Entries {
	o := s.named(space, name)
	if o == nil || !o.isDiskLog() {
		return nil
	}
	return s.entriesOf(o)
}

var (
	baseKey  = []byte(update.BaseKey)
	storeKey = []byte(disklog.StoreKey)
)

// isDiskLog reports whether an object has the base of a disk machine, or the entry of a store that waits for one.
func (o *object) isDiskLog() bool {
	if o.kind != update.Log {
		return false
	}
	if disklog.IsBase(o.entries.Get(o.entries.Find(baseKey)).Value) {
		return true
	}
	it := o.entries.Seek(storeKey)
	return it.IsValid() && bytes.HasPrefix(it.Key(), storeKey)
}

// maxDescribing bounds the entries that scanDescribing reads.
const maxDescribing = 300

// scanDescribing calls visit for the entries of a log that are no operations, with the owners of their sessions.
func (s *State) scanDescribing(o *object, visit func(e btree.Entry, owner update.Owner)) {
	count := 0
	o.entries.From([]byte("!"), func(e btree.Entry) bool {
		count++
		if e.Key[0] != '!' || count > maxDescribing {
			return false
		}
		owner, _, _, _ := s.Session(e.Client)
		visit(e, owner)
		return true
	})
}

// stampOf returns a hash that changes with the result of entriesOf.
func (s *State) stampOf(o *object) (stamp uint64) {
	s.scanDescribing(o, func(e btree.Entry, owner update.Owner) {
		const prime = 0x9e3779b97f4a7c15
		stamp = ((stamp+e.Version)*prime + uint64(owner)) * prime
	})
	return stamp
}

func (s *State) entriesOf(o *object) *disklog.Entries {
	entries := &disklog.Entries{Space: o.space.name, Name: o.name}
	s.scanDescribing(o, func(e btree.Entry, owner update.Owner) {
		entries.Set(string(e.Key), e.Value, e.Version, owner)
	})
	return entries
}
