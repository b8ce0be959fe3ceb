// SPDX-License-Identifier: Apache-2.0

// Sqlite is a replicated SQLite database. Each member takes writes, and answers linearizable queries from its own file.
// It needs cgo. Snapshots travel through the daemon's port. The HTTP API has no login, so it listens only on loopback.
//
// Start three members, write at one, and read at another:
//
//	dir=$(mktemp -d) && go build -C examples/sqlite -o "$dir/sqlite" && cd "$dir"
//	export SQL_KEY=$(openssl rand -hex 32) SQL_MEMBERS=a=127.0.0.1:4811,b=127.0.0.1:4812,c=127.0.0.1:4813
//	./sqlite a 8001 & ./sqlite b 8002 & ./sqlite c 8003 &
//	call() { curl -fsS --retry 30 --retry-delay 1 --retry-connrefused "$@"; }
//	call 127.0.0.1:8001/exec -d '{"ID": "1", "SQL": "CREATE TABLE t (n); INSERT INTO t VALUES (?)", "Args": [7]}'
//	call 127.0.0.1:8002/query -d '{"SQL": "SELECT * FROM t"}'
//	call 127.0.0.1:8003/stores
//	call '127.0.0.1:8003/evensong/readyz?data=true&first=false&machines=true'
//
// A write with status 400 has had no effect. After status 503 it may have, so repeat it with the same ID.
//
// Take a backup, and return all members to it. Both calls work at any member:
//
//	call 127.0.0.1:8001/backup -o db.backup
//	call 127.0.0.1:8001/exec -d '{"ID": "2", "SQL": "DROP TABLE t"}'
//	call 127.0.0.1:8002/restore -T db.backup
//	call 127.0.0.1:8003/query -d '{"SQL": "SELECT * FROM t"}'
//
// The README says which SQL a member accepts, and how to begin with an existing SQLite file.
package main

import (
	"context"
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
	"syscall"
	"time"

	"evensong/daemon"
	"evensong/examples/sqlite/store"
	"evensong/replicated"
)

func main() {
	logBytes := flag.Int("log-bytes", 0, "bound of the operations in memory; 0 means 64 MiB")
	flag.Parse()
	if flag.NArg() != 2 {
		log.Fatal("usage: SQL_KEY=KEY SQL_MEMBERS=NAME=IP:PORT,... sqlite [-log-bytes N] NAME HTTP-PORT")
	}
	cfg, err := configure(flag.Arg(0), os.Getenv("SQL_MEMBERS"))
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err = run(ctx, cfg, *logBytes, "127.0.0.1:"+flag.Arg(1))
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}

// configure returns the settings of a member's daemon. All files of the member are in the directory sql-NAME.
func configure(name, members string) (daemon.Config, error) {
	cfg := daemon.Config{
		Cluster: "sql", Name: name, ClusterKey: os.Getenv("SQL_KEY"),
		StateDir: filepath.Join("sql-"+name, "daemon"), AdminSocket: true, Logger: slog.Default(),
	}
	for member := range strings.SplitSeq(members, ",") {
		voter, text, _ := strings.Cut(member, "=")
		address, err := netip.ParseAddrPort(text)
		if err != nil {
			return cfg, fmt.Errorf("SQL_MEMBERS: write %q as NAME=IP:PORT", member)
		}
		cfg.Voters, cfg.Peers = append(cfg.Voters, voter), append(cfg.Peers, address)
		if voter == name {
			cfg.Bind = address
		}
	}
	if !cfg.Bind.IsValid() {
		return cfg, fmt.Errorf("SQL_MEMBERS lacks %q", name)
	}
	return cfg, nil
}

// run runs a member until ctx or its daemon ends.
func run(ctx context.Context, cfg daemon.Config, logBytes int, address string) (err error) {
	dir := filepath.Join("sql-"+cfg.Name, "store")
	err = os.MkdirAll(dir, 0o700)
	if err != nil {
		return err
	}
	s, err := store.Open(filepath.Join(dir, "db.sqlite"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	d, err := daemon.Start(ctx, cfg)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	m := &member{store: s}
	server := &http.Server{Handler: m.routes(d), ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }() // it ends with Close
	defer func() { err = errors.Join(err, server.Close()) }()
	space, err := d.Open(ctx, "sql", replicated.WithLatest())
	if err != nil {
		return err
	}
	m.space.Store(space)
	config := func() (replicated.DiskConfig, error) {
		c, err := d.DiskConfig(machineName, dir)
		c.LogBytes = logBytes
		return c, err
	}
	return replicated.KeepDiskMachine(ctx, space, machineName, s, config, m.db.Store)
}
