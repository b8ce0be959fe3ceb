// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"evensong/daemon"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// site runs members on loopback. Each has one port, for UDP and for HTTP.
type site struct {
	t       *testing.T
	journal *journal
	address map[string]netip.AddrPort
	stop    map[string]func()
}

func newSite(t *testing.T) *site {
	return &site{t, &journal{jobs: map[int]string{}}, map[string]netip.AddrPort{}, map[string]func(){}}
}

// start starts members with empty disks and new addresses. They know the running members, and each other.
func (s *site) start(voters string, names ...string) {
	for _, name := range names {
		s.address[name] = testport.Addr(s.t)
	}
	for _, name := range names {
		address := s.address[name]
		cfg := daemon.Config{Name: name, Voters: strings.Fields(voters), Bind: address, StateDir: s.t.TempDir()}
		cfg.ClusterKey = strings.Repeat("0123456789abcdef", 4)
		for _, peer := range s.address {
			cfg.Peers = append(cfg.Peers, peer)
		}
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		running.Go(func() {
			if err := member(ctx, cfg, address.String(), s.journal.worker(name)); ctx.Err() == nil {
				s.t.Errorf("%s has ended: %v", name, err)
			}
		})
		s.stop[name] = func() {
			cancel()
			running.Wait()
		}
		s.t.Cleanup(s.stop[name])
	}
}

func call(ctx context.Context, at netip.AddrPort, request, body string) (answer string, err error) {
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("http://%v%s", at, path), strings.NewReader(body))
	if err != nil {
		return "", err
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", request, response.Status, b)
	}
	return string(b), err
}

// until repeats a request until it succeeds, for a member that is starting.
func (s *site) until(name, request string) (answer string) {
	s.t.Helper()
	var err error
	testwait.Until(s.t, func() bool {
		answer, err = call(testwait.Context(s.t), s.address[name], request, "")
		return err == nil
	}, func() string { return fmt.Sprint(err) })
	return answer
}

func (s *site) must(name, request, body string) string {
	s.t.Helper()
	answer, err := call(testwait.Context(s.t), s.address[name], request, body)
	if err != nil {
		s.t.Fatal(err)
	}
	return answer
}

// awaitJob waits until a job has run. answer has its number.
func (s *site) awaitJob(answer, text string) int {
	s.t.Helper()
	number, _ := strconv.Atoi(strings.TrimSpace(answer))
	testwait.Until(s.t, func() bool {
		_, got, _ := s.journal.state(number)
		return got == text
	}, "the job ", answer, text)
	return number
}

// load adds jobs at a member, until the caller calls check. Each accepted job must run.
func (s *site) load(name string) (check func()) {
	address := s.address[name]
	ctx, cancel := context.WithCancel(s.t.Context())
	accepted := 0
	var running sync.WaitGroup
	running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			text := fmt.Sprint("load", i)
			answer, err := call(ctx, address, "POST /jobs?text="+text, "")
			if err == nil {
				accepted++
				s.awaitJob(answer, text)
			} else if ctx.Err() == nil {
				s.t.Error(err)
			}
		}
	})
	s.t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
		if accepted == 0 {
			s.t.Error("no job was accepted")
		}
	}
}

// The service grows from three members to five under load, replaces one, survives two failures, and is restored.
func TestGrowReplaceRestore(t *testing.T) {
	testlong.Test(t, "eight members with disks")
	s := newSite(t)
	s.start("a b c", "a", "b", "c")
	s.awaitJob(s.until("a", "POST /jobs?text=first"), "first")
	check := s.load("a")

	s.start("a b c d e", "d", "e")
	for _, name := range []string{"d", "e"} {
		s.until(name, "GET /evensong/readyz?data=true&first=false&machines=true")
		s.must("a", "PUT /voters/"+name, "")
	}
	s.stop["b"]()
	s.start("a c d e f", "f")
	s.until("f", "GET /evensong/readyz?data=true&first=false&machines=true")
	s.must("f", "DELETE /voters/b", "")
	s.must("f", "PUT /voters/f", "")
	s.stop["c"]()
	s.stop["d"]()
	s.awaitJob(s.until("f", "POST /jobs?text=three-of-five"), "three-of-five")
	check()
	if metrics := s.must("e", "GET /evensong/metrics", ""); !strings.Contains(metrics, "evensong_data_") {
		t.Errorf("the metrics lack the data:\n%s", metrics)
	}
	last := s.awaitJob(s.until("e", "POST /jobs?text=last"), "last")
	backup := s.must("e", "GET /backup", "")
	for _, stop := range s.stop {
		stop()
	}

	s = newSite(t)
	s.start("x y z", "x", "y", "z")
	s.until("y", "POST /jobs?text=lost")
	s.until("x", "GET /evensong/livez") // x may vote before its HTTP server listens
	s.must("x", "PUT /backup", backup)
	testwait.Until(t, func() bool { // y opens the queue again
		answer, err := call(t.Context(), s.address["y"], "POST /jobs?text=restored", "")
		return err == nil && s.awaitJob(answer, "restored") > last
	}, "a job after the restore")
}

// The manual promises a service of at most 200 lines.
func TestLength(t *testing.T) {
	lines := 0
	for _, name := range []string{"main.go", "queue.go"} {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		lines += bytes.Count(b, []byte("\n"))
	}
	if lines > 200 {
		t.Errorf("the service has %d lines", lines)
	}
}
