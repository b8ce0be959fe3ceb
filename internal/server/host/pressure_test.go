// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/node"
	"evensong/internal/proto/session"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// rawClient is a connection that reads only on request.
type rawClient struct {
	t       *testing.T
	conn    net.Conn
	private string
}

func dialRaw(t *testing.T, path, user string) *rawClient {
	t.Helper()
	c := &rawClient{t: t, conn: host.Connect(t, "unix", path), private: frame.PrivateName(user, "a")}
	hello := frame.Connect{Version: frame.Ours, User: user}
	c.write(hello.Append(nil))
	c.skip(len(frame.AppendAuthList(nil, []string{frame.AuthNull})))
	choice, err := frame.AppendAuthChoice(nil, frame.AuthNull)
	if err != nil {
		t.Fatal(err)
	}
	c.write(choice)
	c.skip(len(frame.AppendAccept(nil, frame.Ours, c.private)))
	return c
}

func (c *rawClient) write(b []byte) {
	c.t.Helper()
	if _, err := c.conn.Write(b); err != nil {
		c.t.Fatal(err)
	}
}

func (c *rawClient) skip(n int) {
	c.t.Helper()
	if _, err := io.CopyN(io.Discard, c.conn, int64(n)); err != nil {
		c.t.Fatal(err)
	}
}

// number reads the next message and returns its number; an error is the end of the connection.
func (c *rawClient) number() (int, error) {
	head := make([]byte, frame.HeaderSize)
	if _, err := io.ReadFull(c.conn, head); err != nil {
		return 0, err
	}
	h := frame.ParseHeader(head)
	body := make([]byte, h.BodySize())
	if _, err := io.ReadFull(c.conn, body); err != nil {
		return 0, err
	}
	return int(binary.LittleEndian.Uint32(body[frame.NameSize:])), nil
}

// ping sends a message to the client itself, and waits until it arrives.
func (c *rawClient) ping(size int) {
	c.t.Helper()
	service := frame.MulticastType(evs.Agreed, false)
	c.write(frame.AppendMulticast(nil, c.private, service, 1, []string{c.private}, make([]byte, size)))
	if _, err := c.number(); err != nil {
		c.t.Fatal(err)
	}
}

// servePressure starts a real daemon with limits for slow clients, and with the usual level of the log.
func servePressure(t *testing.T, kind host.LoopKind, limits config.Sessions) *served {
	return serve(t, kind, "", func(c *config.Config) { c.Sessions, c.Log.Priority = limits, "INFO" })
}

func sessions(t *testing.T, h *setup.Daemon) (list []node.SessionStatus) {
	t.Helper()
	if err := h.Read(context.Background(), func(m *node.Machine, _ time.Duration) { list = m.Sessions() }); err != nil {
		t.Fatal(err)
	}
	return list
}

// until waits until the daemon's sessions are as f wants them.
func until(t *testing.T, h *setup.Daemon, what string, f func([]node.SessionStatus) bool) {
	t.Helper()
	testwait.Until(t, func() bool { return f(sessions(t, h)) }, what)
}

