// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"

	"evensong/internal/proto/frame"
	"evensong/internal/testing/conformance"
)

// TestHandshakeVectors plays each captured handshake. The client must write the same bytes and understand the answers.
func TestHandshakeVectors(t *testing.T) {
	played := 0
	for _, v := range conformance.Captures(t, "..") {
		// Skip captures of old clients and of other client libraries, which write other bytes.
		if strings.HasPrefix(v.Name, "06-") {
			continue
		}
		for _, name := range connections(v) {
			var steps []conformance.Record
			for _, r := range v.Records {
				if r.Connection == name && r.Kind != "message" {
					steps = append(steps, r)
				}
			}
			if len(steps) == 0 || steps[0].Kind != "connect" {
				continue
			}
			t.Run(v.Name+"/"+name, func(t *testing.T) { playHandshake(t, steps) })
			played++
		}
	}
	if played < 8 {
		t.Errorf("only %d handshakes in the vectors", played)
	}
}

func connections(v conformance.Capture) (names []string) {
	for _, r := range v.Records {
		if !slices.Contains(names, r.Connection) {
			names = append(names, r.Connection)
		}
	}
	return names
}

func playHandshake(t *testing.T, steps []conformance.Record) {
	connect, _, _ := frame.ParseConnect(steps[0].Bytes)
	name := connect.User
	if !frame.LegalUser(name) && name == "" && steps[0].Bytes[4] > 0 {
		name = string(steps[0].Bytes[5:]) // the refused name
	}
	legal := name == "" || frame.LegalUser(name)
	hello := slices.Clone(steps[0].Bytes)
	hello[3] &= 0x0f // this client sends no priority, because daemons ignore it
	var want Code
	private := ""
	opt := serve(t, func(p *peer) {
		if !legal {
			return
		}
		if !p.expect(hello, steps[0].Kind) {
			return
		}
		for _, s := range steps[1:] {
			switch s.Dir {
			case "client->daemon":
				if !p.expect(s.Bytes, s.Kind) {
					return
				}
			case "daemon->client":
				p.send(s.Bytes)
			}
		}
		p.drain()
	})
	for _, s := range steps {
		switch s.Kind {
		case "reject":
			want = Code(s.Bytes[len(s.Bytes)-1])
		case "accept":
			private = string(s.Bytes[5:])
		}
	}
	c, err := Dial(testContext(t), "4803@test", opt, WithName(name), WithMembership(connect.Membership()))
	if want != 0 {
		if !errors.Is(err, want) {
			t.Fatalf("Dial: %v, want %v", err, want)
		}
		if got, ok := errors.AsType[Code](err); !ok || got != want {
			t.Errorf("code of %v is %d, want %d", err, got, want)
		}
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	if c.PrivateGroup() != private || c.DaemonVersion() != (Version{4, 4, 0}) {
		t.Errorf("session is %q at %v, want %q at 4.4.0", c.PrivateGroup(), c.DaemonVersion(), private)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

// TestDeliveryVectors sends each session of the captures the bytes from its daemon, once in large and once in the
// smallest pieces. It compares the events with the decoded form in the file.
func TestDeliveryVectors(t *testing.T) {
	for _, v := range conformance.Captures(t, "..") {
		for _, name := range connections(v) {
			var sent []conformance.Record
			for _, r := range v.Records {
				if r.Connection == name && r.Dir == "daemon->client" && r.Kind == "message" {
					sent = append(sent, r)
				}
			}
			if len(sent) == 0 {
				continue
			}
			for _, piece := range []int{1 << 20, 1, 50} {
				t.Run(v.Name+"/"+name+"/"+strconv.Itoa(piece), func(t *testing.T) { playDeliveries(t, sent, piece) })
			}
		}
	}
}

func playDeliveries(t *testing.T, sent []conformance.Record, piece int) {
	var stream []byte
	for _, r := range sent {
		stream = append(stream, r.Bytes...)
	}
	c := dial(t, serve(t, func(p *peer) {
		p.accept("#me#here")
		for part := range slices.Chunk(stream, piece) {
			if !p.send(part) {
				return
			}
		}
		p.drain()
	}))
	for _, r := range sent {
		ev, err := c.Next(testContext(t))
		if err != nil {
			t.Fatal(err)
		}
		compareEvent(t, ev, &r)
	}
}

func compareEvent(t *testing.T, ev Event, r *conformance.Record) {
	t.Helper()
	d := &r.Decoded
	switch ev := ev.(type) {
	case *Message:
		typ, _ := strconv.ParseUint(strings.TrimPrefix(d.Type, "0x"), 16, 32)
		if ev.Sender != d.Sender || !slices.Equal(ev.Groups, d.Groups) || ev.Type != d.MessType ||
			ev.Service != Service(typ) || ev.EndianMismatch != (d.HintByteOrder != hostOrder.String()[:len(d.HintByteOrder)]) {
			t.Errorf("message %+v, want %+v", ev, d)
		}
		if len(d.Data) > 0 && !bytes.Equal(ev.Data, d.Data) {
			t.Errorf("data %x, want %x", ev.Data, d.Data)
		}
	case *View:
		if d.Membership == nil {
			t.Fatalf("view for %v", d.TypeBits)
		}
		if ev.Group != d.Sender || ev.ID != d.Membership.GID || !slices.Equal(ev.Members, d.Groups) ||
			ev.Mine != *d.Membership.Local {
			t.Errorf("view %+v, want %+v", ev, d)
		}
		if !slices.EqualFunc(ev.VSSets, d.Membership.Sets, func(a, b []string) bool { return slices.Equal(a, b) }) {
			t.Errorf("vs sets %v, want %v", ev.VSSets, d.Membership.Sets)
		}
		if bit := "CAUSED_BY_" + strings.ToUpper(ev.Cause.String()); !slices.Contains(d.TypeBits, bit) {
			t.Errorf("cause %v, want one of %v", ev.Cause, d.TypeBits)
		}
		changed := ev.Joined + ev.Left + ev.Disconnected
		if (ev.Cause == CausedByNetwork) != (changed == "") || changed != "" && changed != d.Membership.Sets[0][0] {
			t.Errorf("changed member %q with cause %v", changed, ev.Cause)
		}
	case *Transition:
		if d.Transition == nil || ev.Group != d.Sender || ev.ID != d.Transition.GID {
			t.Errorf("transition %+v, want %+v", ev, d)
		}
	case *SelfLeave:
		if ev.Group != d.Sender || !slices.Equal(d.TypeBits, []string{"CAUSED_BY_LEAVE"}) {
			t.Errorf("self-leave %+v, want %+v", ev, d)
		}
	default:
		t.Errorf("unexpected %T for %v", ev, d.TypeBits)
	}
}

// TestRequestVectors repeats the requests of the captured C clients. The frames must have the same bytes.
func TestRequestVectors(t *testing.T) {
	n := 0
	for _, v := range conformance.Captures(t, "..") {
		for _, r := range v.Records {
			if r.Dir != "client->daemon" || r.Kind != "message" || r.Decoded.ByteOrder != "little" || r.Decoded.HintByteOrder != "little" {
				continue
			}
			want := []byte(r.Bytes)
			m, size, _ := frame.ParseReceived(want)
			if size != len(want) {
				t.Fatalf("%s: a record is not one frame", v.Name)
			}
			if m.Type&frame.TypeKill != 0 {
				want = m.Append(nil) // without the bytes that the C library leaves after a name's NUL
			}
			got := request(t, &m)
			if string(got) != string(want) {
				t.Errorf("%s %v:\n got %x\nwant %x", v.Name, m.Type, got, want)
			}
			n++
		}
	}
	if n < 40 {
		t.Errorf("only %d requests in the vectors", n)
	}
}

// request makes a client send the request m and returns the bytes that the daemon receives.
func request(t *testing.T, m *frame.Message) (got []byte) {
	done := make(chan struct{})
	private := string(m.Name)
	c := dial(t, serve(t, func(p *peer) {
		defer close(done)
		p.accept(private)
		if r := p.receive(); r != nil {
			got = r.Append(nil)
		}
		p.nc.Close()
	}))
	ctx := context.Background()
	groups := m.Groups.Strings()
	var err error
	switch {
	case m.Type&frame.TypeJoin != 0:
		err = c.Join(ctx, groups[0])
	case m.Type&frame.TypeLeave != 0:
		err = c.Leave(ctx, groups[0])
	case m.Type&frame.TypeKill != 0:
		c.Close()
	default:
		half := len(m.Data) / 2
		err = c.MulticastParts(ctx, Service(m.Type), m.Hint.MessType(), [][]byte{m.Data[:half], m.Data[half:]}, groups...)
	}
	if err != nil {
		t.Fatal(err)
	}
	<-done
	return got
}
