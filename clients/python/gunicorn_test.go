// SPDX-License-Identifier: Apache-2.0

package python_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// TestGunicorn: a server connects, and then forks workers again and again. Each request gets its own value, the lock
// excludes the other workers, and a worker that ends takes nothing from the master.
func TestGunicorn(t *testing.T) {
	testlong.Test(t, "gunicorn")
	for _, worker := range []string{"sync", "gevent"} {
		t.Run(worker, func(t *testing.T) { testGunicorn(t, worker) })
	}
}

func testGunicorn(t *testing.T, worker string) {
	const users, visits = 8, 30
	_, addrs := interop.Cluster(t, 1)
	url, stop := webServer(t, addrs[0], "gunicorn", "--preload", "--workers", "4", "--max-requests", "25",
		"--bind", "fd://3", "--worker-class", worker, "--env", "WORKER="+worker, "--pythonpath", "testdata", "webapp:app")
	var workers sync.Map
	var forked, total atomic.Int64
	var clients sync.WaitGroup
	until := testwait.Deadline()
	for user := range users {
		clients.Go(func() {
			// A worker with gevent serves for up to a second beyond its last request.
			for visit := 0; visit < visits || (forked.Load() <= 4 && time.Now().Before(until)); visit++ {
				page, err := fetch(fmt.Sprintf("%s/%d", url, user))
				pid, name, _ := strings.Cut(page, " ")
				if err != nil || name != fmt.Sprint("user", user) {
					t.Errorf("user %d: %q, %v", user, page, err)
					return
				}
				total.Add(1)
				if _, isKnown := workers.LoadOrStore(pid, true); !isKnown {
					forked.Add(1)
				}
			}
		})
	}
	clients.Wait()
	if forked.Load() <= 4 {
		t.Errorf("%d workers have answered; want more than the first four", forked.Load())
	}

	s, err := replicated.Open(t.Context(), addrs[0], "web")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	state, err := replicated.OpenMap[int](t.Context(), s, "state")
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]int{"visits": int(total.Load()), "running": 1} {
		got, err := state.Get(t.Context(), key)
		if err != nil || got != want {
			t.Errorf("%s is %d, %v; want %d", key, got, err, want)
		}
	}
	if err := s.TryLock(t.Context(), "visits", nothing); err != nil {
		t.Errorf("a lock is left behind: %v", err)
	}
	if log, err := stop(); err != nil || strings.Contains(log, "terminated due to signal 6") {
		t.Error("gunicorn or a worker has failed: ", err)
	}
}

// webServer starts a server whose descriptor 3 listens. stop ends it, and reports an exit that is not clean.
func webServer(t *testing.T, daemon, name string, args ...string) (url string, stop func() (string, error)) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	socket, err := listener.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	cmd := interop.Command(t, name, args...)
	cmd.Env = append(os.Environ(), "EVENSONG_SERVER="+daemon, "PYTHONDONTWRITEBYTECODE=1")
	cmd.ExtraFiles = []*os.File{socket}
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceValues(func() (string, error) {
		err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait())
		if strings.Contains(log.String(), "Traceback") {
			err = errors.Join(err, errors.New(name+" has logged an exception"))
		}
		return log.String(), err
	})
	t.Cleanup(func() {
		if log, _ := stop(); t.Failed() {
			t.Logf("%s wrote:\n%s", name, log)
		}
	})
	return "http://" + listener.Addr().String(), stop
}

func fetch(url string) (string, error) {
	client := http.Client{Timeout: time.Minute}
	answer, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	page, err := io.ReadAll(answer.Body)
	return string(page), err
}
