// SPDX-License-Identifier: Apache-2.0

package snapstream

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testport"
)

// A pair has a donor and a receiver.
type pair struct {
	donor, receiver *Endpoint
	listener        *testport.Listener
	known           atomic.Pointer[Key]
	write           func(io.Writer) error
	donations       atomic.Int32
	outcomes        chan error
	seen            bytes.Buffer // by an observer of the network
}

func (p *pair) Knows(k Key) bool { return k == *p.known.Load() }

func (p *pair) Donate(least uint64, send func(string, func(io.Writer) error) error) error {
	if least > 7 {
		return errors.New("it is behind")
	}
	p.donations.Add(1)
	p.outcomes <- send("mark", p.write)
	return nil
}

type tapped struct {
	net.Conn
	seen *bytes.Buffer
}

func (c tapped) Read(b []byte) (int, error) { return io.TeeReader(c.Conn, c.seen).Read(b) }

func inPair(t *testing.T, test func(*testing.T, *pair)) {
	synctest.Test(t, func(t *testing.T) {
		addr := &net.UnixAddr{Name: "pipe"}
		p := &pair{listener: testport.InMemory(addr), outcomes: make(chan error, 8)}
		p.donor, _ = New(p.listener, nil)
		p.receiver, _ = New(testport.InMemory(addr), func(context.Context, string) (net.Conn, error) {
			return tapped{p.listener.Connect(), &p.seen}, nil
		})
		p.known.Store(&p.receiver.Key)
		ctx, cancel := context.WithCancel(t.Context())
		var server sync.WaitGroup
		server.Go(func() { p.donor.Serve(ctx, p) })
		defer p.receiver.Close()
		defer p.donor.Close()
		defer server.Wait()
		defer cancel()
		test(t, p)
	})
}

func (p *pair) fetch(t *testing.T, donor Peer, least uint64, isAlive bool) ([]byte, error) {
	s, err := p.receiver.Fetch(t.Context(), donor, least, func() bool { return isAlive })
	if err != nil {
		return nil, err
	}
	defer s.Close()
	if s.Mark != "mark" {
		t.Errorf("the mark is %q", s.Mark)
	}
	return io.ReadAll(s)
}

func TestTransfer(t *testing.T) {
	for _, size := range []int{0, 1, 64, 100_000} {
		inPair(t, func(t *testing.T, p *pair) {
			want := bytes.Repeat([]byte("confidential row"), size)
			p.write = func(w io.Writer) error {
				_, err := w.Write(want)
				return err
			}
			got, err := p.fetch(t, p.donor.Peer, 7, true)
			err = errors.Join(err, <-p.outcomes)
			if err != nil || !bytes.Equal(got, want) {
				t.Errorf("got %d of %d bytes: %v", len(got), len(want), err)
			}
			if p.seen.Len() < len(want) || bytes.Contains(p.seen.Bytes(), []byte("confidential")) {
				t.Errorf("the network has seen %d bytes, or the plain text", p.seen.Len())
			}
		})
	}
}

// A store must not take a broken stream for a whole one, even if it tolerates io.ErrUnexpectedEOF.
func TestTruncation(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		p.write = func(w io.Writer) error {
			_, _ = w.Write(make([]byte, 4<<10))
			return errors.New("the disk has failed")
		}
		_, err := p.fetch(t, p.donor.Peer, 0, true)
		if !errors.Is(err, errTruncated) {
			t.Errorf("got %v", err)
		}
	})
}

func TestRefusals(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		_, err := p.fetch(t, p.donor.Peer, 8, true)
		if err == nil || !strings.Contains(err.Error(), "it is behind") {
			t.Errorf("a donor that is behind: %v", err)
		}
		noSecret, impostor := p.donor.Peer, p.donor.Peer
		noSecret.Secret[0]++
		impostor.Key[0]++
		_, withoutSecret := p.fetch(t, noSecret, 0, true)
		_, fromImpostor := p.fetch(t, impostor, 0, true)
		p.known.Store(&Key{})
		_, asStranger := p.fetch(t, p.donor.Peer, 0, true)
		for i, err := range []error{withoutSecret, fromImpostor, asStranger} {
			if err == nil || p.donations.Load() > 0 {
				t.Errorf("case %d gets a snapshot", i)
			}
		}
	})
}

// Only silence ends a transfer, and soon only if the donor has lost its entry.
func TestSilence(t *testing.T) {
	for isAlive, limit := range map[bool]time.Duration{true: idleTime, false: briefIdleTime} {
		inPair(t, func(t *testing.T, p *pair) {
			const parts = 10
			p.write = func(w io.Writer) error {
				for range parts {
					time.Sleep(limit - 2*watchInterval)
					_, _ = w.Write(make([]byte, 2*maxChunkBytes))
				}
				time.Sleep(limit + 3*watchInterval)
				return nil
			}
			got, err := p.fetch(t, p.donor.Peer, 0, isAlive)
			if !errors.Is(err, errIdle) || len(got) < (parts-1)*2*maxChunkBytes {
				t.Errorf("with a limit of %v, got %d bytes: %v", limit, len(got), err)
			}
		})
	}
}

