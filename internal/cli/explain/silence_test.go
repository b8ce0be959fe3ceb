// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/cli"
	"evensong/internal/cli/monitor"
	"evensong/internal/testing/testcluster"
)

// serveSocket serves the admin socket of a daemon.
func serveSocket(t *testing.T, dir, name string, handle http.HandlerFunc) string {
	path := filepath.Join(dir, name+"-4803.admin")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: handle, ReadHeaderTimeout: time.Minute}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close() })
	return path
}

// The daemon b hangs. Each command sends it one request at most, however the operator has selected the daemons.
func TestSilentDaemonIsAskedOnce(t *testing.T) {
	t.Parallel()
	var o monitor.Output
	for name, command := range map[string]func(context.Context, monitor.Reach) error{
		"explain": func(ctx context.Context, r monitor.Reach) error {
			return Explain(ctx, r, "group", false, false, io.Discard)
		},
		"events": func(ctx context.Context, r monitor.Reach) error {
			return Events(ctx, r, Choice{}, false, io.Discard)
		},
		"reload": func(ctx context.Context, r monitor.Reach) error { return monitor.Reload(ctx, r, o, io.Discard) },
		"heal":   func(ctx context.Context, r monitor.Reach) error { return monitor.Heal(ctx, r, o, io.Discard) },
	} {
		for _, selected := range [][]string{nil, {"a"}, {"a", "PATH"}, {"far"}} {
			dir := testcluster.ShortDir(t)
			status := api.Status{Name: "a", Members: []api.Member{{Name: "a"}, {Name: "far"}},
				Missing: []api.Member{{Name: "b", Address: "127.0.0.2:4803"}}}
			serveSocket(t, dir, "a", func(w http.ResponseWriter, _ *http.Request) { _ = cli.WriteJSON(w, status) })
			var asked atomic.Int32
			path := serveSocket(t, dir, "b", func(_ http.ResponseWriter, r *http.Request) {
				asked.Add(1)
				<-r.Context().Done()
			})
			title := fmt.Sprint(name, selected)
			if len(selected) == 2 {
				selected[1] = path
			}
			t.Run(title, func(t *testing.T) {
				t.Parallel()
				reach := monitor.Reach{Admin: selected, Dir: dir, All: true, Timeout: 100 * time.Millisecond}
				err := command(t.Context(), reach)
				if err == nil || asked.Load() > 1 {
					t.Errorf("%d requests, and the error %v", asked.Load(), err)
				}
			})
		}
	}
}

// A daemon that hangs after the start of its drain has not stopped.
func TestDrainOfSilentDaemon(t *testing.T) {
	t.Parallel()
	var drains atomic.Bool
	path := serveSocket(t, testcluster.ShortDir(t), "a", func(w http.ResponseWriter, r *http.Request) {
		if drains.Load() {
			<-r.Context().Done()
			return
		}
		drains.Store(r.Method != http.MethodGet)
		_ = cli.WriteJSON(w, api.Status{Name: "a"})
	})
	// The timeout also applies to the requests before the hang, so it must outlast a stall of the machine.
	reach := monitor.Reach{Admin: []string{path}, Timeout: 3 * time.Second}
	err := monitor.Drain(t.Context(), reach, monitor.Output{}, monitor.DrainOptions{}, io.Discard)
	if err == nil || !drains.Load() {
		t.Errorf("the drain has begun: %v; the error is %v", drains.Load(), err)
	}
}
