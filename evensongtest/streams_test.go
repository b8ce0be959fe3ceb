// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/sim/network"
	"evensong/replicated"
)

// streamPair returns both ends of a connection between two machines.
func streamPair(t *testing.T, c *Cluster, from, to string) (dialed, accepted net.Conn) {
	t.Helper()
	return connectPair(t, c.Streams(from, 4900), c.Streams(to, 4901))
}

func connectPair(t *testing.T, dialer, acceptor replicated.Streams) (dialed, accepted net.Conn) {
	t.Helper()
	dialed, err := dialer.Dial(t.Context(), acceptor.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err = acceptor.Accept()
	err = errors.Join(err, dialer.Close(), acceptor.Close())
	if err != nil {
		t.Fatal(err)
	}
	return dialed, accepted
}

// sendRandom sends so many bytes and closes the connection. It returns them.
func sendRandom(conn net.Conn, size int) []byte {
	sent := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		_, _ = conn.Write(sent)
		_ = conn.Close()
	}()
	return sent
}

func TestStreamsKeepBytesAcrossPartitions(t *testing.T) {
	for _, to := range []string{"a", "b"} {
		synctest.Test(t, func(t *testing.T) {
			c := Start(t, "a", "b")
			out, in := streamPair(t, c, "a", to)
			c.Partition("a")
			sent := sendRandom(out, network.FlowBytes+100)
			_ = in.SetReadDeadline(time.Now().Add(time.Second))
			first, err := io.ReadAll(in)
			isBlocked := len(first) == 0 && errors.Is(err, os.ErrDeadlineExceeded)
			if isBlocked != (to == "b") {
				t.Errorf("to %s: %d bytes arrive in a partition: %v", to, len(first), err)
			}
			c.Heal()
			_ = in.SetDeadline(time.Time{})
			rest, err := io.ReadAll(in)
			if err != nil || !bytes.Equal(append(first, rest...), sent) {
				t.Errorf("to %s: %d other bytes arrive: %v", to, len(first)+len(rest), err)
			}
			_, err = in.Write(sent)
			if !errors.Is(err, syscall.EPIPE) {
				t.Errorf("a write to a closed end returns %v", err)
			}
		})
	}
}

func TestStreamsHaveTheDelayOfTheirLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Config{Delay: 10 * time.Millisecond}.Start(t, "a", "b")
		c.SetDelay("a", "b", 15*time.Millisecond)
		begin := time.Now()
		out, in := streamPair(t, c, "a", "b")
		sendRandom(out, 1)
		_, err := io.ReadAll(in)
		took := time.Since(begin).Truncate(time.Millisecond)
		if err != nil || took != 40*time.Millisecond {
			t.Errorf("a handshake and one byte take %v: %v", took, err)
		}
	})
}

func TestStreamsFillANarrowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Config{Delay: 20 * time.Millisecond}.Start(t, "a", "b")
		narrow := network.Lane{ByteTime: 800 * time.Nanosecond, Queue: 50 * time.Millisecond}
		c.inject(func(d *daemon) { d.Out = narrow }, c.daemons[0])
		out, in := streamPair(t, c, "a", "b")
		begin := time.Now()
		sent := sendRandom(out, 3<<20)
		got, err := io.ReadAll(in)
		share := float64(time.Duration(len(got))*narrow.ByteTime) / float64(time.Since(begin))
		c.inject(func(d *daemon) { narrow = d.Out }, c.daemons[0])
		if err != nil || !bytes.Equal(got, sent) {
			t.Errorf("%d other bytes arrive: %v", len(got), err)
		}
		if share < 0.8 || share > 1 || narrow.Dropped == 0 {
			t.Errorf("the stream gets %.2f of the link, whose queue drops %d bytes", share, narrow.Dropped)
		}
	})
}

func TestStreamsRefuseAndReopen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a", "b")
		a := c.Streams("a", 4900)
		dial := func(want error) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			_, err := a.Dial(ctx, "b:4900")
			if !errors.Is(err, want) {
				t.Errorf("Dial returns %v, want %v", err, want)
			}
		}
		first := c.Streams("b", 4900)
		time.AfterFunc(time.Second, func() { _ = first.Close() })
		_, err := first.Accept()
		if !errors.Is(err, net.ErrClosed) {
			t.Errorf("Accept returns %v after Close", err)
		}
		dial(syscall.ECONNREFUSED)
		c.Streams("b", 4900)
		_ = first.Close()
		dial(nil)
		c.Partition("a")
		dial(context.DeadlineExceeded)
		go func() { _, _ = a.Accept() }() // the end of the test ends it
	})
}

func TestStreamsReportMistakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &failures{TB: t}
		c := Start(r, "a")
		c.Streams("a", 4900)
		for _, row := range []struct {
			daemon string
			port   int
			want   string
		}{{"x", 4900, "no daemon"}, {"a", 0, "from 1"}, {"a", port, "the daemon has"}, {"a", 4900, "in use"}} {
			r.text = ""
			s := c.Streams(row.daemon, row.port)
			_, accept := s.Accept()
			_, dial := s.Dial(t.Context(), "a:4900")
			if strings.Count(fmt.Sprint(r.text, accept, dial), row.want) != 3 {
				t.Errorf("%+v: the test gets %q, Accept %v, and Dial %v", row, r.text, accept, dial)
			}
		}
	})
}

// A later segment repairs a loss at once. Otherwise the sender waits for a timeout, which doubles.
func TestStreamsRetransmit(t *testing.T) {
	for _, row := range []struct {
		cut, want time.Duration
		later     string
	}{{10 * ms, 10 * ms, "b"}, {10 * ms, 200 * ms, ""}, {300 * ms, 600 * ms, "b"}, {time.Second, 1400 * ms, ""}} {
		synctest.Test(t, func(t *testing.T) {
			c := Start(t, "a", "b")
			out, in := streamPair(t, c, "a", "b")
			began := time.Now()
			c.inject(lossy(1, true, false), c.daemons[1])
			_, _ = io.WriteString(out, "a")
			time.Sleep(row.cut)
			c.inject(lossy(0, true, false), c.daemons[1])
			_, _ = io.WriteString(out, row.later)
			got := make([]byte, 1+len(row.later))
			_, err := io.ReadFull(in, got)
			if took := time.Since(began).Truncate(10 * ms); err != nil || took != row.want || string(got) != "a"+row.later {
				t.Errorf("%+v: %q arrives after %v: %v", row, got, took, err)
			}
		})
	}
}

// A daemon's close discards the bytes that have not left, and its machine answers later segments with a reset.
func TestStreamsReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a", "b")
		var dialer *network.Listener
		c.inject(func(d *daemon) { dialer, _ = d.ListenForDaemon(4900) }, c.daemons[0])
		dialer.Resets = true
		out, in := connectPair(t, dialer, c.Streams("b", 4901))
		c.Partition("a")
		sendRandom(out, 100)
		time.Sleep(ms)
		c.Heal()
		_, _ = io.WriteString(in, "a")
		got, err := io.ReadAll(in)
		if len(got) > 0 || !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%d bytes arrive, and then %v", len(got), err)
		}
	})
}
