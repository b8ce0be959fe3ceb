// SPDX-License-Identifier: Apache-2.0

// Jobs is a job queue that survives the loss of a machine. Each member takes jobs, and one leader runs them.
//
//	go build -o /tmp/jobs ./examples/jobs && cd $(mktemp -d)
//	export JOBS_KEY=$(openssl rand -hex 32) JOBS_MEMBERS=a=127.0.0.1:4811,b=127.0.0.1:4812,c=127.0.0.1:4813
//	/tmp/jobs a 127.0.0.1:8001 & /tmp/jobs b 127.0.0.1:8002 & /tmp/jobs c 127.0.0.1:8003 &
//	sleep 2; curl -d text=hello 127.0.0.1:8001/jobs
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"evensong/daemon"
	"evensong/replicated"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: JOBS_KEY=KEY JOBS_MEMBERS=NAME=IP:PORT,... jobs NAME HTTP-ADDRESS")
	}
	cfg := daemon.Config{Name: os.Args[1], StateDir: "jobs-" + os.Args[1], ClusterKey: os.Getenv("JOBS_KEY")}
	cfg.Cluster = "jobs"
	cfg.Logger = slog.Default()
	for member := range strings.SplitSeq(os.Getenv("JOBS_MEMBERS"), ",") {
		name, text, _ := strings.Cut(member, "=")
		address, err := netip.ParseAddrPort(text)
		if err != nil {
			log.Fatalf("JOBS_MEMBERS: write %q as NAME=IP:PORT", member)
		}
		cfg.Voters, cfg.Peers = append(cfg.Voters, name), append(cfg.Peers, address)
		if name == cfg.Name {
			cfg.Bind = address
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	w := &worker{run: func(number int, job string, term replicated.Token) { fmt.Printf("%v %d %q\n", term, number, job) }}
	err := member(ctx, cfg, os.Args[2], w)
	if ctx.Err() == nil {
		log.Fatal(err)
	}
	stop()
}

// member runs one member until ctx ends.
func member(ctx context.Context, cfg daemon.Config, address string, w *worker) error {
	d, err := daemon.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer d.Close()
	s, err := d.Space("jobs", replicated.WithLease(time.Second))
	if err != nil {
		return err
	}
	w.open(s)
	server := &http.Server{Addr: address, Handler: routes(d, w), ReadHeaderTimeout: time.Minute}
	defer server.Close()
	ctx, fail := context.WithCancelCause(ctx)
	go func() { fail(server.ListenAndServe()) }()
	return errors.Join(w.serve(ctx, s), context.Cause(ctx))
}

// routes has no login, so serve it on a private address.
func routes(d *daemon.Daemon, w *worker) http.Handler {
	mux := http.NewServeMux()
	handle := func(pattern string, do func(context.Context, http.ResponseWriter, *http.Request) error) {
		mux.HandleFunc(pattern, func(out http.ResponseWriter, r *http.Request) {
			if err := do(r.Context(), out, r); err != nil {
				http.Error(out, err.Error(), http.StatusServiceUnavailable)
			}
		})
	}
	handle("POST /jobs", func(ctx context.Context, out http.ResponseWriter, r *http.Request) error {
		text := r.FormValue("text")
		if text == "" {
			return errors.New("a job needs a text")
		}
		number, err := w.queue.Do(ctx, Op{Add: text})
		if err == nil {
			fmt.Fprintln(out, number)
		}
		return err
	})
	handle("PUT /voters/{name}", func(ctx context.Context, _ http.ResponseWriter, r *http.Request) error {
		return d.AddVoter(ctx, r.PathValue("name"))
	})
	handle("DELETE /voters/{name}", func(ctx context.Context, _ http.ResponseWriter, r *http.Request) error {
		return d.RemoveVoter(ctx, r.PathValue("name"))
	})
	handle("GET /backup", func(ctx context.Context, out http.ResponseWriter, _ *http.Request) error {
		return d.Export(ctx, out, daemon.ExportOptions{})
	})
	handle("PUT /backup", func(ctx context.Context, _ http.ResponseWriter, r *http.Request) error {
		return d.Import(ctx, r.Body, daemon.ImportOptions{Exact: true})
	})
	mux.Handle("/evensong/", d.MetricsHandler())
	return mux
}