// Silent connections neither accumulate nor keep a receiver out.
func TestSilentConnections(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		var open atomic.Int32
		for range 3 * maxHandshakes {
			open.Add(1)
			here := p.listener.Connect()
			go func() {
				_, _ = io.Copy(io.Discard, here)
				open.Add(-1)
			}()
		}
		synctest.Wait()
		if n := open.Load(); n != maxHandshakes {
			t.Errorf("%d silent connections are open", n)
		}
		p.write = func(io.Writer) error { return nil }
		_, err := p.fetch(t, p.donor.Peer, 0, true)
		time.Sleep(2 * briefIdleTime)
		if err != nil || open.Load() != 0 {
			t.Errorf("%d silent connections remain: %v", open.Load(), err)
		}
	})
}

// On links of any speed and delay, the window fills the link and keeps its queue short.
func TestWindow(t *testing.T) {
	for _, link := range []struct {
		bytesPerSecond int
		roundTrip      time.Duration
	}{{250e3, 100 * time.Millisecond}, {1.25e6, 80 * time.Millisecond}, {1.25e6, time.Millisecond},
		{12.5e6, 150 * time.Millisecond}, {125e6, 200 * time.Microsecond}} {
		const length = time.Minute
		w := newWindow()
		var now, freeAt, longestQueue time.Duration
		var acks []time.Duration
		sent := 0
		for now < length {
			if w.isFull() || (len(acks) > 0 && acks[0] <= now) {
				now = max(now, acks[0])
				w.acknowledged(acks[0])
				acks = acks[1:]
				continue
			}
			now += w.pause(now)
			size := w.chunkBytes()
			freeAt = max(freeAt, now) + time.Duration(size)*time.Second/time.Duration(link.bytesPerSecond)
			longestQueue = max(longestQueue, freeAt-now)
			acks = append(acks, freeAt+link.roundTrip)
			w.sent(now, size)
			sent += size
		}
		share := float64(sent) / float64(link.bytesPerSecond) / length.Seconds()
		if share < 0.8 || longestQueue > 5*targetDelay {
			t.Errorf("%+v: %.2f of the link, with a queue of up to %v", link, share, longestQueue)
		}
	}
}

// The pauses of a busy host must not close the window on a fast link. A link that becomes narrow must close it.
func TestWindowWithPauses(t *testing.T) {
	const length = time.Minute
	w, random := newWindow(), rand.New(rand.NewPCG(1, 2))
	var now, freeAt, longestQueue time.Duration
	var acks []time.Duration
	sent := 0
	for now < 2*length {
		if w.isFull() {
			now = max(now, acks[0])
			if now < length && random.IntN(3) > 0 { // the donor waits for a processor
				now += 30 * time.Millisecond
			}
		}
		for ; len(acks) > 0 && acks[0] <= now; acks = acks[1:] {
			w.acknowledged(now)
		}
		if w.isFull() {
			continue
		}
		now += w.pause(now)
		size, bytesPerSecond := w.chunkBytes(), 1.25e6
		if now < length {
			sent, bytesPerSecond = sent+size, 125e6
		}
		freeAt = max(freeAt, now) + time.Duration(float64(size)*float64(time.Second)/bytesPerSecond)
		if now > length+20*time.Second {
			longestQueue = max(longestQueue, freeAt-now)
		}
		acks = append(acks, freeAt+200*time.Microsecond)
		w.sent(now, size)
	}
	rate := float64(sent) / length.Seconds()
	if rate < 10e6 || longestQueue > 5*targetDelay {
		t.Errorf("%.1f MB/s with pauses, and a queue of %v on the narrow link", rate/1e6, longestQueue)
	}
}

func FuzzRequest(f *testing.F) {
	secret := [secretBytes]byte{1}
	f.Add(appendRequest(nil, &secret, 7))
	f.Fuzz(func(t *testing.T, b []byte) {
		least, err := readRequest(bytes.NewReader(b), &secret)
		if err == nil && !bytes.HasPrefix(b, appendRequest(nil, &secret, least)) {
			t.Errorf("%x passes", b)
		}
	})
}

// FuzzAnswer passes the donor's bytes to a receiver, which must see an end only after an empty chunk.
func FuzzAnswer(f *testing.F) {
	f.Add(append(appendAnswer(nil, true, "mark"), 0, 0, 0, 1, 'x', 0, 0, 0, 0))
	f.Add(appendAnswer(nil, false, "no"))
	f.Fuzz(func(t *testing.T, b []byte) {
		s := &Snapshot{dog: &watchdog{ctx: t.Context()}, in: bufio.NewReader(bytes.NewReader(b)), acks: io.Discard}
		_, err := readAnswer(s.in)
		if err == nil {
			_, err = io.Copy(io.Discard, s)
		}
		if err == nil && !bytes.Contains(b, make([]byte, lengthBytes)) {
			t.Errorf("%x passes for a whole snapshot", b)
		}
	})
}
