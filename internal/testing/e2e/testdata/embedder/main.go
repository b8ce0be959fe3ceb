// SPDX-License-Identifier: Apache-2.0

// Embedder runs a daemon in its process until SIGTERM. Its argument is a daemon.Config in JSON, with two more fields.
// File is for daemon.Load, and Certificates is a directory with daemon.crt, daemon.key and ca.crt.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"evensong/daemon"
	_ "evensong/etcdapi"
)

func main() {
	var s struct {
		daemon.Config
		File, Certificates string
	}
	decoder := json.NewDecoder(strings.NewReader(os.Args[1]))
	decoder.DisallowUnknownFields()
	check(decoder.Decode(&s))
	cfg := s.Config
	if s.File != "" {
		var err error
		cfg, err = daemon.Load(s.File)
		check(err)
		cfg.StateDir = s.StateDir
	}
	if s.Certificates != "" {
		cfg.TLS = optionalTLS(s.Certificates)
	}
	cfg.Logger = slog.Default()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	d, err := daemon.Start(ctx, cfg)
	check(err)
	<-ctx.Done()
	check(d.Close())
}

func optionalTLS(dir string) *tls.Config {
	pair, err := tls.LoadX509KeyPair(dir+"/daemon.crt", dir+"/daemon.key")
	check(err)
	authority, err := os.ReadFile(dir + "/ca.crt")
	check(err)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(authority)
	return &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: pool, ClientAuth: tls.VerifyClientCertIfGiven}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
