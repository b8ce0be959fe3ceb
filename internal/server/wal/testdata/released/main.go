// SPDX-License-Identifier: Apache-2.0

// Command released runs the write-ahead log of a release on the simulated disk of a test. It reads calls of the log
// from its standard input, and sends calls of the disk back. mixed_test.go has the other side.
package main

import (
	"encoding/gob"
	"errors"
	"io/fs"
	"os"
	"slices"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
	"evensong/internal/server/wal"
)

// message is a call, or a result if Op is empty.
type message struct {
	Op, Name, To, Err string
	File              int
	At                int64
	Bytes             []byte
	Names             []string

	Health          replica.Health
	Epoch           update.Epoch
	LastTerm        evs.RingID
	Committed, From update.Position
	Entries         [][]byte
	Whole           bool
	Base            update.Position // of the snapshot in Bytes; zero: none
	List            replica.List
}

var (
	in  = gob.NewDecoder(os.Stdin)
	out = gob.NewEncoder(os.Stdout)
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	var log *wal.Log
	for {
		var m, result message
		if in.Decode(&m) != nil {
			return
		}
		var snapshot *replica.Snapshot
		if m.Base > 0 {
			snapshot = &replica.Snapshot{At: m.Base, List: m.List, State: [][]byte{m.Bytes}, Length: len(m.Bytes)}
		}
		var err error
		switch m.Op {
		case "Open":
			log, result = open()
		case "Write":
			err = log.Write(&replica.Change{
				Epoch: m.Epoch, LastTerm: m.LastTerm, Committed: m.Committed, From: m.From,
				Entries: slices.Values(m.Entries), Whole: m.Whole, Snapshot: snapshot,
			})
		case "Snapshot":
			err = log.Snapshot(m.Epoch, snapshot)
		case "Compact":
			log.Compact(m.Epoch, m.Base)
		case "Discard":
			err = log.Discard()
		case "Stop":
			err = log.Stop()
		case "Close":
			log.Close()
		}
		if err != nil {
			result.Err = err.Error()
		}
		must(out.Encode(result))
	}
}

func open() (*wal.Log, message) {
	log, durable, err := wal.Open(dir{}, 7)
	must(err)
	if durable == nil {
		return log, message{}
	}
	m := message{Health: durable.Health}
	if durable.Epoch == 0 {
		return log, m
	}
	durable.Health = replica.Sound
	c, _ := replica.New(replica.Config{}, durable).Since(replica.Mark{})
	m.Epoch = c.Epoch
	m.LastTerm = c.LastTerm
	m.Committed = c.Committed
	m.Entries = slices.Collect(c.Entries)
	if c.Snapshot != nil {
		m.Bytes = slices.Concat(c.Snapshot.State...)
	}
	return log, m
}

func call(m message) (result message, err error) {
	must(out.Encode(m))
	must(in.Decode(&result))
	switch result.Err {
	case "":
		return result, nil
	case fs.ErrNotExist.Error():
		return result, fs.ErrNotExist
	}
	return result, errors.New(result.Err)
}

func do(m message) error {
	_, err := call(m)
	return err
}

type dir struct{}

func (dir) Names() ([]string, error) {
	result, err := call(message{Op: "Names"})
	return result.Names, err
}

func (dir) Read(name string) ([]byte, error) {
	result, err := call(message{Op: "Read", Name: name})
	return result.Bytes, err
}

func openFile(op, name string) (wal.File, error) {
	result, err := call(message{Op: op, Name: name})
	return file(result.File), err
}

func (dir) Create(name string) (wal.File, error) { return openFile("Create", name) }
func (dir) Append(name string) (wal.File, error) { return openFile("Append", name) }
func (dir) Rename(from, to string) error         { return do(message{Op: "Rename", Name: from, To: to}) }
func (dir) Remove(name string) error             { return do(message{Op: "Remove", Name: name}) }
func (dir) Sync() error                          { return do(message{Op: "SyncNames"}) }

type file int

func (f file) Write(b []byte) (int, error) {
	result, err := call(message{Op: "Write", File: int(f), Bytes: b})
	return int(result.At), err
}

func (f file) WriteAt([]byte, int64) (int, error) { panic("the test asks for no filler") }
func (f file) Truncate(int64) error               { panic("the test asks for no filler") }
func (f file) Sync() error                        { return do(message{Op: "Sync", File: int(f)}) }
func (f file) Close() error                       { return do(message{Op: "Close", File: int(f)}) }
