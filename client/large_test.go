// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/shared/inbox"
	"evensong/internal/testing/testlong"
)

// testReader returns the reader of a session without a connection and without a goroutine.
func testReader(read func(b, more []byte) (int, error), buffer int, native bool, opts ...Option) *reader {
	o, _ := newOptions(append(opts, WithReadBuffer(buffer)), native)
	c := &Conn{opts: o, privateGroup: "#me#d"}
	c.out.init(1<<20, nil)
	r := &reader{conn: c, read: read, buf: make([]byte, o.readBuffer)}
	r.decode = r.next
	if native {
		c.native = &nativeSession{asked: map[uint32]chan answer{}}
		r.decode = r.nextNative
		r.parts.Limit = frame.MaxNativeBody
	}
	return r
}

// readEvent reads until the next event is complete.
func readEvent(t *testing.T, r *reader) Event {
	for {
		ev, _, err := r.event()
		if err != nil {
			t.Fatal(err)
		}
		if ev != nil {
			return ev
		}
		if err := r.fill(); err != nil {
			t.Fatal(err)
		}
	}
}

// describe returns a short text with all properties of an event.
func describe(ev Event) string {
	m, ok := ev.(*Message)
	if !ok {
		return fmt.Sprintf("%T %v", ev, ev)
	}
	return fmt.Sprintf("%s %q %v %d %v %d bytes %08x", m.Sender, m.Groups, m.Service, m.Type, m.EndianMismatch, len(m.Data), crc32.ChecksumIEEE(m.Data))
}

// largeSizes has all limits between small and large messages, and several of each kind in a row.
var largeSizes = []int{0, 100, 65000, 65000, 100, 200, directBytes - 1, directBytes, directBytes + 1, 8192, claimBytes, 300, claimBytes + 1, 1, 65000}

// largeMessages returns a message of each of these sizes, encoded in one client protocol.
func largeMessages(native bool) (frames [][]byte) {
	for i, size := range largeSizes {
		data := make([]byte, size)
		for k := range data {
			data[k] = byte(k*k>>3 + i)
		}
		groups := [][]byte{[]byte("g"), []byte("another group")}[:1+i%2]
		order := []frame.Order{frame.LittleEndian, frame.BigEndian}[i/2%2]
		hint := frame.NewHint(int16(i), order)
		if native {
			frames = append(frames, frame.AppendNativeMessage(nil, uint16(1+i), frame.TypeAgreed, hint, "#sender with a long name#d", groups, data))
			continue
		}
		h := frame.Header{Type: frame.TypeSafe, Order: order, Name: []byte("#s#d"), NumGroups: int32(len(groups)), Hint: hint, DataLen: int32(size)}
		b := h.Append(nil)
		for _, g := range groups {
			b = frame.AppendName(b, g)
		}
		frames = append(frames, append(b, data...))
	}
	return frames
}

// largeStream returns all messages, with other frames between them. If at is not nil, it gets the interesting positions
// in the stream: where frames, names and data begin, and where the missing part of a message is just large enough for a
// direct read.
func largeStream(native bool, at *[]int) (stream []byte) {
	for i, f := range largeMessages(native) {
		if at != nil {
			data := len(f) - largeSizes[i]
			header := frame.HeaderSize
			if native {
				header = frame.NativeHeaderSize
			}
			for _, place := range []int{0, header, data, data + aheadBytes, len(f) / 2, len(f) - directBytes, len(f) - 1} {
				if place >= 0 {
					*at = append(*at, len(stream)+place)
				}
			}
		}
		stream = append(stream, f...)
		if i%3 == 2 && native {
			stream = frame.AppendNativePing(stream, [8]byte{1})
		} else if i%3 == 2 {
			stream = append(stream, frame.AppendTransition(nil, "g", [3]uint32{1, 2, uint32(i)})...)
		}
	}
	return stream
}

