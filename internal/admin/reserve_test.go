// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"evensong/internal/admin/history"
	"evensong/internal/proto/datajson"
	"evensong/internal/server/budget"
	"evensong/internal/testing/testwait"
)

// largeValues is a daemon whose values are larger than the buffers of a socket.
type largeValues struct{ fake }

var largeValue = make([]byte, 1<<20)

func (*largeValues) Data(context.Context, datajson.Request) (datajson.Answer, error) {
	return datajson.Answer{Outcome: datajson.Done, Bytes: largeValue}, nil
}

// Clients that do not send or read keep neither the memory nor the connections that another client needs.
//
// The cases are not parallel: the large answers of one would slow the sweep of another, whose client waits only 5 s.
func TestPausedClients(t *testing.T) {
	const memory = 192 << 20
	for name, request := range map[string]string{
		"readers": "GET /v1/kv/main/m/k HTTP/1.1\r\nHost: evensong\r\n\r\n",
		"senders": fmt.Sprintf("PUT /v1/kv/main/m/k HTTP/1.1\r\nHost: evensong\r\nContent-Length: %d\r\n\r\n", 100000),
		"streams": "GET /v1/events HTTP/1.1\r\nHost: evensong\r\nAccept: text/event-stream\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			b := budget.New(memory)
			s := NewServer(Config{Budget: b, Events: history.Open("a", "", slog.New(slog.DiscardHandler))}, &largeValues{})
			path := filepath.Join(t.TempDir(), "s")
			l, err := net.Listen("unix", path)
			if err != nil {
				t.Fatal(err)
			}
			err = s.Serve(l)
			if err != nil {
				t.Fatal(err)
			}
			dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", path) }
			var paused []net.Conn
			for range maxConns {
				c, err := dial(t.Context(), "", "")
				if err != nil {
					t.Fatal(err)
				}
				paused = append(paused, c)
				fmt.Fprint(c, request)
			}
			testwait.Until(t, s.local.waitsForClients, "requests that wait for their clients")
			used := b.Used()
			if used > memory/2 || (used == 0) != (name == "streams") {
				t.Errorf("%d bytes are reserved", used)
			}
			client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
			a, err := client.Post("http://evensong/v1/kv/main", "", strings.NewReader(addition))
			if err != nil || a.StatusCode != http.StatusOK {
				t.Fatalf("another client gets %v, %v", a, err)
			}
			a.Body.Close()
			for _, c := range paused {
				c.Close()
			}
			testwait.Until(t, func() bool { return b.Used() == 0 }, "the end of all reservations")
			s.Close()
		})
	}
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
