// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"evensong/bench/run"
	"evensong/replicated"
)

const (
	rowBytes         = 100
	rowsPerOperation = 10
	freezeCallers    = 16
	freezeSnapshots  = 4
)

// freezeReport has the figures of a program that writes snapshots.
type freezeReport struct {
	LongestCall time.Duration
	PerSecond   float64
	LiveHeap    uint64 // the most bytes
}

// freeze measures the writer of a state machine with Freeze, beside a separate daemon.
func (b *bench) freeze(ctx context.Context, c *cluster) error {
	programs, err := c.startPrograms(ctx, "freezer")
	if err != nil {
		return err
	}
	state := float64(b.o.state << 20)
	b.Say("freeze: %d snapshots of %d MiB", freezeSnapshots, b.o.state)
	reports, err := run.Reports[freezeReport](ctx, programs[:1], strconv.Itoa(b.o.state))
	if err != nil {
		return err
	}
	r := reports[0]
	b.r.Add(fmt.Sprintf("snapshots of %d MiB: longest call", b.o.state), "ms", "<250", r.LongestCall.Seconds()*1000)
	b.r.Add("... throughput", "calls/s", "", r.PerSecond)
	b.r.Add("... live heap of the writer", "times the state", "<4", float64(r.LiveHeap)/state)
	return nil
}

// rows is a state machine with many small strings.
type rows struct{ all []string }

// restores counts the snapshots that Restore has read. It is not a field of rows, because states that share memory get
// no test restore.
var restores atomic.Int64

// Apply replaces or appends rows. An operation has the index of its first row, and then the rows.
func (r *rows) Apply(_ replicated.Moment, operation []byte) string {
	i := int(binary.BigEndian.Uint32(operation))
	for row := range slices.Chunk(operation[4:], rowBytes) {
		if i == len(r.all) {
			r.all = append(r.all, "")
		}
		r.all[i] = string(row)
		i++
	}
	return ""
}

// Freeze copies only the references, because strings never change.
func (r *rows) Freeze() func(io.Writer) error {
	frozen := slices.Clone(r.all)
	return func(w io.Writer) error {
		b := bufio.NewWriter(w)
		for _, row := range frozen {
			_, _ = b.WriteString(row) // Flush returns the error
		}
		return b.Flush()
	}
}

// Restore reads the rows.
func (r *rows) Restore(from io.Reader) error {
	b := bufio.NewReader(from)
	row := make([]byte, rowBytes)
	for {
		_, err := io.ReadFull(b, row)
		if errors.Is(err, io.EOF) {
			runtime.GC() // to measure the live heap when it is largest
			restores.Add(1)
			return nil
		}
		if err != nil {
			return err
		}
		r.all = append(r.all, string(row))
	}
}

// rowsAt returns an operation with n rows.
func rowsAt(first, n int) []byte {
	operation := make([]byte, 4+n*rowBytes)
	binary.BigEndian.PutUint32(operation, uint32(first))
	return operation
}

// runFreezer is the role "freezer". A command is the size of the state in MiB, and the answer a freezeReport.
func runFreezer(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	return run.Answer(in, out, func(words []string) (string, error) {
		mebibytes, err := strconv.Atoi(words[0])
		if err != nil {
			return "", err
		}
		s, err := replicated.Open(ctx, args[0], space, replicated.WithCodec(replicated.Raw{}))
		if err != nil {
			return "", err
		}
		defer s.Close()
		report, err := writeRows(ctx, s, mebibytes<<20/rowBytes)
		if err != nil {
			return "", err
		}
		b, err := json.Marshal(report)
		return string(b), err
	})
}

// writeRows fills a state machine, and then replaces random rows during some snapshots.
func writeRows(ctx context.Context, s *replicated.Space, count int) (*freezeReport, error) {
	var calls atomic.Int64
	fresh := func() *rows { return &rows{} }
	m, err := replicated.OpenMachine(ctx, s, "rows", fresh)
	for i := 0; i < count && err == nil; i += 1000 {
		_, err = m.Do(ctx, rowsAt(i, min(1000, count-i)))
	}
	if err != nil {
		return nil, err
	}
	restores.Store(0)
	var longest [freezeCallers]time.Duration
	var errs [freezeCallers + 1]error
	report := &freezeReport{}
	stop := run.Background(ctx, report.watchHeap)
	began := time.Now()
	var callers sync.WaitGroup
	for i := range freezeCallers {
		callers.Go(func() {
			for restores.Load() <= freezeSnapshots && errs[i] == nil {
				start := time.Now()
				_, errs[i] = m.Do(ctx, rowsAt(rand.N(count-rowsPerOperation), rowsPerOperation))
				longest[i] = max(longest[i], time.Since(start))
				calls.Add(1)
			}
		})
	}
	callers.Wait()
	errs[freezeCallers] = stop()
	report.LongestCall = slices.Max(longest[:])
	report.PerSecond = float64(calls.Load()) / time.Since(began).Seconds()
	return report, errors.Join(errs[:]...)
}

// watchHeap records the greatest live heap that a garbage collection finds, until ctx ends.
func (r *freezeReport) watchHeap(ctx context.Context) error {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	for run.Pause(ctx, 10*time.Millisecond) == nil {
		metrics.Read(live)
		r.LiveHeap = max(r.LiveHeap, live[0].Value.Uint64())
	}
	return nil
}
