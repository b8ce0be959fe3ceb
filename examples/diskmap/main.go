// SPDX-License-Identifier: Apache-2.0

// Diskmap replicates a large map in memory. It is a [replicated.DiskMachine] with a snapshot file, so the daemons hold
// only the recent changes, and no snapshot. Snapshots travel through the daemon's port. The HTTP API has no login, so
// it listens only on loopback.
//
//	dir=$(mktemp -d) && go build -o "$dir/diskmap" ./examples/diskmap && cd "$dir"
//	export MAP_KEY=$(openssl rand -hex 32) MAP_MEMBERS=a=127.0.0.1:4821,b=127.0.0.1:4822,c=127.0.0.1:4823
//	./diskmap a 8011 & ./diskmap b 8012 & ./diskmap c 8013 &
//	call() { curl -fsS --retry 30 --retry-delay 1 --retry-connrefused "$@"; }
//	call 127.0.0.1:8011/keys -d '{"color": "blue", "size": null}'
//	call 127.0.0.1:8012/keys/color
//	call 127.0.0.1:8012/backup -o map.backup
//	call 127.0.0.1:8013/restore -T map.backup
//
// The ledger in examples/sqlite also shows request IDs.
package main

import (
	"context"
	"encoding/json/v2"
	"errors"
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

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: MAP_KEY=KEY MAP_MEMBERS=NAME=IP:PORT,... diskmap NAME HTTP-PORT")
	}
	name := os.Args[1]
	cfg := daemon.Config{Cluster: "diskmap", Name: name, ClusterKey: os.Getenv("MAP_KEY"), Logger: slog.Default()}
	for member := range strings.SplitSeq(os.Getenv("MAP_MEMBERS"), ",") {
		voter, text, _ := strings.Cut(member, "=")
		address, err := netip.ParseAddrPort(text)
		if err != nil {
			log.Fatalf("MAP_MEMBERS: write %q as NAME=IP:PORT", member)
		}
		cfg.Voters, cfg.Peers = append(cfg.Voters, voter), append(cfg.Peers, address)
		if voter == name {
			cfg.Bind = address
		}
	}
	if !cfg.Bind.IsValid() {
		log.Fatalf("MAP_MEMBERS lacks %q", name)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := run(ctx, cfg, "map-"+name, "127.0.0.1:"+os.Args[2])
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}

// A member serves its copy of the map.
type member struct {
	store  store
	space  atomic.Pointer[replicated.Space]                   // nil until the daemons have had a quorum
	object atomic.Pointer[replicated.DiskObject[change, int]] // nil before the first opening
}

// run runs a member until ctx or its daemon ends. All its files are in dir.
func run(ctx context.Context, cfg daemon.Config, dir, address string) (err error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	cfg.StateDir = filepath.Join(dir, "daemon")
	d, err := daemon.Start(ctx, cfg)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	m := &member{store: store{path: filepath.Join(dir, "snapshot")}}
	mux := http.NewServeMux()
	mux.Handle("/evensong/", d.MetricsHandler())
	mux.HandleFunc("POST /keys", m.post)
	mux.HandleFunc("GET /keys/{key...}", m.get)
	mux.HandleFunc("GET /backup", m.backup)
	mux.HandleFunc("PUT /restore", m.restore)
	server := &http.Server{Handler: http.NewCrossOriginProtection().Handler(mux), ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }() // it ends with Close
	defer func() { err = errors.Join(err, server.Close()) }()
	space, err := d.Open(ctx, "diskmap", replicated.WithLatest())
	if err != nil {
		return err
	}
	m.space.Store(space)
	config := func() (replicated.DiskConfig, error) { return d.DiskConfig("map", dir) }
	return replicated.KeepDiskMachine(ctx, space, "map", &m.store, config, m.object.Store)
}

var errNotOpen = errors.New("the map is not open yet")

func (m *member) post(w http.ResponseWriter, r *http.Request) {
	var c change
	err := json.UnmarshalRead(http.MaxBytesReader(w, r.Body, 512<<10), &c) // exactly one value, in UTF-8
	if err == nil && len(c) == 0 {
		err = errors.New("the request names no key")
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	existed, err := 0, errNotOpen
	object := m.object.Load()
	if object != nil {
		existed, err = object.Do(r.Context(), c)
	}
	answer(w, existed, err)
}

func (m *member) get(w http.ResponseWriter, r *http.Request) {
	value, err := "", errNotOpen
	object := m.object.Load()
	if object != nil {
		err = object.LatestKey(r.Context(), r.PathValue("key"))
	}
	if err == nil {
		value, err = m.store.get(r.PathValue("key"))
	}
	answer(w, value, err)
}

func (m *member) backup(w http.ResponseWriter, r *http.Request) {
	object := m.object.Load()
	if object == nil {
		answer(w, nil, errNotOpen)
		return
	}
	err := object.Backup(r.Context(), w)
	if err != nil { // the status may have been sent, so only a broken connection tells the client
		slog.Error("the backup has failed", "error", err)
		panic(http.ErrAbortHandler)
	}
}

func (m *member) restore(w http.ResponseWriter, r *http.Request) {
	err := errNotOpen
	space := m.space.Load()
	if space != nil { // the map does not open while an earlier restore has lost its host
		err = space.Restore(r.Context(), "map", r.Body)
	}
	answer(w, "restored", err)
}

func answer(w http.ResponseWriter, result any, err error) {
	switch {
	case errors.Is(err, replicated.ErrNotFound):
		http.Error(w, err.Error(), http.StatusNotFound)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	default:
		_, _ = fmt.Fprintln(w, result) // the client may have left
	}
}
