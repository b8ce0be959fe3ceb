// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"encoding/gob"
	"errors"
	"os"
	"os/exec"
	"slices"
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testseed"
)

// TestMixedWithRelease lets a release and this source take turns on one directory. Both fail, crash, compact, discard
// and repair there. Each reads what the other has written, and an outdated list of segments raises no alarm.
func TestMixedWithRelease(t *testing.T) {
	testlong.Test(t, "the source of a release")
	testrelease.Run(t, testrelease.Since(testrelease.WithTCP), func(t *testing.T, commit string) {
		release := startRelease(t, commit)
		histories, removals := 0, 0
		for seed := range testseed.Of(t, 60, 2000) {
			h := newTrial(t, seed)
			for range 1 + h.r.IntN(3) {
				h.run(openHere, true)
				isListed := h.isAcked && !h.harmed
				for range 1 + h.r.IntN(3) {
					isListed = !h.maybeLoseFiles() && isListed
					faults := h.r.IntN(2) == 0
					h.run(release.open, faults)
					isListed = isListed && !faults
					if isListed {
						removals += h.removeEach()
					} else {
						removals += h.removeEachBeside(release.open)
					}
				}
			}
			h.run(openHere, false)
			removals += h.removeEach()
			h.open(release.open, h.disk)
			histories++
		}
		t.Logf("%d histories, %d removals", histories, removals)
	})
}

// maybeLoseFiles sometimes removes the last segment, or all segments and the bounds. The list stays.
func (h *trial) maybeLoseFiles() bool {
	segments := h.segments()
	if len(segments) == 0 || h.r.IntN(5) > 0 {
		return false
	}
	if h.r.IntN(2) == 0 {
		segments = segments[len(segments)-1:]
	} else {
		h.disk.put(boundsFile, nil)
		h.possible = append(h.possible, state{})
	}
	for _, s := range segments {
		h.disk.put(s.name(), nil)
	}
	h.disk.names = nil // a loss of power brings no file back
	h.harmed = true
	return true
}

// removeEachBeside replaces removeEach for segments that no list covers. This source must notice each loss that the
// release notices.
func (h *trial) removeEachBeside(release opener) int {
	h.open(openHere, h.disk.clone(nil))
	segments := h.segments()
	for _, s := range segments {
		_, health, got := openHere(h.t, h.without(s))
		if health == replica.Damaged {
			continue
		}
		if _, wantHealth, want := release(h.t, h.without(s)); health != wantHealth || !got.equal(want) {
			h.t.Fatalf("seed %d: UNNOTICED: without %s: health %v, but %v in the release", h.seed, s.name(), health, wantHealth)
		}
	}
	return len(segments)
}

// message is a call, or a result if Op is empty. testdata/released has the same type.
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

// releasedLog is the Log of a release, in another process. It has one directory open at a time.
type releasedLog struct {
	t     *testing.T
	in    *gob.Decoder
	out   *gob.Encoder
	dir   Dir
	files []File
}

func startRelease(t *testing.T, commit string) *releasedLog {
	cmd := exec.Command(testrelease.Program(t, commit, "testdata/released"))
	cmd.Stderr = os.Stderr
	calls, err := cmd.StdinPipe()
	must(t, err)
	results, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { must(t, errors.Join(calls.Close(), cmd.Wait())) })
	return &releasedLog{t: t, in: gob.NewDecoder(results), out: gob.NewEncoder(calls)}
}

func (l *releasedLog) open(_ *testing.T, d Dir) (anyLog, replica.Health, *state) {
	l.dir, l.files = d, nil
	m := l.call(message{Op: "Open"})
	s := &state{epoch: m.Epoch, committed: m.Committed, last: m.LastTerm}
	for _, e := range append(slices.Collect((&record{entries: m.Bytes}).change(0).Entries), m.Entries...) {
		s.log = append(s.log, string(e))
	}
	return l, m.Health, s
}

// call sends a call, and serves the directory until the result arrives.
func (l *releasedLog) call(m message) message {
	for {
		must(l.t, l.out.Encode(m))
		var got message
		must(l.t, l.in.Decode(&got))
		if got.Op == "" {
			return got
		}
		m = l.serve(got)
	}
}

func (l *releasedLog) serve(m message) (result message) {
	var err error
	var file File
	switch m.Op {
	case "Names":
		result.Names, err = l.dir.Names()
	case "Read":
		result.Bytes, err = l.dir.Read(m.Name)
	case "Create":
		file, err = l.dir.Create(m.Name)
	case "Append":
		file, err = l.dir.Append(m.Name)
	case "Rename":
		err = l.dir.Rename(m.Name, m.To)
	case "Remove":
		err = l.dir.Remove(m.Name)
	case "SyncNames":
		err = l.dir.Sync()
	case "Write":
		var n int
		n, err = l.files[m.File].Write(m.Bytes)
		result.At = int64(n)
	case "Sync":
		err = l.files[m.File].Sync()
	case "Close":
		err = l.files[m.File].Close()
	}
	if file != nil {
		result.File = len(l.files)
		l.files = append(l.files, file)
	}
	if err != nil {
		result.Err = err.Error()
	}
	return result
}

// do calls a method that returns only an error. The snapshot may be nil.
func (l *releasedLog) do(m message, s *replica.Snapshot) error {
	if s != nil {
		m.Base, m.List = s.At, s.List
		m.Bytes = slices.Concat(s.State...)
	}
	if text := l.call(m).Err; text != "" {
		return errors.New(text)
	}
	return nil
}

func (l *releasedLog) Write(c *replica.Change) error {
	return l.do(message{
		Op: "Write", Epoch: c.Epoch, LastTerm: c.LastTerm, Committed: c.Committed, From: c.From,
		Entries: slices.Collect(c.Entries), Whole: c.Whole,
	}, c.Snapshot)
}

func (l *releasedLog) Snapshot(epoch update.Epoch, s *replica.Snapshot) error {
	return l.do(message{Op: "Snapshot", Epoch: epoch}, s)
}

func (l *releasedLog) Compact(epoch update.Epoch, at update.Position) {
	l.call(message{Op: "Compact", Epoch: epoch, Base: at})
}

func (l *releasedLog) Discard() error { return l.do(message{Op: "Discard"}, nil) }
func (l *releasedLog) Stop() error    { return l.do(message{Op: "Stop"}, nil) }
func (l *releasedLog) Close()         { l.call(message{Op: "Close"}) }
