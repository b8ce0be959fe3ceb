// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
	"evensong/internal/shared/dataclient"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// The largest updates take little more than their time on the link, from a program's first call on. Its lock holds,
// and no roll call excludes its daemon.
func TestLargeUpdatesOnNarrowLinks(t *testing.T) {
	testlong.Test(t, "large data")
	const size = min(update.MaxValue-1000, 8<<20)
	for _, bits := range []int{10e6, 100e6} {
		synctest.Test(t, func(t *testing.T) {
			c := Start(t, "a", "b", "c")
			for _, d := range []string{"a", "b", "c"} {
				c.SetBandwidth(d, bits)
			}
			s := c.Open("a", "files")
			m := openMap[string](t, s, "files")
			held := keepLock(t, s, "lock")
			time.Sleep(5 * time.Second)
			onLink := 2 * 8 * size * time.Second / time.Duration(bits)
			for i := range 3 {
				began := time.Now()
				err := m.Put(t.Context(), "k", strings.Repeat("x", size))
				took := time.Since(began)
				t.Logf("%d Mbit/s, put %d: %v, of which the link needs %v", bits/1e6, i, took, onLink)
				if err != nil || took > onLink*3/2 || held.Err() != nil {
					t.Fatalf("LIVE-14: the put ends with %v, and the lock with %v", err, held.Err())
				}
			}
			if n := (&stage{Cluster: c}).verdicts(); n > 0 {
				t.Errorf("LIVE-14: %d verdicts against a daemon whose data arrives", n)
			}
		})
	}
}

// slowConn sends and receives 10 Mbit/s.
type slowConn struct{ net.Conn }

const (
	slowByteTime = 8 * time.Second / 10e6
	slowBurst    = 16 << 10
)

func (c slowConn) Write(b []byte) (written int, err error) {
	for burst := range slices.Chunk(b, slowBurst) {
		time.Sleep(time.Duration(len(burst)) * slowByteTime)
		n, err := c.Conn.Write(burst)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), slowBurst)])
	time.Sleep(time.Duration(n) * slowByteTime)
	return n, err
}

// openSlow opens the space "files" at daemon a, through a slowConn.
func openSlow(c *Cluster) *replicated.Space {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := c.dial(ctx, c.named("a"), network, address)
		if err != nil {
			return nil, err
		}
		return slowConn{conn}, nil
	}
	return c.Open("a", "files", replicated.WithClient(client.WithDialFunc(dial)))
}

// A put and its change each take longer than a lease on the program's own link. The program keeps its lock.
func TestKeepalivesOvertakeLargeValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openSlow(Start(t, "a"))
		m := openMap[string](t, s, "files")
		held := keepLock(t, s, "lock")
		err := m.Put(t.Context(), "k", strings.Repeat("x", 8<<20))
		time.Sleep(update.MinLease)
		if err != nil || held.Err() != nil {
			t.Errorf("the put ends with %v, and the lock with %v", err, context.Cause(held))
		}
	})
}

// The break of a lock waits behind a large change. No renewal overtakes it, so the holder stops before the next one
// begins.
func TestKeepalivesDoNotOvertakeBreak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a")
		slow, fast := openSlow(c), c.Open("a", "files")
		openMap[string](t, slow, "files")
		held := keepLock(t, slow, "lock")
		time.Sleep(time.Second)
		if err := openMap[string](t, fast, "files").Put(t.Context(), "k", strings.Repeat("x", 8<<20)); err != nil {
			t.Fatal(err)
		}
		operator := dataclient.NewSession(c.Dial("a", dataclient.Option()))
		r := datajson.Request{Do: datajson.DoList, Space: "files", Map: update.LockPrefix + "lock"}
		list, err := operator.Ask(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		r.Do, r.Key = datajson.DoBreak, list.Entries[0].Key
		if _, err := operator.Ask(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		keepLock(t, fast, "lock")
		if held.Err() == nil {
			t.Error("two programs hold the lock")
		}
	})
}

// narrowConn receives 100 Mbit/s.
type narrowConn struct{ net.Conn }

func (c narrowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	time.Sleep(time.Duration(n) * 8 * time.Second / 100e6)
	return n, err
}

// openNarrow opens the space "files" from the machine of a daemon. isNarrow selects the networks with 100 Mbit/s.
func openNarrow(c *Cluster, name string, isNarrow func(network string) bool) *replicated.Space {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := c.dial(ctx, c.named(name), network, address)
		if err == nil && isNarrow(network) {
			conn = narrowConn{conn}
		}
		return conn, err
	}
	return c.Open(name, "files", replicated.WithClient(client.WithDialFunc(dial)))
}

// A program moves to a daemon on another machine, and copies its maps again. Its keepalives wait for one value at most.
func TestLockSurvivesReloadOfLargeValues(t *testing.T) {
	testlong.Test(t, "large data")
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a", "b", "c")
		s := openNarrow(c, "c", func(network string) bool { return network != "unix" })
		var m *replicated.Map[string]
		for i, values := range []int{4, 1, 1} {
			var err error
			m, err = replicated.OpenMap[string](t.Context(), s, fmt.Sprint("files", i))
			for k := 0; k < values && err == nil; k++ {
				err = m.Put(t.Context(), fmt.Sprint(k), strings.Repeat("x", 8<<20))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		held := keepLock(t, s, "lock")
		c.Crash("c")
		time.Sleep(8 * time.Second)
		if err := m.Put(t.Context(), "small", "x"); err != nil || held.Err() != nil {
			t.Fatalf("a put ends with %v, and the lock with %v", err, context.Cause(held))
		}
	})
}

// The changes of one map keep a program's queue long. It can still open another map that has a large value.
func TestLargeValueLoadsBesideStreamOfChanges(t *testing.T) {
	testlong.Test(t, "large data")
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a")
		large, err := replicated.OpenMap[string](t.Context(), c.Open("a", "files"), "large")
		if err == nil {
			err = large.Put(t.Context(), "k", strings.Repeat("x", 3<<20))
		}
		if err != nil {
			t.Fatal(err)
		}
		s := openNarrow(c, "a", func(string) bool { return true })
		busy := openMap[string](t, s, "busy")
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		var writers sync.WaitGroup
		defer writers.Wait()
		defer cancel()
		value := strings.Repeat("y", 256<<10)
		for i := range 16 {
			writers.Go(func() {
				for busy.Put(ctx, fmt.Sprint(i), value) == nil {
				}
			})
		}
		time.Sleep(time.Second)
		if _, err := replicated.OpenMap[string](ctx, s, "large"); err != nil {
			t.Fatalf("the map does not open within 2 s: %v", err)
		}
	})
}