// TestLargeMessages splits the stream at, and next to, the interesting positions: at single ones, at all of them, and
// at every second to tenth. The events and their sizes must equal those of a stream that was read at once.
func TestLargeMessages(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // much garbage, and a small heap
	for _, native := range []bool{false, true} {
		var places []int
		stream := largeStream(native, &places)
		want := readAll(t, stream, len(stream)+1, native)
		if got := strings.Count(want, "bytes"); got != len(largeSizes) {
			t.Fatalf("%d messages of %d in\n%s", got, len(largeSizes), want)
		}
		var cuts []int
		for _, p := range places {
			for d := -2; d <= 2; d++ {
				cuts = append(cuts, p+d)
			}
		}
		slices.Sort(cuts)
		cuts = slices.Compact(cuts)
		for _, pooled := range []bool{false, true} {
			for _, vector := range []bool{false, true} { // whether a read may fill two buffers
				for _, buffer := range []int{minReadBuffer, defaultReadBuffer} {
					for every := 1; every <= 10; every++ {
						for first := range every {
							var some []int
							for i := first; i < len(cuts); i += every {
								some = append(some, cuts[i])
							}
							readCut(t, stream, some, buffer, native, pooled, vector, want)
						}
					}
				}
			}
		}
		for piece := 1; piece < len(stream); piece = piece*3/2 + 1 {
			if got := readAll(t, stream, piece, native); got != want {
				t.Errorf("Evensong protocol %v, in pieces of %d bytes:\n%s\nwant\n%s", native, piece, got, want)
			}
		}
	}
}

// readCut reads stream so that a read ends at each of the cuts.
func readCut(t *testing.T, stream []byte, cuts []int, buffer int, native, pooled, vector bool, want string) {
	t.Helper()
	at, all := 0, cuts
	read := func(b, more []byte) (n int, _ error) {
		rest := stream[at:]
		for len(cuts) > 0 && cuts[0] <= at {
			cuts = cuts[1:]
		}
		if len(cuts) > 0 && cuts[0]-at < len(rest) {
			rest = rest[:cuts[0]-at]
		}
		n = copy(b, rest)
		if vector {
			n += copy(more, rest[n:])
		}
		at += n
		if n == 0 {
			return 0, io.EOF
		}
		return n, nil
	}
	var opts []Option
	if pooled {
		opts = append(opts, WithPooledMessages())
	}
	r := testReader(read, buffer, native, opts...)
	var got strings.Builder
	var kept []inbox.Item[Event]
	var err error
	for err == nil {
		err = r.fill()
		for {
			ev, n, fault := r.event()
			if fault != nil {
				t.Fatal(fault)
			}
			if ev == nil {
				break
			}
			if !pooled {
				kept = append(kept, inbox.Item[Event]{Event: ev, Bytes: n}) // the next reads must not change it
				continue
			}
			fmt.Fprintln(&got, n, describe(ev))
			if m, ok := ev.(*Message); ok {
				clear(m.Data) // the next reads must not depend on it
				m.Release()
			}
		}
	}
	for _, q := range kept {
		fmt.Fprintln(&got, q.Bytes, describe(q.Event))
	}
	fmt.Fprintln(&got, r.explain(err))
	if got.String() != want {
		t.Errorf("Evensong protocol %v, pooled %v, buffer %d, two buffers in a read %v, cut at %d:\n%s\nwant\n%s", native, pooled, buffer, vector, all, &got, want)
	}
}

// TestLargeIsDirect: only two parts of a stream of large messages go through the buffer: the data that arrives with a
// header, and a few bytes after each message.
func TestLargeIsDirect(t *testing.T) {
	const size, messages = 65000, 20
	for _, native := range []bool{false, true} {
		one := regular("#a#d", "g", 1, strings.Repeat("x", size))
		if native {
			one = frame.AppendNativeMessage(nil, 0, frame.TypeAgreed, frame.NewHint(1, frame.LittleEndian), "#a#d", [][]byte{[]byte("g")}, make([]byte, size))
		}
		source := bytes.NewReader(bytes.Repeat(one, messages))
		reads, buffered := 0, 0
		r := testReader(func(b, more []byte) (int, error) {
			reads++
			n, err := source.Read(b)
			if more == nil {
				buffered += n
				return n, err
			}
			m, _ := source.Read(more)
			buffered += m
			return n + m, err
		}, defaultReadBuffer, native)
		for range messages {
			readEvent(t, r)
		}
		if reads > messages+1 || buffered > defaultReadBuffer+messages*aheadBytes {
			t.Errorf("Evensong protocol %v: %d messages took %d reads, and %d bytes went through the buffer", native, messages, reads, buffered)
		}
	}
}

