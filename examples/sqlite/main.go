// SPDX-License-Identifier: Apache-2.0

// Ledger keeps accounts in a replicated SQLite database. Each member takes operations, and answers linearizable queries
// from its own file. The README shows how to run it. The HTTP API has no login, so it listens only on loopback.
package main

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"evensong/daemon"
	"evensong/replicated"
)

const machineName = "ledger"

var logBytes = flag.Int("log-bytes", 0, "bound of the operations in memory; 0 means 64 MiB")

func main() {
	flag.Parse()
	if flag.NArg() != 2 {
		log.Fatal("usage: LEDGER_KEY=KEY LEDGER_MEMBERS=NAME=IP:PORT,... ledger [-log-bytes N] NAME HTTP-PORT")
	}
	cfg, err := configure(flag.Arg(0), os.Getenv("LEDGER_MEMBERS"))
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err = run(ctx, cfg, migrations, "127.0.0.1:"+flag.Arg(1))
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}

// configure returns the settings of a member's daemon. All files of the member are in the directory ledger-NAME.
func configure(name, members string) (daemon.Config, error) {
	cfg := daemon.Config{
		Cluster: "ledger", Name: name, ClusterKey: os.Getenv("LEDGER_KEY"),
		StateDir: filepath.Join("ledger-"+name, "daemon"), AdminSocket: true, Logger: slog.Default(),
	}
	for member := range strings.SplitSeq(members, ",") {
		voter, text, _ := strings.Cut(member, "=")
		address, err := netip.ParseAddrPort(text)
		if err != nil {
			return cfg, fmt.Errorf("LEDGER_MEMBERS: write %q as NAME=IP:PORT", member)
		}
		cfg.Voters, cfg.Peers = append(cfg.Voters, voter), append(cfg.Peers, address)
		if voter == name {
			cfg.Bind = address
		}
	}
	if !cfg.Bind.IsValid() {
		return cfg, fmt.Errorf("LEDGER_MEMBERS lacks %q", name)
	}
	return cfg, nil
}

// run runs a member until ctx or its daemon ends.
func run(ctx context.Context, cfg daemon.Config, migrations []string, address string) (err error) {
	dir := filepath.Join("ledger-"+cfg.Name, "store")
	s, err := openStore(dir, migrations)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	d, err := daemon.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	var space atomic.Pointer[replicated.Space] // nil until the daemons have had a quorum
	var object atomic.Pointer[ledger]          // nil before the first opening
	mux := http.NewServeMux()
	mux.Handle("/evensong/", d.MetricsHandler())
	mux.Handle("POST /do", handle(&object, serveDo))
	mux.Handle("POST /query", handle(&object, s.serveQuery))
	mux.Handle("GET /backup", handle(&object, serveBackup))
	mux.Handle("PUT /restore", handle(&space, serveRestore)) // the copy may not open until these calls have succeeded
	mux.Handle("POST /adopt/{member}", handle(&space, serveAdopt))
	server := &http.Server{Handler: http.NewCrossOriginProtection().Handler(mux), ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }() // it ends with Close
	defer func() { err = errors.Join(err, server.Close()) }()
	bank, err := d.Open(ctx, "bank", replicated.WithLatest())
	if err != nil {
		return err
	}
	space.Store(bank)
	config := func() (replicated.DiskConfig, error) {
		c, err := d.DiskConfig(machineName, dir)
		c.LogBytes = *logBytes
		return c, err
	}
	return replicated.KeepDiskMachine(ctx, bank, machineName, s, config, object.Store)
}

type ledger = replicated.DiskObject[Operation, Result]

// handle calls serve once its target exists. If serve returns an error, the client gets it with the returned status.
func handle[T any](target *atomic.Pointer[T], serve func(*T, http.ResponseWriter, *http.Request) (int, error),
) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		status, err := http.StatusServiceUnavailable, errors.New("the ledger is not open yet; see the member's log")
		if t := target.Load(); t != nil {
			status, err = serve(t, w, r)
		}
		if err != nil {
			http.Error(w, err.Error(), status)
		}
	}
}

// decode accepts exactly one JSON value in UTF-8, without unknown or repeated fields.
func decode(w http.ResponseWriter, r *http.Request, request any) error {
	return json.UnmarshalRead(http.MaxBytesReader(w, r.Body, 64<<10), request, json.RejectUnknownMembers(true))
}

func serveDo(l *ledger, w http.ResponseWriter, r *http.Request) (int, error) {
	var op Operation
	err := decode(w, r, &op)
	if err != nil || op.ID == "" || (op.Open == nil) == (op.Transfer == nil) {
		return http.StatusBadRequest, cmp.Or(err, errors.New("an operation needs an ID, and either Open or Transfer"))
	}
	result, err := l.Do(r.Context(), op)
	switch {
	case err != nil:
		return http.StatusServiceUnavailable, err
	case result == reusedID:
		return http.StatusConflict, errors.New(string(result))
	case result != done:
		return http.StatusUnprocessableEntity, errors.New(string(result))
	}
	return http.StatusOK, nil
}

func (s *store) serveQuery(l *ledger, w http.ResponseWriter, r *http.Request) (int, error) {
	var q Query
	err := decode(w, r, &q)
	if err != nil {
		return http.StatusBadRequest, err
	}
	err = l.Latest(r.Context())
	if err != nil {
		return http.StatusServiceUnavailable, err
	}
	rows, err := s.query(r.Context(), q)
	text, invalid := json.Marshal(rows) // JSON has no infinity
	if err == nil && invalid == nil {
		_, _ = w.Write(append(text, '\n')) // the client may have left
	}
	return http.StatusBadRequest, cmp.Or(err, invalid)
}

func serveBackup(l *ledger, w http.ResponseWriter, r *http.Request) (int, error) {
	err := l.Backup(r.Context(), w)
	if err != nil { // the status may have been sent, so only a broken connection tells the client
		slog.Error("the backup has failed", "error", err)
		panic(http.ErrAbortHandler)
	}
	return http.StatusOK, nil
}

func serveRestore(s *replicated.Space, _ http.ResponseWriter, r *http.Request) (int, error) {
	err := s.Restore(r.Context(), machineName, r.Body)
	if errors.Is(err, replicated.ErrUnknown) {
		return http.StatusServiceUnavailable, err
	}
	return http.StatusBadRequest, err
}

func serveAdopt(s *replicated.Space, _ http.ResponseWriter, r *http.Request) (int, error) {
	return http.StatusConflict, s.AdoptStore(r.Context(), machineName, r.PathValue("member"), replicated.AdoptOptions{})
}
