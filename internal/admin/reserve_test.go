// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/admin/history"
	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/server/budget"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// largeValue is larger than the buffers of a socket.
var largeValue = make([]byte, 1<<20)

// Clients that do not send or read keep neither the memory nor the connections that another client needs. The server
// lets that client wait for at most 5 s, which pass in virtual time.
func TestPausedClients(t *testing.T) {
	const head = " HTTP/1.1\r\nHost: evensong\r\nAuthorization: Bearer " + testToken + "\r\n"
	for name, request := range map[string]string{
		"readers": "GET /v1/kv/main/m/k" + head + "\r\n",
		"senders": "PUT /v1/kv/main/m/k" + head + "Content-Length: 100000\r\n\r\n",
		"streams": "GET /v1/events" + head + "Accept: text/event-stream\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testPausedClients(t, request, name != "streams") })
		})
	}
}

// testPausedClients takes all connections with a request. reserves says whether the request needs memory.
func testPausedClients(t *testing.T, request string, reserves bool) {
	const memory = 192 << 20
	b := budget.New(memory)
	events := history.Open("a", "", slog.New(slog.DiscardHandler))
	daemon := &fake{data: datajson.Answer{Outcome: datajson.Done, Bytes: largeValue}}
	s, l := serveOnPipes(t, Config{Budget: b, Events: events}, daemon)
	defer s.Close()
	var paused []net.Conn
	for range maxConns {
		c := l.Connect()
		paused = append(paused, c)
		fmt.Fprint(c, request)
	}
	synctest.Wait()
	if !s.local.waitsForClients() {
		t.Error("no request waits for its client")
	}
	used := b.Used()
	if used > memory/2 || (used != 0) != reserves {
		t.Errorf("%d bytes are reserved", used)
	}
	if err := postAddition(t.Context(), l); err != nil {
		t.Error("another client: ", err)
	}
	for _, c := range paused {
		c.Close()
	}
	testwait.Until(t, func() bool { return b.Used() == 0 }, "the end of all reservations")
	time.Sleep(time.Second) // the sweep of the budget ends in its next round
}

// The largest value of etcd's clients needs more memory than a read reserves at first.
func TestLargestValueIsReserved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := budget.New(192 << 20)
		daemon := &fake{data: datajson.Answer{Outcome: datajson.Done, Bytes: make([]byte, data.MaxLargeValue)}}
		s, l := serveOnPipes(t, Config{Budget: b}, daemon)
		defer s.Close()
		c := l.Connect()
		defer c.Close()
		fmt.Fprint(c, "GET /v1/kv/etcd/keys/k HTTP/1.0\r\nHost: evensong\r\n"+
			"Authorization: Bearer "+testToken+"\r\n\r\n")
		synctest.Wait()
		used := b.Used()
		n, _ := io.Copy(io.Discard, c)
		if n < data.MaxLargeValue/3*4 || used < n {
			t.Errorf("the answer has %d bytes, and %d are reserved", n, used)
		}
	})
}

// serveOnPipes starts a server in virtual time. A pipe has no user, so testToken has all rights.
func serveOnPipes(t *testing.T, cfg Config, daemon Daemon) (*Server, *testport.Listener) {
	cfg.Tokens = tokensOf(t, "alice "+testToken+" operate read=* change=*\n")
	s, l := NewServer(cfg, daemon), unixInMemory()
	if err := s.Serve(l); err != nil {
		t.Fatal(err)
	}
	return s, l
}

// postAddition changes data on a connection of its own.
func postAddition(ctx context.Context, l *testport.Listener) error {
	r, err := http.NewRequestWithContext(ctx, "POST", "http://evensong/v1/kv/main", strings.NewReader(addition))
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer "+testToken)
	client := http.Client{Transport: &http.Transport{DialContext: l.Dial, DisableKeepAlives: true}}
	a, err := client.Do(r)
	if err != nil {
		return err
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK {
		return fmt.Errorf("status %s", a.Status)
	}
	return nil
}

// unixInMemory stands for the Unix socket.
func unixInMemory() *testport.Listener {
	return testport.InMemory(&net.UnixAddr{Net: "unix", Name: "pipe"})
}

// waitsForClients reports whether all connections have requests, and some of these wait for their clients.
func (l *limiter) waitsForClients() (some bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		if c.busy == 0 {
			return false
		}
		some = some || c.yields.Load()
	}
	return some
}

// slowWrites is a daemon whose link carries 4 Mbit/s.
type slowWrites struct{ fake }

func (*slowWrites) Data(ctx context.Context, r datajson.Request) (datajson.Answer, error) {
	select {
	case <-time.After(time.Duration(len(r.Bytes)) * time.Second / 500_000):
		return datajson.Answer{Outcome: datajson.Done}, nil
	case <-ctx.Done():
		return datajson.Answer{Outcome: datajson.Unknown}, nil
	}
}

// The server waits for a large write as long as the daemon does.
func TestLargeWriteGetsItsTravelTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := serveOnPipes(t, Config{Budget: budget.New(512 << 20)}, &slowWrites{})
		defer s.Close()
		c := l.Connect()
		defer c.Close()
		fmt.Fprintf(c, "PUT /v1/kv/main/m/k?raw=true HTTP/1.0\r\nHost: evensong\r\nAuthorization: Bearer %s\r\n"+
			"Content-Length: %d\r\n\r\n%s", testToken, maxValueBytes, make([]byte, maxValueBytes))
		answer, _ := io.ReadAll(c)
		if !strings.HasPrefix(string(answer), "HTTP/1.0 200") {
			t.Errorf("the answer is %.40q", answer)
		}
	})
}