// TestSlowReaderPolicies tests each policy from the configuration to a client on a real socket, with both loops.
func TestSlowReaderPolicies(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("no Unix sockets with buffers of a known size")
	}
	const messages, size = 300, 10_000
	limits := config.Sessions{ByteBudget: 64 << 10, HardBytes: 16 << 20, Stall: time.Minute, Wait: time.Minute}
	loops := map[string]host.LoopKind{"portable": host.LoopPortable, "default": host.LoopAuto}
	send := func(c *rawClient, service func(i int) evs.Service) {
		data := make([]byte, size)
		for i := range messages {
			binary.LittleEndian.PutUint32(data, uint32(i))
			// A daemon that makes senders wait does not take everything; the test continues meanwhile.
			if _, err := c.conn.Write(frame.AppendMulticast(nil, c.private, frame.MulticastType(service(i), false), 1, []string{"g"}, data)); err != nil {
				return
			}
		}
	}
	agreed := func(int) evs.Service { return evs.Agreed }
	mixed := func(i int) evs.Service { return []evs.Service{evs.Unreliable, evs.Agreed}[i%2] }
	of := func(list []node.SessionStatus, c *rawClient) (s node.SessionStatus) {
		for _, x := range list {
			if x.Name == c.private {
				s = x
			}
		}
		return s
	}
	for loop, kind := range loops {
		begin := func(t *testing.T, l config.Sessions, service func(int) evs.Service) (
			h *setup.Daemon, sender, slow *rawClient, sent <-chan struct{}, log *testtext.Buffer) {
			s := servePressure(t, kind, l)
			slow, sender = dialRaw(t, s.unix, "slow"), dialRaw(t, s.unix, "sender")
			slow.write(frame.AppendJoin(nil, slow.private, "g"))
			// A message to itself. It follows the join in the order, so its arrival shows that the join is complete.
			slow.ping(4)
			done := make(chan struct{})
			go func() { defer close(done); send(sender, service) }()
			t.Cleanup(func() { sender.conn.Close(); <-done })
			return s.host, sender, slow, done, s.log
		}
		t.Run("block/"+loop, func(t *testing.T) {
			l := limits
			l.SlowPolicy = "block"
			h, sender, slow, _, _ := begin(t, l, agreed)
			until(t, h, "a sender that waits", func(list []node.SessionStatus) bool {
				s := of(list, slow)
				return s.OverSince > 0 && of(list, sender).InputStalled
			})
			for want := range messages {
				if got, err := slow.number(); err != nil || got != want {
					t.Fatalf("message %d, %v; want %d", got, err, want)
				}
			}
			until(t, h, "a reader that has caught up", func(list []node.SessionStatus) bool {
				s := of(list, slow)
				return s.OverSince == 0 && s.QueuedBytes == 0 && !of(list, sender).InputStalled
			})
		})
		t.Run("drop/"+loop, func(t *testing.T) {
			l := limits
			l.SlowPolicy = "drop"
			h, sender, slow, sent, _ := begin(t, l, mixed)
			// No sender waits, so the daemon takes everything. A message of the sender to itself follows in the order.
			// When it returns, each message is in the slow reader's queue or was left out.
			<-sent
			sender.ping(4)
			list := sessions(t, h)
			dropped := int(of(list, slow).Dropped)
			if dropped == 0 {
				t.Error("no message is left out")
			}
			next := 0
			for range messages - dropped {
				got, err := slow.number()
				if err != nil || got < next {
					t.Fatalf("message %d, %v; want %d or later", got, err, next)
				}
				for ; next < got; next++ {
					if mixed(next) == evs.Agreed {
						t.Fatalf("message %d is missing, which is Agreed", next)
					}
				}
				next++
			}
			if next != messages {
				t.Errorf("the last message is %d, want %d", next-1, messages-1)
			}
		})
		t.Run("close/"+loop, func(t *testing.T) {
			l := limits
			l.Stall = 50 * time.Millisecond
			h, _, slow, _, log := begin(t, l, agreed)
			until(t, h, "a client that is closed", func(list []node.SessionStatus) bool { return of(list, slow).ID == 0 })
			for {
				if _, err := slow.number(); err != nil {
					break
				}
			}
			_ = h.Close()
			for _, want := range []string{"client is reading too slowly", session.ReasonStalled.Sentence(advice.Operator)} {
				if !strings.Contains(log.String(), want) {
					t.Errorf("the log does not say %q:\n%s", want, log.String())
				}
			}
		})
	}
}

// TestIdleClientMemory measures the daemon's memory for a silent client that has sent and received much, with both
// loops. The other ends of the connections are in this process, too.
func TestIdleClientMemory(t *testing.T) {
	testlong.Test(t, "100 clients with large messages")
	if runtime.GOOS == "windows" {
		t.Skip("no Unix sockets with buffers of a known size")
	}
	const clients, size, most = 100, 60_000, 12 << 10
	heap := func() int64 {
		runtime.GC()
		runtime.GC() // what pools kept over the first
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	for loop, kind := range map[string]host.LoopKind{"portable": host.LoopPortable, "default": host.LoopAuto} {
		t.Run(loop, func(t *testing.T) {
			s := servePressure(t, kind, config.Sessions{})
			first := dialRaw(t, s.unix, "first") // memory for the first client stays
			speak := func(c *rawClient) {
				for range 2 {
					c.ping(size)
				}
				for range 20 { // and then little, as clients do
					c.ping(4)
				}
			}
			for range 5 {
				speak(first)
			}
			before := heap()
			all := make([]*rawClient, clients)
			for i := range all {
				all[i] = dialRaw(t, s.unix, fmt.Sprintf("c%d", i))
				speak(all[i])
			}
			until(t, s.host, "silence", func(list []node.SessionStatus) bool {
				for _, s := range list {
					if s.QueuedBytes > 0 {
						return false
					}
				}
				return len(list) == clients+1
			})
			if each := (heap() - before) / clients; each > most {
				t.Errorf("a silent client keeps %d bytes, want at most %d", each, most)
			} else {
				t.Logf("a silent client keeps %d bytes", each)
			}
			runtime.KeepAlive(all)
		})
	}
}
