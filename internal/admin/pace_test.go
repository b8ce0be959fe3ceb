// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/admin/api"
)

// crowd is a ring of 128 daemons, for which one server answers.
type crowd struct {
	server *Server

	mu                   sync.Mutex
	waiting, most, bytes int
}

func (c *crowd) Name() string { return "here" }

func (c *crowd) Names(context.Context) (names []string, _ error) {
	for i := range 128 {
		names = append(names, fmt.Sprint("d", i))
	}
	return names, nil
}

func (c *crowd) Ask(ctx context.Context, _ string, request []byte) ([]byte, error) {
	c.mu.Lock()
	c.waiting++
	c.most = max(c.most, c.waiting)
	c.mu.Unlock()
	time.Sleep(time.Second)
	answer := c.server.Answer(ctx, "here", request)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting--
	c.bytes += len(answer)
	return answer, ctx.Err()
}

// Daemons of a large cluster take turns, each with the whole time for its answer, and compress their answers.
func TestAskAllPacesItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, daemon := &crowd{}, &fake{}
		names, _ := c.Names(t.Context())
		for _, name := range names {
			daemon.status.Members = append(daemon.status.Members, api.Member{Name: name, Address: "10.0.0.1:4803"})
		}
		c.server = NewServer(Config{Others: c, Logger: slog.New(slog.DiscardHandler)}, daemon)
		defer c.server.Close()
		all, err := c.server.askAll(nil, httptest.NewRequest("GET", "/", nil), &peer{}, "/v1/status")
		if err != nil || len(all) != len(names) {
			t.Fatalf("%d answers, %v", len(all), err)
		}
		plain := 0
		for _, a := range all {
			var s api.Status
			if err := json.Unmarshal(a.Answer, &s); err != nil || len(s.Members) != len(names) {
				t.Fatalf("%s: %v, %v", a.Name, a.Error, err)
			}
			plain += len(a.Answer)
		}
		if c.most != 4 || c.bytes > plain/3 {
			t.Errorf("%d requests at a time; %d bytes on the ring for %d bytes of answers", c.most, c.bytes, plain)
		}
		released := c.server.Answer(t.Context(), "old", []byte("GET /v1/status HTTP/1.1\r\nHost: evensong\r\n\r\n"))
		if !strings.Contains(string(released), `"d127"`) {
			t.Error("a daemon that does not ask for compression cannot read the answer")
		}
	})
}
