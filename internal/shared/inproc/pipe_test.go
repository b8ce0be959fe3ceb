// SPDX-License-Identifier: Apache-2.0

package inproc

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// echo is a daemon that returns its input. It sleeps until it is notified, so a lost notification is a deadlock.
func echo(p *Pipe, notified <-chan struct{}, r *rand.Rand) {
	for range notified {
		p.Rearm()
		if p.IsAbandoned() {
			return
		}
		for b := p.Input(); len(b) > 0; b = p.Input() {
			b = b[:1+r.IntN(len(b))]
			n, full := p.Write([][]byte{b[:len(b)/2], b[len(b)/2:]})
			p.Discard(n)
			if full {
				break
			}
		}
	}
}

// All bytes arrive in order, while the buffers grow, wrap around and fill up.
func TestPipeKeepsBytes(t *testing.T) {
	want := make([]byte, 8*mostBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	for seed := range uint64(18) {
		synctest.Test(t, func(t *testing.T) {
			notified := make(chan struct{}, 1)
			p := NewPipe(func() { notified <- struct{}{} })
			c := p.Conn()
			var work sync.WaitGroup
			defer work.Wait()
			defer c.Close()
			work.Go(func() { echo(p, notified, rand.New(rand.NewPCG(seed, 1))) })
			work.Go(func() {
				r := rand.New(rand.NewPCG(seed, 2))
				for rest := want; len(rest) > 0; {
					b := rest[:min(len(rest), 1+r.IntN(1000<<(seed%10)))]
					n := c.WriteNow(b)
					_, _ = c.Write(b[n:]) // after an error, the comparison fails
					rest = rest[len(b):]
				}
			})
			if seed%2 == 0 {
				synctest.Wait() // both directions are full
			}
			got := make([]byte, len(want))
			if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, want) {
				t.Errorf("seed %d: the bytes differ: %v", seed, err)
			}
		})
	}
}

func TestPipeEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPipe(func() {})
		c := p.Conn()
		b := make([]byte, 2*mostBytes)
		want := func(what string, got, want error) {
			t.Helper()
			if !errors.Is(got, want) {
				t.Errorf("%s: got %v, want %v", what, got, want)
			}
		}
		begin := time.Now()
		want("SetDeadline", c.SetDeadline(begin.Add(time.Second)), nil)
		want("SetReadDeadline", c.SetReadDeadline(begin.Add(time.Minute)), nil)
		n, err := c.Write(b)
		want("a write to a full pipe", err, os.ErrDeadlineExceeded)
		if n != mostBytes || time.Since(begin) != time.Second {
			t.Errorf("the write took %d bytes and %v", n, time.Since(begin))
		}
		_, err = c.Read(b)
		want("a read of an empty pipe", err, os.ErrDeadlineExceeded)
		if time.Since(begin) != time.Minute {
			t.Errorf("the read ended after %v", time.Since(begin))
		}

		want("no deadline", c.SetDeadline(time.Time{}), nil)
		time.AfterFunc(time.Second, func() {
			p.Write([][]byte{[]byte("last")})
			p.Close()
		})
		_, err = c.Write(b)
		want("a write during the daemon's Close", err, nil)
		if last, err := io.ReadAll(c); string(last) != "last" || err != nil {
			t.Errorf("the last bytes are %q, %v", last, err)
		}

		c = NewPipe(func() {}).Conn()
		time.AfterFunc(time.Second, func() { c.Close() })
		_, err = c.Read(b)
		want("a read during Close", err, net.ErrClosed)
		_, err = c.Write(b)
		want("a write after Close", err, net.ErrClosed)
	})
}