// TestLargeClaims: a header alone reserves memory for at most one usual message. More memory needs more received bytes.
func TestLargeClaims(t *testing.T) {
	const usual = 4 * minReadBuffer
	long := frame.Header{Type: frame.TypeAgreed, Name: []byte("#a#d"), NumGroups: 1, Hint: frame.NewHint(1, frame.LittleEndian), DataLen: frame.MaxReceivedData}
	piece := frame.NativeHeader{Length: frame.NativeFragment, Type: frame.NativeMessage, More: true, Stream: 1}
	whole := frame.NativeHeader{Length: frame.NativeFragment, Type: frame.NativeMessage}
	nativeBody := frame.AppendNativeMessage(nil, 0, frame.TypeAgreed, frame.NewHint(1, frame.LittleEndian), "#a#d", [][]byte{[]byte("g")}, nil)[frame.NativeHeaderSize:]
	claim := binary.LittleEndian.AppendUint32(nil, frame.MaxNativeBody)
	for _, tt := range []struct {
		name   string
		native bool
		start  []byte
	}{
		{"the longest message", false, frame.AppendName(long.Append(nil), "g")},
		{"the longest frame", true, append(whole.Append(nil), nativeBody...)},
		{"the longest body in pieces", true, append(append(piece.Append(nil), claim...), nativeBody...)},
	} {
		source := bytes.NewReader(slices.Concat(tt.start, make([]byte, 1<<20)))
		got, step := 0, 1
		r := testReader(func(b, _ []byte) (int, error) {
			n, err := source.Read(b[:min(len(b), step)])
			got, step = got+n, min(2*step, 10000)
			return n, err
		}, usual, tt.native)
		for {
			ev, _, err := r.event()
			if ev != nil || err != nil {
				break // zeros are not frames
			}
			held := len(r.buf) + r.parts.Bytes()
			if r.large.event != nil {
				held += cap(r.large.event.Data)
			}
			if held > 4*got+usual+claimBytes {
				t.Errorf("%s: %d bytes held when %d had come", tt.name, held, got)
				break
			}
			if err := r.fill(); err != nil {
				break
			}
		}
		if got < 1<<17 {
			t.Errorf("%s: reading ended after %d bytes", tt.name, got)
		}
	}
}

// TestLargeAllocatesNothing: with a pool, a message that is read directly into its data allocates nothing.
func TestLargeAllocatesNothing(t *testing.T) {
	one := regular("#a#d", "g", 1, strings.Repeat("x", 65000))
	for _, pooled := range []bool{false, true} {
		want := 2.0
		var opts []Option
		if pooled {
			opts, want = append(opts, WithPooledMessages()), 0
		}
		at := 0
		r := testReader(func(b, more []byte) (int, error) {
			n := copy(b, one[at:])
			at = (at + n) % len(one)
			return n, nil
		}, minReadBuffer, false, opts...)
		if got := testing.AllocsPerRun(100, func() { readEvent(t, r).(*Message).Release() }); got > want {
			t.Errorf("receiving with pool %v allocates %v times, want %v", pooled, got, want)
		}
	}
}

// TestLargeOverSockets uses all kinds of connections, and writes of all lengths.
func TestLargeOverSockets(t *testing.T) {
	testlong.Test(t, "large data")
	stream := largeStream(false, nil)
	want := readAll(t, stream, len(stream)+1, false)
	for _, network := range append(networks(), "pipe") {
		for _, pooled := range []bool{false, true} {
			for _, piece := range []int{1, 97, 9000, 70000, len(stream)} {
				script := func(p *peer) {
					p.accept("#me#d")
					for i, b := range slices.Collect(slices.Chunk(stream, max(piece, 10))) {
						if piece == 1 && i%100 == 0 { // rarely byte by byte, because that is slow
							for _, one := range b {
								p.send([]byte{one})
							}
							continue
						}
						p.send(b)
					}
				}
				addr, opts := "4803@test", []Option{}
				if network == "pipe" {
					opts = append(opts, serve(t, script))
				} else {
					addr = listen(t, network, script)
				}
				if pooled {
					opts = append(opts, WithPooledMessages())
				}
				c, err := Dial(testContext(t), addr, opts...)
				if err != nil {
					t.Fatal(err)
				}
				var got strings.Builder
				for {
					ev, err := c.Next(testContext(t))
					if err != nil {
						fmt.Fprintln(&got, err)
						break
					}
					fmt.Fprintln(&got, describe(ev))
					if m, ok := ev.(*Message); ok {
						m.Release()
					}
				}
				c.Close()
				if !sameEvents(got.String(), want) {
					t.Errorf("%s, pooled %v, writes of %d bytes:\n%s\nwant\n%s", network, pooled, piece, &got, want)
				}
			}
		}
	}
}

