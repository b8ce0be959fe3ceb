// SPDX-License-Identifier: Apache-2.0

package conformance

import (
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/server/host"
	"evensong/internal/testing/testwait"
)

// nativeHello is a hello with capabilities, followed by the choice of the method NULL (evensong-protocol 2.1, 2.3).
func nativeHello(user string, capabilities ...string) []byte {
	text := func(b []byte, s string) []byte { return append(append(b, byte(len(s))), s...) }
	body := []byte{1, byte(len(capabilities)), 0, 0, 0, 0, 0, 0}
	body = text(text(body, user), "conformance")
	for _, c := range capabilities {
		body = text(body, c)
	}
	b := append([]byte("EVS\x01"), binary.LittleEndian.AppendUint32(nil, uint32(len(body)))...)
	return append(append(b, body...), nativeFrame(16, "\x01\x04NULL")...)
}

// nativeFrame is a whole frame (evensong-protocol 3).
func nativeFrame(kind byte, body string) []byte {
	b := binary.LittleEndian.AppendUint32(nil, uint32(len(body)))
	return append(append(b, kind, 0, 0, 0), body...)
}

// nativePeer is a client of the Evensong protocol, in bytes.
type nativePeer struct {
	t *testing.T
	c net.Conn
}

func nativeDial(t *testing.T, s *server, user string, capabilities ...string) *nativePeer {
	t.Helper()
	c, err := net.Dial("tcp4", s.tcp.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if _, err := c.Write(nativeHello(user, capabilities...)); err != nil {
		t.Fatal(err)
	}
	p := &nativePeer{t, c}
	for _, want := range []byte{64, 65} { // METHODS, WELCOME
		if kind, _ := p.next(); kind != want {
			t.Fatalf("a frame of type %d in the handshake, want %d", kind, want)
		}
	}
	return p
}

// next is the next frame; frames in pieces are none of this file.
func (p *nativePeer) next() (kind byte, body string) {
	p.t.Helper()
	_ = p.c.SetReadDeadline(time.Now().Add(patience))
	head := make([]byte, 8)
	if _, err := io.ReadFull(p.c, head); err != nil {
		p.t.Fatal(err)
	}
	b := make([]byte, binary.LittleEndian.Uint32(head))
	if _, err := io.ReadFull(p.c, b); err != nil {
		p.t.Fatal(err)
	}
	return head[4], string(b)
}

// expect requires these frames. It skips DAEMONS (76), which come when the other daemons have sent their addresses.
func (p *nativePeer) expect(step string, want ...string) {
	p.t.Helper()
	for i := 0; i < len(want); {
		kind, body := p.next()
		if kind == 76 {
			continue
		}
		if got := string(kind) + body; got != want[i] && !(want[i] == "view" && kind == 73) {
			p.t.Fatalf("%s: frame %q, want %q", step, got, want[i])
		}
		i++
	}
}

// The frames PRIMARY, with their type in front.
const (
	unclaimed = "M\x00\x00\x00\x00"
	noPrimary = "M\x01\x00\x00\x00"
	primary   = "M\x02\x00\x00\x00"
)

// TestNativePrimary: PRIMARY is the first frame after WELCOME, has the present state, and goes only to sessions that
// request it (evensong-protocol 6.5).
func TestNativePrimary(t *testing.T) {
	for _, x := range []struct {
		name, want string
		voters     []string
	}{{"norule", unclaimed, nil}, {"lone", noPrimary, []string{"lone", "two", "three"}}, {"solo", primary, []string{"solo"}}} {
		s := start(t, x.name, func(_ *host.Config, nc *node.Config) { nc.Voters = x.voters })
		testwait.Until(t, func() bool { m, err := s.host.Members(t.Context()); return err == nil && len(m) == 1 }, "a ring")
		asks := nativeDial(t, s, "asks", "query", "primary")
		for first := true; ; first = false { // a daemon that has just started claims nothing yet
			kind, body := asks.next()
			if kind != 77 || !first && body == unclaimed[1:] {
				t.Fatalf("%s: a frame of type %d, %q", x.name, kind, body)
			}
			if body == x.want[1:] {
				break
			}
		}
		p := nativeDial(t, s, "plain", "query")
		if _, err := p.c.Write(nativeFrame(2, "12345678")); err != nil { // PING
			t.Fatal(err)
		}
		p.expect(x.name+", who did not ask", "\x0312345678")
	}
}

// TestNativePrimaryAcrossCuts: each side of a partition gets PRIMARY before its views, and clients of the Spread
// protocol see no difference.
func TestNativePrimaryAcrossCuts(t *testing.T) {
	t.Parallel()
	c := newCluster(t, clusterNames...)
	north, south := nativeDial(t, c.servers["north"], "n", "primary"), nativeDial(t, c.servers["south"], "s", "primary")
	old := c.at("east").open("old") // a member of a group that no change touches
	joinAcross(c.group("h"), []*peer{old}, old)
	group := c.group("g")
	for _, p := range []*nativePeer{north, south} {
		// The configuration is installed. The previous state still holds until the exchange of groups' state is over.
		kind, body := p.next()
		for kind == 76 || string(kind)+body == noPrimary {
			kind, body = p.next()
		}
		if got := string(kind) + body; got != primary {
			t.Fatalf("first: frame %q, want %q", got, primary)
		}
	}
	join := func(p *nativePeer) {
		t.Helper()
		if _, err := p.c.Write(nativeFrame(19, "\x00\x00\x00\x00"+string(rune(len(group)))+group)); err != nil {
			t.Fatal(err)
		}
	}
	join(north)
	north.expect("own join", "view")
	c.cut([]string{"north", "east"}, []string{"south"})
	north.expect("the majority", noPrimary, primary) // its group lost no member, so it sees nothing else
	south.expect("the minority", noPrimary)
	join(south)
	south.expect("a view in the minority", "view")
	c.cut()
	c.settled(clusterNames...)
	for _, p := range []*nativePeer{north, south} {
		for { // they meet in one step or in two
			kind, body := p.next()
			if kind == 77 && body == primary[1:] && c.together() {
				break
			}
		}
	}
	old.nothing()
}

// together reports whether all daemons are one configuration.
func (c *cluster) together() bool {
	for _, s := range c.servers {
		if m, err := s.host.Members(c.Context()); err != nil || len(m) != len(clusterNames) {
			return false
		}
	}
	return true
}
