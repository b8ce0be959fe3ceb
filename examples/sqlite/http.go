// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"evensong/daemon"
	"evensong/examples/sqlite/store"
	"evensong/replicated"
)

const (
	maxBodyBytes = 512 << 10 // an encoded operation has at most 1 MiB
	timeout      = time.Minute
)

// A badRequest is an error that a retry does not cure.
type badRequest struct{ error }

var errNotOpen = errors.New("the database is not open; see /stores and the member's log")

func (m *member) routes(d *daemon.Daemon) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/evensong/", d.MetricsHandler())
	mux.Handle("POST /exec", m.withStatement(exec))
	mux.Handle("POST /query", m.withStatement(query))
	mux.HandleFunc("GET /backup", m.backup)
	mux.Handle("PUT /store", answer(func(_ context.Context, r *http.Request) (any, error) {
		return m.replaceStore(r.Context(), r.Body) // an upload has no timeout
	}))
	mux.Handle("GET /stores", m.withSpace(func(ctx context.Context, s *replicated.Space, _ string) (any, error) {
		return s.Stores(ctx, machineName)
	}))
	mux.Handle("DELETE /machine", m.withSpace(func(ctx context.Context, s *replicated.Space, _ string) (any, error) {
		return "deleted", s.DeleteMachine(ctx, machineName)
	}))
	mux.Handle("POST /adopt/{arg}", m.withSpace(adopt))
	mux.Handle("POST /skip/{arg}", m.withSpace(skip))
	return http.NewCrossOriginProtection().Handler(mux)
}

func exec(ctx context.Context, db *database, s store.Statement) (any, error) {
	outcome, err := db.Do(ctx, s)
	code := outcome.Refused
	if err == nil && code != 0 {
		err = badRequest{fmt.Errorf("SQLite's code %d: %w; see the member's log", int(code), code)}
	}
	return outcome, err
}

func query(ctx context.Context, db *database, s store.Statement) (any, error) {
	err := db.Latest(ctx)
	if err != nil {
		return nil, err
	}
	rows, err := db.store.Query(ctx, s)
	if err != nil && db.Err() == nil {
		err = badRequest{err}
	}
	return rows, err
}

func adopt(ctx context.Context, s *replicated.Space, member string) (any, error) {
	return "adopted", s.AdoptStore(ctx, machineName, member, replicated.AdoptOptions{})
}

func skip(ctx context.Context, s *replicated.Space, text string) (any, error) {
	index, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return nil, badRequest{err}
	}
	return "skipped", s.SkipOperation(ctx, machineName, index)
}

// backup sends an SQLite file with all writes that ended before the request.
func (m *member) backup(w http.ResponseWriter, r *http.Request) {
	db := m.database.Load()
	if db == nil {
		fail(w, errNotOpen)
		return
	}
	dir, err := os.MkdirTemp(filepath.Dir(m.dir), "backup-")
	if err == nil {
		defer func() { _ = os.RemoveAll(dir) }()
		err = db.Latest(r.Context())
	}
	if err == nil {
		err = db.store.Backup(filepath.Join(dir, fileName))
	}
	if err != nil {
		fail(w, err)
		return
	}
	http.ServeFile(w, r, filepath.Join(dir, fileName))
}

func (m *member) withStatement(call func(context.Context, *database, store.Statement) (any, error)) http.Handler {
	return answer(func(ctx context.Context, r *http.Request) (any, error) {
		var s store.Statement
		decoder := json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxBodyBytes))
		decoder.DisallowUnknownFields()
		err := decoder.Decode(&s)
		if err != nil {
			return nil, badRequest{err}
		}
		db := m.database.Load()
		if db == nil {
			return nil, errNotOpen
		}
		return call(ctx, db, s)
	})
}

// withSpace serves the calls that need no open copy.
func (m *member) withSpace(call func(ctx context.Context, s *replicated.Space, arg string) (any, error)) http.Handler {
	return answer(func(ctx context.Context, r *http.Request) (any, error) {
		s := m.space.Load()
		if s == nil {
			return nil, errors.New("the member waits for the other daemons")
		}
		return call(ctx, s, r.PathValue("arg"))
	})
}

// answer sends the result of a call as JSON.
func answer(call func(context.Context, *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), timeout)
		defer cancel()
		result, err := call(ctx, r)
		if err == nil {
			err = json.NewEncoder(w).Encode(result)
		}
		if err != nil {
			fail(w, err)
		}
	}
}

func fail(w http.ResponseWriter, err error) {
	status := http.StatusServiceUnavailable
	_, isBad := errors.AsType[badRequest](err)
	if isBad {
		status = http.StatusBadRequest
	}
	http.Error(w, err.Error(), status)
}