// sameEvents compares events without their sizes, and without the error at the end.
func sameEvents(got, counted string) bool {
	want := strings.Split(strings.TrimSpace(counted), "\n")
	want = want[:len(want)-1]
	for i, w := range want {
		_, want[i], _ = strings.Cut(w, " ")
	}
	return strings.HasPrefix(got, strings.Join(want, "\n")+"\n")
}

// TestLargeIsCutOff: a session ends in the middle of a large message, because of the daemon, Close, or a missing ping.
func TestLargeIsCutOff(t *testing.T) {
	one := regular("#a#d", "g", 1, strings.Repeat("x", 65000))
	for _, network := range networks() {
		for _, there := range []int{100, 40000, len(one) - 1} {
			for _, way := range []string{"daemon", "close", "abort"} {
				sent := make(chan struct{})
				c, err := Dial(testContext(t), listen(t, network, func(p *peer) {
					p.accept("#me#d")
					p.send(slices.Concat(one, one[:there]))
					close(sent)
					if way != "daemon" {
						p.drain()
					}
				}), WithPooledMessages())
				if err != nil {
					t.Fatal(err)
				}
				next[*Message](t, c).Release()
				<-sent
				want, text := error(ErrConnectionClosed), "in the middle of a message"
				switch way {
				case "close":
					want, text = ErrClosed, ""
					if err := c.Close(); err != nil {
						t.Error(err)
					}
				case "abort":
					want, text = ErrClosed, ""
					c.Abort()
				}
				if _, err := c.Next(testContext(t)); !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
					t.Errorf("%s, %d bytes there, ended by %s: %v", network, there, way, err)
				}
				c.Close()
			}
		}
	}
	// A daemon that was silent for three intervals counts as lost, also in the middle of a message.
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer there.Close()
		r := testReader(plainReader(here), minReadBuffer, true)
		r.conn.nc = here
		r.conn.native.ping = time.Second
		go there.Write(frame.AppendNativeMessage(nil, 0, frame.TypeAgreed, frame.NewHint(1, frame.LittleEndian), "#a#d", nil, make([]byte, 65000))[:30000])
		start := time.Now()
		for {
			if ev, _, err := r.event(); ev != nil || err != nil {
				t.Fatal(ev, err)
			}
			err := r.fill()
			if err == nil {
				continue
			}
			if r.large.event == nil || !errors.Is(err, os.ErrDeadlineExceeded) || !strings.Contains(r.explain(err).Error(), "stopped answering") || time.Since(start) != silentIntervals*time.Second {
				t.Errorf("%v after %v", r.explain(err), time.Since(start))
			}
			return
		}
	})
}

// TestJoinedDataIsNotCopied: the reassembled body of a message becomes its data. The first piece must not be read
// directly, even if its bytes after the length look like a message.
func TestJoinedDataIsNotCopied(t *testing.T) {
	const size = 1 << 20
	stream := frame.AppendNativeMessage(nil, 1, frame.TypeAgreed, frame.NewHint(0, frame.LittleEndian), "#a#d", [][]byte{[]byte("g")}, append(make([]byte, size-8), "abcdefgh"...))
	if whole, parts := readAll(t, stream, len(stream)+1, true), readAll(t, stream, 5000, true); whole != parts {
		t.Errorf("at once:\n%s\nin pieces:\n%s", whole, parts)
	}
	r := testReader(nil, minReadBuffer, true)
	r.buf, r.tail = stream, len(stream)
	ev, n, err := r.event()
	if err != nil {
		t.Fatal(err)
	}
	m := ev.(*Message)
	clear(stream)
	if len(m.Data) != size || !bytes.Equal(m.Data[size-8:], []byte("abcdefgh")) || n < size || cap(m.Data) != size {
		t.Errorf("%d bytes of capacity %d, counted as %d", len(m.Data), cap(m.Data), n)
	}
	m.Release()
}
