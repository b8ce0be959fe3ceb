// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
)

// startDaemon starts a daemon without peers and returns its address for clients.
func startDaemon(t *testing.T) string {
	t.Helper()
	return testdaemon.Listening(t, daemon.Config{})
}

func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func dialDaemon(t *testing.T, addr, name string, opts ...client.Option) *client.Conn {
	t.Helper()
	c, err := client.Dial(within(t), addr, append(opts, client.WithName(name))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// nextOf returns the next event, which must have this type.
func nextOf[E client.Event](t *testing.T, c *client.Conn) E {
	t.Helper()
	ev, err := c.Next(within(t))
	if err != nil {
		t.Fatal(err)
	}
	e, ok := ev.(E)
	if !ok {
		t.Fatalf("got %v, want a %T", ev, e)
	}
	return e
}

// TestNoBufferIsTooShort: with any sizes of the receiver's buffers, each message arrives complete, with all its groups,
// and in order. A C program would get an error for a short buffer and would have to try again.
func TestNoBufferIsTooShort(t *testing.T) {
	addr := startDaemon(t)
	most := client.WithMaxMessage(client.MaxMessageEvensong)
	for _, pooled := range []bool{false, true} {
		name := fmt.Sprintf("r%v", pooled)
		opts := []client.Option{most, client.WithReadBuffer(1), client.WithReceiveQueue(1), client.WithSendBuffer(1)}
		if pooled {
			opts = append(opts, client.WithPooledMessages())
		}
		r := dialDaemon(t, addr, name, opts...)
		s := dialDaemon(t, addr, "s"+name, most)
		many := append(slices.Repeat([]string{"nobody"}, 99), r.PrivateGroup())
		sizes := []int{0, 1, 4095, 4096, 4097, 100000, client.MaxMessageEvensong - 32*len(many)}
		go func() {
			for i, n := range sizes {
				if err := s.Multicast(within(t), client.Agreed, int16(i), bytes.Repeat([]byte{byte(i)}, n), many...); err != nil {
					t.Error(err)
				}
			}
		}()
		for i, n := range sizes {
			m := nextOf[*client.Message](t, r)
			if int(m.Type) != i || !bytes.Equal(m.Data, bytes.Repeat([]byte{byte(i)}, n)) || !slices.Equal(m.Groups, many) {
				t.Errorf("message %d of %d bytes to %d groups came as type %d with %d bytes to %d groups", i, n, len(many), m.Type, len(m.Data), len(m.Groups))
			}
			if pooled {
				m.Release()
			}
		}
	}
}

// TestPiecesAreJoined: a message can consist of any number of pieces, including empty ones. Receivers cannot see the
// pieces.
func TestPiecesAreJoined(t *testing.T) {
	c := dialDaemon(t, startDaemon(t), "c")
	for _, pieces := range [][]int{{}, {0}, {0, 0, 5, 0}, {1, 2, 3}, {100000, 1, 40000}, slices.Repeat([]int{7}, 100), slices.Repeat([]int{3}, 1000)} {
		var parts [][]byte
		for i, n := range pieces {
			parts = append(parts, bytes.Repeat([]byte{byte(i)}, n))
		}
		if err := c.MulticastParts(within(t), client.Safe, -1, parts, c.PrivateGroup()); err != nil {
			t.Fatal(err)
		}
		if m := nextOf[*client.Message](t, c); !bytes.Equal(m.Data, bytes.Join(parts, nil)) {
			t.Errorf("%d pieces came as %d other bytes", len(pieces), len(m.Data))
		}
	}
}

// TestSessionsOfOneProgram: two sessions of one program are independent. Closing one does not affect the other.
func TestSessionsOfOneProgram(t *testing.T) {
	addr := startDaemon(t)
	const sessions = 20
	var all []*client.Conn
	for i := range sessions {
		c := dialDaemon(t, addr, fmt.Sprintf("c%02d", i))
		if err := c.Join(within(t), "all"); err != nil {
			t.Fatal(err)
		}
		all = append(all, c)
		for k, p := range all {
			v := nextOf[*client.View](t, p)
			// In the Spread protocol, the type of a view is the receiver's place in the list.
			if len(v.Members) != i+1 || v.Rank(p.PrivateGroup()) != k || v.Joined != c.PrivateGroup() || v.Cause != client.CausedByJoin {
				t.Fatalf("%s got %v", p.PrivateGroup(), v)
			}
		}
	}
	if _, err := client.Dial(within(t), addr, client.WithName("c00")); !errors.Is(err, client.ErrNotUnique) {
		t.Errorf("the same name again: %v", err)
	}
	// The other members cannot distinguish Close from Abort.
	gone := []string{all[0].PrivateGroup(), all[1].PrivateGroup()}
	if err := all[0].Close(); err != nil {
		t.Error(err)
	}
	for i, who := range gone {
		if i == 1 {
			all[1].Abort()
		}
		for _, p := range all[2:] {
			v := nextOf[*client.View](t, p)
			if v.Disconnected != who {
				t.Fatalf("%s got %v, want the disconnect of %s", p.PrivateGroup(), v, who)
			}
			if v.Rank(who) != -1 || v.Cause != client.CausedByDisconnect {
				t.Errorf("%s got %v", p.PrivateGroup(), v)
			}
		}
	}
	if _, err := all[0].Next(within(t)); !errors.Is(err, client.ErrClosed) {
		t.Errorf("receive after Close: %v", err)
	}
}

// TestWithoutNotices: a session without membership messages receives messages, but no views and no self-leave. A
// message to itself, sent after a request, shows when the request has taken effect.
func TestWithoutNotices(t *testing.T) {
	addr := startDaemon(t)
	quiet, other := dialDaemon(t, addr, "quiet", client.WithMembership(false)), dialDaemon(t, addr, "other")
	if err := quiet.Join(within(t), "g"); err != nil {
		t.Fatal(err)
	}
	if err := quiet.Multicast(within(t), client.Agreed, 1, nil, quiet.PrivateGroup()); err != nil {
		t.Fatal(err)
	}
	if m := nextOf[*client.Message](t, quiet); m.Type != 1 {
		t.Errorf("got %v", m)
	}
	if err := other.Join(within(t), "g"); err != nil {
		t.Fatal(err)
	}
	if v := nextOf[*client.View](t, other); !slices.Equal(v.Members, []string{other.PrivateGroup(), quiet.PrivateGroup()}) {
		t.Errorf("got %v", v)
	}
	if err := other.Multicast(within(t), client.Safe, 2, nil, "g"); err != nil {
		t.Fatal(err)
	}
	if m := nextOf[*client.Message](t, quiet); m.Type != 2 {
		t.Errorf("got %v", m)
	}
	if err := errors.Join(quiet.Leave(within(t), "g"), quiet.Multicast(within(t), client.Agreed, 3, nil, quiet.PrivateGroup())); err != nil {
		t.Fatal(err)
	}
	if m := nextOf[*client.Message](t, quiet); m.Type != 3 { // and no self-leave
		t.Errorf("got %v", m)
	}
}

// TestCodes: the codes have the numbers of Spread's C library.
func TestCodes(t *testing.T) {
	for want, code := range map[int]client.Code{
		-1: client.ErrIllegalAddress, -2: client.ErrCouldNotConnect, -3: client.ErrQuota, -4: client.ErrNoName, -5: client.ErrIllegalName,
		-6: client.ErrNotUnique, -7: client.ErrVersion, -8: client.ErrConnectionClosed, -9: client.ErrAuth, -11: client.ErrClosed,
		-12: client.ErrIllegalService, -13: client.ErrIllegalMessage, -14: client.ErrIllegalGroup, -17: client.ErrMessageTooLong,
	} {
		if int(code) != want || code.Error() == "" {
			t.Errorf("%v (%q) has the number %d, want %d", code, code.Error(), int(code), want)
		}
	}
	// So do the services.
	for want, s := range []client.Service{0: 0, 1: client.Unreliable, 2: client.Reliable, 4: client.FIFO, 8: client.Causal, 0x10: client.Agreed, 0x20: client.Safe, 0x40: client.SelfDiscard} {
		if s != 0 && int(s) != want {
			t.Errorf("%v has the number %#x, want %#x", s, int(s), want)
		}
	}
}
