// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
)

// uplink is the link of a program to the daemons. It counts what the program sends.
type uplink struct {
	perSecond atomic.Int64 // bytes; zero: no limit
	carried   atomic.Int64
}

type uplinkConn struct {
	net.Conn
	link *uplink
}

func (c uplinkConn) Write(b []byte) (written int, err error) {
	for piece := range slices.Chunk(b, 16<<10) {
		if rate := c.link.perSecond.Load(); rate > 0 {
			time.Sleep(time.Duration(len(piece)) * time.Second / time.Duration(rate))
		}
		n, err := c.Conn.Write(piece)
		written += n
		c.link.carried.Add(int64(n))
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// open returns a map of a program behind the link.
func (l *uplink) open(t *testing.T, c *cluster) (*Space, *Map[string]) {
	t.Helper()
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := c.Dial(ctx, network, address)
		return uplinkConn{nc, l}, err
	}
	s := c.openVia("a:1", client.WithDialFunc(dial))
	return s, mapOf[string](t, s, "m")
}

// Large updates cross a slow link once, although pings wait behind them. Each link is slower than the one before, so
// that only a measurement helps.
func TestLargeUpdatesTravelOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var link uplink
		_, m := link.open(t, newCluster(t, 2))
		value := strings.Repeat("x", 1_000_000)
		for _, rate := range []int64{400_000, 250_000, 150_000, 100_000} {
			link.perSecond.Store(rate)
			if err := m.Put(t.Context(), "k", value); err != nil {
				t.Fatalf("at %d bytes a second: %v", rate, err)
			}
			time.Sleep(time.Minute)
			if n := link.carried.Swap(0); n > 1_100_000 {
				t.Fatalf("at %d bytes a second, the program has sent %d bytes", rate, n)
			}
		}
	})
}

// A measurement on a fast link does not let the program flood the link when it has become slow.
func TestLinkBecomesSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var link uplink
		_, m := link.open(t, newCluster(t, 2))
		for _, rate := range []int64{0, 400_000, 400_000, 400_000} {
			link.perSecond.Store(rate)
			must(t, m.Put(t.Context(), "k", strings.Repeat("x", 1_000_000)))
		}
		time.Sleep(time.Minute)
		if n := link.carried.Load(); n > 6_100_000 {
			t.Errorf("the program has sent %d bytes for four updates of 1 MB", n)
		}
	})
}

// Large updates on a fast link do not keep a program at a daemon that hangs. Without a measurement, they keep it only
// for a part of its lease.
func TestLargeUpdatesBesideHungDaemon(t *testing.T) {
	for measured, limit := range map[bool]time.Duration{true: 1250 * time.Millisecond, false: 1750 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			var link uplink
			c := newCluster(t, 2)
			s, m := link.open(t, c)
			defer s.keepSession()()
			value := strings.Repeat("x", 1_000_000)
			if measured {
				must(t, m.Put(t.Context(), "k", value))
			}
			time.Sleep(time.Second + tickTime/2)
			_, until, _ := s.sessionHolds()
			c.Set(func() { c.Daemons[0].Silent = true })
			began := time.Now()
			errs := make(chan error)
			for range 6 {
				go func() { errs <- m.Put(t.Context(), "k", value) }()
			}
			var err error
			for range 6 {
				err = errors.Join(err, <-errs)
			}
			if took := time.Since(began); err != nil || took > limit || time.Now().After(until) {
				t.Errorf("measured %v: %v after %v, with %v of the lease left", measured, err, took, time.Until(until))
			}
		})
	}
}
