// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"time"

	"evensong/bench/run"
)

const (
	// holders are the processes that share the sessions.
	holders = 2
	// settleTime is the time before the daemon's memory is read.
	settleTime = 3 * time.Second
	probe      = "probe" // the key that is updated
)

// sessions has many sessions with one daemon, each with a copy of a small map.
func (b *bench) sessions(ctx context.Context, c *cluster) error {
	address := "unix:" + c.Daemons[0].Unix
	s, m, err := run.OpenMap[[]byte](ctx, address, space, "few")
	if err != nil {
		return err
	}
	defer s.Close()
	for i := range 10 {
		if err := m.Put(ctx, strconv.Itoa(i), make([]byte, b.o.bytes)); err != nil {
			return err
		}
	}
	if err := run.Pause(ctx, settleTime); err != nil {
		return err
	}
	before, _ := c.Daemons[0].Memory()
	b.Say("sessions: opening %d", b.o.sessions)
	n := b.o.sessions / holders
	for range holders {
		if _, err := c.StartProgram("holder", run.Self(), "holder", address, strconv.Itoa(n)); err != nil {
			return err
		}
	}
	if _, err := run.Ask(ctx, c.Programs, ""); err != nil {
		return err
	}
	if err := run.Pause(ctx, settleTime); err != nil {
		return err
	}
	after, _ := c.Daemons[0].Memory()
	var last []float64
	for range 3 * b.o.pairs {
		value := binary.LittleEndian.AppendUint64(nil, uint64(time.Now().UnixNano()))
		if err := m.Put(ctx, probe, value); err != nil {
			return err
		}
		times, err := run.Reports[float64](ctx, c.Programs, "seen") // microseconds
		if err != nil {
			return err
		}
		last = append(last, slices.Max(times)/1e3)
		if err := run.Pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	b.r.Add(fmt.Sprintf("%d sessions: until an update has reached all", holders*n), "ms", "<100", last...)
	b.r.Add("... memory of the daemon for each", "KiB", "<16", (after-before)/1024/float64(holders*n))
	return nil
}

// runHolder is the role "holder": ADDRESS SESSIONS. It prints "ready" when each session has its copy. A line of its
// input asks for the time, in microseconds, that the next update took to reach all sessions.
func runHolder(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	n, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	seen, failed := &arrivals{sessions: n, all: make(chan time.Duration, 1)}, make(chan error, n)
	var copies sync.WaitGroup
	room := make(chan struct{}, 32) // limits the sessions that connect at the same time
	for range n {
		copies.Add(1)
		room <- struct{}{}
		go func() {
			_, m, err := run.OpenMap[[]byte](ctx, args[0], space, "few")
			<-room
			copies.Done()
			if err != nil {
				failed <- err
				return
			}
			for e, err := range m.Watch(ctx) {
				if err != nil {
					failed <- err
					return
				}
				if e.Key == probe {
					seen.add(time.Since(time.Unix(0, int64(binary.LittleEndian.Uint64(e.Value)))))
				}
			}
		}()
	}
	copies.Wait()
	select {
	case err := <-failed:
		return err
	default:
	}
	return run.Answer(in, out, func([]string) (string, error) {
		select {
		case last := <-seen.all:
			return fmt.Sprint(last.Microseconds()), nil
		case err := <-failed:
			return "", err
		}
	})
}

// arrivals measures how long an update takes to reach all sessions of a process.
type arrivals struct {
	sessions int
	all      chan time.Duration // the time of the last session, once all have the update

	mu   sync.Mutex
	have int
	last time.Duration
}

func (a *arrivals) add(took time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last = max(a.last, took)
	if a.have++; a.have == a.sessions {
		a.all <- a.last
		a.have, a.last = 0, 0
	}
}
