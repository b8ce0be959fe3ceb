// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
)

// An import parses its file once, and keeps the entries of maps and counters in a table, in the order of an export.
// Each later stage reads that table again. Leases, users and state machines stay in memory.
//
//	key    object · 0 · key. Names have no control characters, so this sorts by object first
//	value  kind 1 · line · count · time to live · lease · create · mod · puts, all uvarint · value

// space is the content of one space.
type space struct {
	name     string
	table    table
	progress *Progress
	records  int             // in the table
	entries  int             // of maps and counters; check counts them
	storeMap string          // kind of the object with the name of the store's map; empty: there is none
	logs     map[string]bool // objects of state machines
	stored   storedMachines
	machines []*machine // made of stored, when the file has ended
	keptLogs []string   // of disk machines, as users see them: see keepDiskLogs
	storeFile
	users *usersFile // nil: the file has none

	isHistory  bool   // a later record of a key replaces the earlier ones, as in a snapshot of etcd
	key, value []byte // reused by addRecord
}

// The kinds of records.
const (
	recordOfMap = iota
	recordOfCounter
	recordOfDelete
)

func (b *backup) newSpace(name string) *space {
	s := &space{name: name, table: table{spool: b.spool}, progress: b.progress}
	s.logs = map[string]bool{}
	s.stored = storedMachines{}
	s.leaseAt = map[int64]int{}
	b.spaces = append(b.spaces, s)
	return s
}

// The kinds of objects, as users see them.
const (
	kindMap     = "map"
	kindCounter = "counter"
	kindMachine = "state machine"
)

// kindOf returns the kind of the object that has an entry.
func kindOf(l *datajson.Line) string {
	switch {
	case l.Counter != "":
		return kindCounter
	case l.Machine:
		return kindMachine
	}
	return kindMap
}

func objectOf(l *datajson.Line) string { return l.Map + l.Counter }

// add adds the line with the number n.
func (s *space) add(l *datajson.Line, n int) error {
	switch {
	case !l.IsEntry():
		return s.storeFile.add(l)
	case l.Counter != "":
		return s.addRecord(recordOfCounter, l, n)
	case !l.Machine:
		return s.addRecord(recordOfMap, l, n)
	case s.stored[l.Map][l.Key] != nil:
		return fmt.Errorf("duplicate entry: %s", name(l))
	}
	s.stored.add(l)
	s.logs[l.Map] = true
	if l.Map == update.StoreMap {
		s.storeMap = kindMachine
	}
	return nil
}

func (s *space) addRecord(kind byte, l *datajson.Line, n int) error {
	s.key = append(append(append(s.key[:0], objectOf(l)...), 0), l.Key...)
	s.value = append(s.value[:0], kind)
	for _, number := range [...]int64{int64(n), l.Count, int64(l.TTL), l.Lease, l.Create, l.Mod, l.Puts} {
		s.value = binary.AppendUvarint(s.value, uint64(number))
	}
	s.value = append(s.value, l.Value...)
	s.records++
	return s.table.add(s.key, s.value)
}

// finish completes the table. Call it after the last line of the space.
func (s *space) finish() error {
	s.key = nil
	s.value = nil
	return s.table.finish()
}

// An entryCursor reads the entries of a space, sorted by object and key.
type entryCursor struct {
	datajson.Line     // its Value is valid until the next call of next
	number        int // of its line in the file
	err           error

	ctx     context.Context
	s       *space
	records *cursor
	numbers *cursor // see storeFile.numbers
}

// cursor begins a stage that reads all entries.
func (s *space) cursor(ctx context.Context, stage string) *entryCursor {
	s.progress.Begin(fmt.Sprintf("%s %.32q", stage, s.name), int64(s.records))
	c := &entryCursor{ctx: ctx, s: s, records: s.table.cursor()}
	if s.numbers != nil {
		c.numbers = s.numbers.cursor()
	}
	return c
}

// next reads an entry. It returns false at the end, and after an error.
func (c *entryCursor) next() bool {
	for c.err == nil && c.records.next() {
		c.s.progress.Add(1)
		isReplaced := c.s.isHistory && c.records.isRepeated()
		switch {
		case c.ctx.Err() != nil:
			c.err = errInterrupted
		case !isReplaced && c.records.value[0] != recordOfDelete:
			c.decode()
			c.err = c.s.convert(&c.Line, c.numbers)
			return c.err == nil
		}
	}
	if c.err == nil {
		c.err = c.records.err
	}
	return false
}

var errInterrupted = advice.Errorf("%s was interrupted", advice.TheCommand)

func (c *entryCursor) decode() {
	object, key, _ := bytes.Cut(c.records.key, []byte{0})
	objectName := objectOf(&c.Line)
	if objectName != string(object) {
		objectName = string(object)
	}
	r := binfmt.Reader{Rest: c.records.value}
	kind := r.Byte()
	c.number = int(r.Uvarint())
	c.Line = datajson.Line{Count: int64(r.Uvarint()), TTL: time.Duration(r.Uvarint())}
	for _, number := range [...]*int64{&c.Lease, &c.Create, &c.Mod, &c.Puts} {
		*number = int64(r.Uvarint())
	}
	if kind == recordOfCounter {
		c.Counter = objectName
		return
	}
	c.Map = objectName
	c.Key = string(key)
	c.Value = r.Rest // never nil, which a put would take for no value
}

// each is a stage that calls visit for each entry. The line is valid during that call.
func (s *space) each(ctx context.Context, stage string, visit func(*datajson.Line) error) error {
	c := s.cursor(ctx, stage)
	for c.next() {
		err := visit(&c.Line)
		if err != nil {
			return err
		}
	}
	return c.err
}

// check counts the entries, and finds those that contradict each other. Sorting has made them neighbors.
func (s *space) check(ctx context.Context) error {
	var previous datajson.Line
	previousNumber := 0
	c := s.cursor(ctx, "checking")
	for c.next() {
		object := objectOf(&c.Line)
		kind := kindOf(&c.Line)
		isSameObject := object == objectOf(&previous)
		switch {
		case s.logs[object]:
			return fmt.Errorf("line %d: %q is both a %s and a %s", c.number, object, kindMachine, kind)
		case isSameObject && kind != kindOf(&previous):
			return fmt.Errorf("line %d: %q is both a map and a counter", max(c.number, previousNumber), object)
		case isSameObject && c.Key == previous.Key:
			return fmt.Errorf("line %d: duplicate entry: %s", c.number, name(&c.Line))
		}
		err := s.noteEntry(&c.Line)
		if err != nil {
			return err
		}
		s.entries++
		previous = c.Line
		previousNumber = c.number
	}
	return c.err
}
