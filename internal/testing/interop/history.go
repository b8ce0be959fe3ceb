// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/proto/evs"
)

// history is what all members saw.
type history struct {
	start   time.Time
	mu      sync.Mutex
	records []evs.Trace
}

func (h *history) add(who evs.SessionID, r evs.Trace) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r.Proc, r.Session, r.At = who.Daemon, who, int64(time.Since(h.start))
	h.records = append(h.records, r)
}

// digest names a message in a history: sender, type and every byte.
func digest(sender string, kind int16, body []byte) uint64 {
	h := fnv.New64a()
	fmt.Fprintf(h, "%s\x00%d\x00", sender, kind)
	h.Write(body)
	return h.Sum64()
}

const goodbye = 999 // type of the last message of each member, as in the programs

var levels = map[client.Service]evs.Service{client.Unreliable: evs.Unreliable, client.Reliable: evs.Reliable, client.FIFO: evs.FIFO,
	client.Causal: evs.Causal, client.Agreed: evs.Agreed, client.Safe: evs.Safe}

// Received returns the record of an event that a client has received. Its Kind is zero if histories lack such events.
func Received(ev client.Event) evs.Trace {
	switch ev := ev.(type) {
	case *client.Message:
		return evs.Trace{Kind: evs.TraceClientMsg, Sender: ev.Sender, Groups: ev.Groups,
			Service: levels[ev.Service.Level()], Digest: digest(ev.Sender, ev.Type, ev.Data), Length: len(ev.Data)}
	case *client.View:
		return evs.Trace{Kind: evs.TraceView, Group: ev.Group, View: &evs.TraceViewInfo{
			ID: evs.ViewID(ev.ID), Cause: evs.Cause(ev.Cause), Members: ev.Members, Sets: ev.VSSets, Mine: ev.Mine}}
	case *client.Transition:
		return evs.Trace{Kind: evs.TraceSignal, Group: ev.Group, View: &evs.TraceViewInfo{ID: evs.ViewID(ev.ID)}}
	case *client.SelfLeave:
		return evs.Trace{Kind: evs.TraceSelfLeave, Group: ev.Group}
	}
	return evs.Trace{}
}

// Sent returns the record of a multicast. number is the session's own counter.
func Sent(sender string, number uint64, service client.Service, kind int16, body []byte, groups []string) evs.Trace {
	return evs.Trace{Kind: evs.TraceMulticast, Groups: groups, Service: levels[service.Level()], Number: number,
		Digest: digest(sender, kind, body), Length: len(body), SelfDiscard: service.Has(client.SelfDiscard)}
}

// A member is a client program in the test. The test can end it when it is ready.
type member struct {
	name     string
	ready    chan struct{} // closed: its rounds are done
	complete chan struct{} // closed: it has seen the goodbyes
	end      func(members int) error
	stop     func() error
}

// otherMember starts a program at a daemon.
func otherMember(t *testing.T, h *history, program func(args ...string) *exec.Cmd, addr string, proc evs.ProcID, number uint64, name string, rounds int) *member {
	t.Helper()
	cmd := program(addr, name, fmt.Sprint(number), fmt.Sprint(rounds))
	cmd.Stderr = os.Stderr
	in, out := Start(t, cmd)
	m := &member{name: name, ready: make(chan struct{}), complete: make(chan struct{})}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := m.record(h, out, proc, number); err != nil {
			t.Error(name, ": ", err)
		}
	}()
	m.end = func(n int) error { _, err := fmt.Fprintf(in, "end %d\n", n); return err }
	m.stop = func() error { in.Close(); <-done; return cmd.Wait() }
	return m
}

// record turns the lines of a program into records.
func (m *member) record(h *history, out io.Reader, proc evs.ProcID, number uint64) error {
	who := evs.SessionID{Daemon: proc, Number: number}
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var l struct {
			Kind, Private, Sender, Group, Data, Cause string
			Groups, Members                           []string
			Service                                   uint32
			Type                                      int16
			ID                                        evs.ViewID
			Sets                                      [][]string
			Mine                                      int
		}
		if err := json.Unmarshal(lines.Bytes(), &l); err != nil {
			return fmt.Errorf("%w in %q", err, lines.Text())
		}
		body, err := base64.StdEncoding.DecodeString(l.Data)
		if err != nil {
			return err
		}
		service := client.Service(l.Service)
		switch l.Kind {
		case "connect":
			who.Name = l.Private
			h.add(who, evs.Trace{Kind: evs.TraceConnect, Asked: m.name})
		case "join":
			h.add(who, evs.Trace{Kind: evs.TraceJoin, Group: l.Group})
		case "leave":
			h.add(who, evs.Trace{Kind: evs.TraceLeave, Group: l.Group})
		case "multicast":
			h.sent(who, service, l.Type, body, l.Groups)
		case "message":
			h.add(who, evs.Trace{Kind: evs.TraceClientMsg, Sender: l.Sender, Groups: l.Groups, Service: levels[service.Level()],
				Digest: digest(l.Sender, l.Type, body), Length: len(body)})
		case "view":
			cause := map[string]evs.Cause{"join": evs.CausedByJoin, "leave": evs.CausedByLeave, "disconnect": evs.CausedByDisconnect, "network": evs.CausedByNetwork}[l.Cause]
			h.add(who, evs.Trace{Kind: evs.TraceView, Group: l.Group, View: &evs.TraceViewInfo{ID: l.ID, Cause: cause, Members: l.Members, Sets: l.Sets, Mine: l.Mine}})
		case "signal":
			h.add(who, evs.Trace{Kind: evs.TraceSignal, Group: l.Group, View: &evs.TraceViewInfo{ID: l.ID}})
		case "selfleave":
			h.add(who, evs.Trace{Kind: evs.TraceSelfLeave, Group: l.Group})
		case "ready":
			close(m.ready)
		case "complete":
			close(m.complete)
		default:
			return fmt.Errorf("unknown record %q", l.Kind)
		}
	}
	return lines.Err()
}

