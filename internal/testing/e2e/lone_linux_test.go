// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

func newIdleOperator(t *testing.T) *operator {
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	t.Cleanup(cancel)
	return &operator{newKeepers(t, 3), ctx, setup.binary}
}

// Each daemon first runs alone. Then the operator joins them, and follows the messages.
func TestLoneDaemonsJoin(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, as        string
		users           int // daemons with a key
		reload, command bool
	}{
		{name: "unused", as: "localhost"},
		{name: "one key", as: "localhost", users: 1, command: true},
		{name: "final names, unused"},
		{name: "final names, one key", users: 1},
		{name: "final names, one key, reload", users: 1, reload: true},
		{name: "final names, two keys", users: 2, command: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := newIdleOperator(t)
			first, second, last := o.daemons[0], o.daemons[1], o.daemons[2]
			for i, d := range o.daemons {
				d.as = c.as
				d.file("", d)
				d.start()
				o.until(d, "yes", "data voters")
				if i < c.users {
					o.until(d, "", "kv put notes/"+d.name+" hello")
				}
			}
			if !c.reload {
				o.stop(o.daemons...)
			}
			for _, d := range o.daemons {
				d.as = ""
			}
			for _, d := range o.daemons {
				d.file("", o.daemons...)
				d.signal(syscall.SIGHUP)
				d.start()
				if c.as != "" && c.users > 0 && d == first { // the others may have the data of a cluster
					o.until(d, "Start d2, d3, which may have data", "status")
				}
			}
			if c.command {
				o.until(last, "d1 d2 d3", "status")
				out := o.until(last, "data recover --from", "kv put notes/later 1")
				o.until(last, "recovered", regexp.MustCompile(`data recover --from \w+`).FindString(out)+" --yes")
			}
			o.whole()
			o.stop(first)
			o.until(last, "", "kv put notes/later 2")
			if c.users > 0 {
				o.until(last, "hello", "kv get notes/d1")
			}
			if c.users > 1 {
				o.until(second, "data.replaced-", "status")
			}
		})
	}
}

// probe returns the status and the text of a probe; zero: no answer.
func (d *daemon) probe(path string) (int, string) { return d.request(http.MethodGet, path, "") }

// request sends an HTTP request to the admin socket, and returns the same as probe.
func (d *daemon) request(method, path, body string) (int, string) {
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", d.path(".admin")) }
	c := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: 10 * time.Second}
	request, err := http.NewRequest(method, "http://evensong"+path, strings.NewReader(body))
	if err != nil {
		d.c.t.Fatal(err)
	}
	r, err := c.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer r.Body.Close()
	text, _ := io.ReadAll(r.Body)
	return r.StatusCode, string(text)
}

func (o *operator) awaitProbe(d *daemon, path string, status int, text string) {
	o.t.Helper()
	o.eventually(func() string {
		code, got := d.probe(path)
		if code == status && strings.Contains(got, text) {
			return ""
		}
		return fmt.Sprintf("%s at %s: %d %s", path, d.name, code, got)
	})
}

func TestReadyWithData(t *testing.T) {
	t.Parallel()
	const path = "/readyz?data=true"
	o := newIdleOperator(t)
	a, b, c := o.daemons[0], o.daemons[1], o.daemons[2]
	for _, d := range o.daemons {
		d.file("", o.daemons...)
	}
	begin := time.Now()
	a.start()
	o.awaitProbe(a, path, 200, "ok")
	if took := time.Since(begin); took < 5*time.Second {
		t.Errorf("an empty daemon is ready after %v, without a search for data", took)
	}
	o.awaitProbe(a, "/readyz?data=ture", 400, "true or false")
	o.start(b, c)
	o.until(a, "", "kv put notes/first hello")
	o.whole()
	o.awaitProbe(c, path, 200, "ok")

	// An empty daemon that has met data is no first start, even when it is alone again.
	o.stop(b, c)
	o.awaitProbe(a, path, 503, "start d2, d3")
	if err := os.RemoveAll(c.path(".state")); err != nil {
		t.Fatal(err)
	}
	begin = time.Now()
	c.start()
	o.until(c, "d1 d3", "status")
	o.awaitProbe(c, path, 503, "start d2")
	o.stop(a)
	o.awaitProbe(c, "/readyz", 200, "ok")
	for end := time.Now().Add(time.Second); time.Now().Before(end) || time.Since(begin) < 6*time.Second; {
		if code, _ := c.probe(path); code != 503 {
			t.Fatalf("status %d", code)
		}
		time.Sleep(50 * time.Millisecond)
	}
	o.start(a, b)
	o.awaitProbe(c, path, 200, "ok")
	o.stop(a)
	o.until(c, "hello", "kv get notes/first")
}
