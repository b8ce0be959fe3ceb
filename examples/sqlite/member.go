// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/daemon"
	"evensong/examples/sqlite/store"
	"evensong/replicated"
)

const (
	machineName = "db"
	fileName    = "db.sqlite"
	reopenPause = 2 * time.Second
)

// A member keeps its copy of the database open.
type member struct {
	daemon      *daemon.Daemon
	dir         string // has the SQLite file
	logBytes    int
	whileClosed chan func() // keepOpen closes the store for these calls

	space    atomic.Pointer[replicated.Space] // nil until the daemons have had a quorum
	database atomic.Pointer[database]         // nil unless the copy runs
}

type database struct {
	*replicated.DiskObject[store.Statement, store.Outcome]
	store *store.Store
}

// keepOpen opens the database again whenever the store is refused or the copy stops. The program must not exit then,
// because the other members and the remedies need the vote of its daemon.
func (m *member) keepOpen(ctx context.Context) error {
	for {
		attempt, cancel := context.WithCancel(ctx)
		ended := make(chan error, 1)
		go func() { ended <- m.follow(attempt) }()
		select {
		case call := <-m.whileClosed:
			cancel()
			<-ended
			call()
			continue
		case err := <-ended:
			cancel()
			if ctx.Err() != nil || errors.Is(err, client.ErrClosed) {
				return err
			}
			slog.Error("the database is closed, and will open again", "error", err)
		}
		select {
		case call := <-m.whileClosed:
			call()
		case <-time.After(reopenPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// follow opens the store and its copy, and closes both when ctx ends or the copy stops.
func (m *member) follow(ctx context.Context) (err error) {
	err = os.MkdirAll(m.dir, 0o700)
	if err != nil {
		return err
	}
	s, err := store.Open(filepath.Join(m.dir, fileName))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	config, err := m.daemon.DiskConfig(machineName, m.dir)
	if err != nil {
		return err
	}
	config.LogBytes = m.logBytes
	object, err := replicated.OpenDiskMachine(ctx, m.space.Load(), machineName, s, config)
	if err != nil {
		return err
	}
	m.database.Store(&database{object, s})
	defer m.database.Store(nil)
	select {
	case <-object.Done():
		return object.Err()
	case <-ctx.Done():
		return object.Close()
	}
}

// replaceStore moves the store aside, and puts a database in its place. An empty file is an empty database.
func (m *member) replaceStore(ctx context.Context, content io.Reader) (aside string, err error) {
	dir := m.dir
	next, err := os.MkdirTemp(filepath.Dir(dir), "upload-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(next)) }()
	f, err := os.Create(filepath.Join(next, fileName))
	if err != nil {
		return "", err
	}
	_, err = io.Copy(f, content)
	err = cmp.Or(err, f.Sync(), f.Close())
	if err != nil {
		return "", err
	}
	aside = dir + time.Now().UTC().Format("-20060102-150405.000")
	moved := make(chan error, 1)
	select {
	case m.whileClosed <- func() { moved <- cmp.Or(os.Rename(dir, aside), os.Rename(next, dir)) }:
		return aside, <-moved
	case <-ctx.Done():
		return "", ctx.Err()
	}
}