// sent records a multicast.
func (h *history) sent(who evs.SessionID, service client.Service, kind int16, body []byte, groups []string) {
	h.mu.Lock()
	n := uint64(1)
	for i := range h.records {
		if h.records[i].Kind == evs.TraceMulticast && h.records[i].Session == who {
			n++
		}
	}
	h.mu.Unlock()
	h.add(who, Sent(who.Name, n, service, kind, body, groups))
}

// goMember is the same with the Go client.
func goMember(t *testing.T, h *history, addr string, proc evs.ProcID, number uint64, name string, rounds int) *member {
	t.Helper()
	conn, err := client.Dial(t.Context(), addr, client.WithName(name))
	if err != nil {
		t.Fatal(err)
	}
	m := &member{name: name, ready: make(chan struct{}), complete: make(chan struct{})}
	who := evs.SessionID{Daemon: proc, Number: number, Name: conn.PrivateGroup()}
	var mu sync.Mutex // keeps records in the session's order
	var goodbyes, wanted int
	done, joined := make(chan struct{}), make(chan struct{})
	noteJoin := sync.OnceFunc(func() { close(joined) })
	finish := func() {
		if wanted > 0 && goodbyes == wanted {
			close(m.complete)
		}
	}
	go func() {
		defer close(done)
		for {
			ev, err := conn.Next(context.Background())
			if err != nil {
				return
			}
			mu.Lock()
			if r := Received(ev); r.Kind != 0 {
				h.add(who, r)
			}
			if _, ok := ev.(*client.View); ok { // the first view is of the group "room"
				noteJoin()
			}
			if message, ok := ev.(*client.Message); ok && message.Type == goodbye {
				goodbyes++
				finish()
			}
			mu.Unlock()
		}
	}()
	h.add(who, evs.Trace{Kind: evs.TraceConnect, Asked: name})
	multicast := func(service client.Service, kind int16, body []byte, groups ...string) error {
		mu.Lock()
		h.sent(who, service, kind, body, groups)
		mu.Unlock()
		return conn.Multicast(t.Context(), service, kind, body, groups...)
	}
	change := func(kind evs.TraceKind, group string) error {
		mu.Lock()
		h.add(who, evs.Trace{Kind: kind, Group: group})
		mu.Unlock()
		if kind == evs.TraceJoin {
			return conn.Join(t.Context(), group)
		}
		return conn.Leave(t.Context(), group)
	}
	act := func() error {
		rnd := rand.New(rand.NewPCG(number, 1))
		if err := change(evs.TraceJoin, "room"); err != nil {
			return err
		}
		inside := map[string]bool{}
		services := []client.Service{client.Reliable, client.FIFO, client.Causal, client.Agreed, client.Safe}
		for i := range rounds {
			group := []string{"red", "green"}[rnd.IntN(2)]
			var err error
			switch {
			case rnd.IntN(100) >= 15:
				service := services[rnd.IntN(len(services))]
				if rnd.IntN(5) == 0 {
					service |= client.SelfDiscard
				}
				to := [][]string{{"room"}, {group}, {"room", group}}[rnd.IntN(3)]
				err = multicast(service, int16(i), fmt.Appendf(nil, "%s %d %s", name, i, strings.Repeat("x", rnd.IntN(2000))), to...)
			case inside[group]:
				inside[group] = false
				err = change(evs.TraceLeave, group)
			default:
				inside[group] = true
				err = change(evs.TraceJoin, group)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	go func() {
		defer close(m.ready)
		if err := act(); err != nil {
			t.Error(name, ": ", err)
		}
		select { // the goodbye of another session could overtake a join that is only sent
		case <-joined:
		case <-done:
		}
	}()
	m.end = func(n int) error {
		err := multicast(client.Safe, goodbye, []byte("goodbye of "+name), "room")
		mu.Lock()
		defer mu.Unlock()
		wanted = n
		finish()
		return err
	}
	m.stop = func() error { err := conn.Close(); <-done; return err }
	return m
}
