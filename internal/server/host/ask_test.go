// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"evensong/client"
	"evensong/internal/server/host"
	"evensong/internal/testing/testwait"
)

// TestDataByHTTP: the admin API and messages read and change the same data of a real daemon.
func TestDataByHTTP(t *testing.T) {
	s := serve(t, host.LoopAuto, "DataLimit = 64MiB") // a default takes a version only on some machines
	h := http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", s.socket)
	}}}
	defer h.CloseIdleConnections()
	do := func(method, path, body, want string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, "http://evensong/v1/kv/main"+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		a, err := h.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Body.Close()
		b, err := io.ReadAll(a.Body)
		if got := a.Status[:3] + " " + strings.TrimSpace(string(b)); err != nil || got != want {
			t.Errorf("%s %s: %s %v, want %s", method, path, got, err, want)
		}
	}
	do("PUT", "/limits/eu", `{"PerSecond":100}`, `200 {"outcome":"done","version":6}`)
	do("PUT", "/limits/us", "a <text>", `200 {"outcome":"done","version":7}`)
	do("PUT", "/limits/us?version=2", "other", `409 {"code":"conflict","error":"limits/us has version 7"}`)

	c := s.connect("", client.WithName("alice"))
	ctx := testwait.Context(t)
	name := "#!data" + c.PrivateGroup()[strings.LastIndexByte(c.PrivateGroup(), '#'):]
	if err := c.Multicast(ctx, client.Agreed, 0, []byte(`{"do":"delete","map":"limits","key":"eu"}`), name); err != nil {
		t.Fatal(err)
	}
	ev, err := c.Next(ctx)
	if m, ok := ev.(*client.Message); !ok || m.Sender != name || string(m.Data) != `{"outcome":"done"}` {
		t.Errorf("%v %v", ev, err)
	}
	do("GET", "/limits/eu", "", `404 {"code":"not-found","error":"limits/eu does not exist"}`)
	do("GET", "/limits", "", `200 {"outcome":"done","entries":[{"key":"us","version":7,"value":"a <text>"}]}`)

	do("POST", "", `{"if":[{"map":"limits","key":"us","version":7}],"then":[{"do":"delete","map":"limits","key":"us"},{"do":"add","counter":"n"}]}`,
		`200 {"outcome":"done","version":10}`)
	do("POST", "", `{"if":[{"map":"limits","key":"us","version":7}],"then":[{"do":"add","counter":"n"}]}`,
		`409 {"code":"conflict","error":"limits/us does not exist"}`)
	do("POST", "", `{"space":"other","then":[{"do":"add","counter":"n"}]}`,
		`400 {"code":"invalid","error":"omit \"do\" and \"space\" here: this is a transaction in the space \"main\""}`)
}
