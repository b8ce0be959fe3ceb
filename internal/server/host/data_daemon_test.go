// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/server/host"
)

// dataClient speaks the Evensong protocol without the client library.
type dataClient struct {
	t *testing.T
	c net.Conn
	r *bufio.Reader
}

func dialData(t *testing.T, address, user string) *dataClient {
	t.Helper()
	network := "tcp"
	if filepath.IsAbs(address) {
		network = "unix"
	}
	c := host.Connect(t, network, address)
	if err := c.SetDeadline(time.Now().Add(2 * time.Minute)); err != nil {
		t.Fatal(err)
	}
	d := &dataClient{t, c, bufio.NewReader(c)}
	hello := frame.NativeHello{User: user, Capabilities: []string{frame.NativeCapData}}
	d.send(frame.AppendNativeChoice(hello.Append(nil), frame.AuthNull))
	d.next(frame.NativeWelcome)
	return d
}

func (d *dataClient) send(b []byte) {
	d.t.Helper()
	if _, err := d.c.Write(b); err != nil {
		d.t.Fatal(err)
	}
}

// frame is the next frame.
func (d *dataClient) frame() (frame.NativeType, []byte, error) {
	head := make([]byte, frame.NativeHeaderSize)
	if _, err := io.ReadFull(d.r, head); err != nil {
		return 0, nil, err
	}
	h, _ := frame.ParseNativeHeader(head)
	body := make([]byte, h.Length)
	_, err := io.ReadFull(d.r, body)
	return h.Type, body, err
}

// next is the body of the next frame of a type.
func (d *dataClient) next(want frame.NativeType) []byte {
	d.t.Helper()
	for {
		t, body, err := d.frame()
		if err != nil {
			d.t.Fatalf("%v: %v", want, err)
		}
		if t == want {
			return body
		}
	}
}

// enter waits until updates commit, and registers.
func (d *dataClient) enter(id uint64) *update.Operation {
	d.t.Helper()
	for {
		if i, _ := frame.ParseNativeData(d.next(frame.NativeData)); i.Flags&frame.NativeDataCommits != 0 {
			break
		}
	}
	d.send(frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, id)))
	a, _ := frame.ParseNativeAnswer(d.next(frame.NativeAnswer))
	return &update.Operation{Client: update.Registration(a.Client), Space: "main"}
}

// A counter and a map at a real daemon, whose goroutine for data serves them.
func TestDataOfARealDaemon(t *testing.T) {
	host.EachLoop(t, func(t *testing.T, loop host.LoopKind) {
		s := serve(t, loop, "")
		writer, reader := dialData(t, s.tcp, "w"), dialData(t, s.tcp, "r")
		reader.send(frame.AppendNativeOpen(nil, &frame.NativeOpenInfo{Copy: 1, Kind: uint8(update.Map), Space: []byte("main"), Object: []byte("m")}))
		reader.next(frame.NativeCopy)
		o := writer.enter(1)
		const updates = 2000
		go func() {
			var b []byte
			for n := range uint64(updates) {
				o.Number, o.Object = 2*n+1, "m"
				b = frame.AppendNativeUpdate(b, 1, o.AppendPut(nil, fmt.Sprint(n), []byte("v")))
				o.Number, o.Object = 2*n+2, "n"
				b = frame.AppendNativeUpdate(b, 1, o.AppendAdd(nil, 1))
			}
			writer.c.Write(b)
		}()
		for n := 0; n < updates; {
			i, _ := frame.ParseNativeChange(reader.next(frame.NativeChange))
			for c := range i.Changes.All() {
				if string(c.Key) != fmt.Sprint(n) {
					t.Fatalf("change %d is of %q", n, c.Key)
				}
				n++
			}
		}
		for n := range uint64(2 * updates) {
			a, _ := frame.ParseNativeAnswer(writer.next(frame.NativeAnswer))
			if a.Number != n+1 || update.Outcome(a.Outcome) != update.Done ||
				(n%2 == 1 && binary.BigEndian.Uint64(a.Value) != n/2+1) {
				t.Fatalf("answer %d: %+v", n+1, a)
			}
		}
		reader.send(frame.AppendNativeRead(nil, 7))
		if r, _ := frame.ParseNativeReady(reader.next(frame.NativeReady)); r.Request != 7 {
			t.Errorf("%+v", r)
		}
	})
}

// Clients copy a map of several megabytes while it changes. The loop and the goroutine take turns in serving them.
func TestCopiesOfARealDaemon(t *testing.T) {
	host.EachLoop(t, func(t *testing.T, loop host.LoopKind) {
		s := serve(t, loop, "")
		writer := dialData(t, s.tcp, "w")
		o := writer.enter(1)
		o.Object = "m"
		const keys, updates = 3000, 9000
		go func() {
			for n := range uint64(updates) {
				o.Number = n + 1
				value := bytes.Repeat([]byte{byte(n / keys)}, 1000)
				if _, err := writer.c.Write(frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, fmt.Sprint(n%keys), value))); err != nil {
					return
				}
			}
		}()
		var readers sync.WaitGroup
		for i := range 4 {
			reader := dialData(t, s.tcp, fmt.Sprint("r", i))
			for range 500 * i {
				writer.next(frame.NativeAnswer)
			}
			readers.Go(func() { reader.follow(keys, updates/keys-1) })
		}
		for range updates - 500*(0+1+2+3) {
			writer.next(frame.NativeAnswer)
		}
		readers.Wait()
	})
}

// follow copies the map m until all keys have the last value.
func (d *dataClient) follow(keys int, last byte) {
	d.send(frame.AppendNativeOpen(nil, &frame.NativeOpenInfo{Copy: 1, Kind: uint8(update.Map), Space: []byte("main"), Object: []byte("m")}))
	versions, left := map[string]uint64{}, keys
	take := func(key, value []byte, version uint64) {
		if version > versions[string(key)] {
			if versions[string(key)] = version; value[0] == last {
				left--
			}
		}
	}
	for left > 0 {
		t, body, err := d.frame()
		if err != nil {
			d.t.Errorf("with %d keys missing: %v", left, err)
			return
		}
		switch t {
		case frame.NativeCopy:
			c, _ := frame.ParseNativeCopy(body)
			for e := range c.Entries.All() {
				take(e.Key, e.Value, e.Version)
			}
			if c.Flags&frame.NativeCopyLast == 0 {
				d.c.Write(frame.AppendNativeMore(nil, 1))
			}
		case frame.NativeChange:
			i, _ := frame.ParseNativeChange(body)
			for c := range i.Changes.All() {
				if c.Position <= versions[string(c.Key)] {
					d.t.Errorf("change %d of %s behind version %d", c.Position, c.Key, versions[string(c.Key)])
					return
				}
				take(c.Key, c.Value, c.Position)
			}
		default:
		}
	}
}
