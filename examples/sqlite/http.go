// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"evensong/daemon"
	"evensong/examples/sqlite/store"
	"evensong/replicated"
)

const (
	machineName  = "db"
	maxBodyBytes = 512 << 10
	timeout      = time.Minute
)

// A member serves its copy of the database.
type member struct {
	store *store.Store
	space atomic.Pointer[replicated.Space] // nil until the daemons have had a quorum
	db    atomic.Pointer[database]         // nil before the first opening
}

type database = replicated.DiskObject[store.Statement, store.Outcome]

// A badRequest is the error of a request that has had no effect.
type badRequest struct{ error }

var errNotOpen = errors.New("the database is not open yet; see the member's log")

func (m *member) routes(d *daemon.Daemon) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/evensong/", d.MetricsHandler())
	mux.Handle("POST /exec", m.withStatement(exec))
	mux.Handle("POST /query", m.withStatement(m.query))
	mux.HandleFunc("GET /backup", m.backup)
	mux.Handle("PUT /restore", answer(m.restore))
	mux.Handle("GET /stores", m.withSpace(func(ctx context.Context, s *replicated.Space, _ string) (any, error) {
		return s.Stores(ctx, machineName)
	}))
	mux.Handle("POST /adopt/{member}", m.withSpace(adopt))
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

func (m *member) query(ctx context.Context, db *database, s store.Statement) (any, error) {
	err := db.Latest(ctx)
	if err != nil {
		return nil, err
	}
	rows, err := m.store.Query(ctx, s)
	if err != nil && db.Err() == nil {
		err = badRequest{err}
	}
	return rows, err
}

func adopt(ctx context.Context, s *replicated.Space, member string) (any, error) {
	return "adopted", s.AdoptStore(ctx, machineName, member, replicated.AdoptOptions{})
}

func (m *member) backup(w http.ResponseWriter, r *http.Request) {
	db := m.db.Load()
	if db == nil {
		fail(w, errNotOpen)
		return
	}
	err := db.Backup(r.Context(), w)
	if err != nil { // the status may have been sent, so only a broken connection tells the client
		slog.Error("the backup has failed", "error", err)
		panic(http.ErrAbortHandler)
	}
}

func (m *member) restore(_ context.Context, r *http.Request) (any, error) {
	s := m.space.Load() // the database does not open while an earlier restore has lost its host
	if s == nil {
		return nil, errNotOpen
	}
	err := s.Restore(r.Context(), machineName, r.Body) // an upload has no timeout
	if err != nil && !errors.Is(err, replicated.ErrUnknown) {
		err = badRequest{err}
	}
	return "restored", err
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
		db := m.db.Load()
		if db == nil {
			return nil, errNotOpen
		}
		return call(ctx, db, s)
	})
}

// withSpace serves the calls that need no open copy.
func (m *member) withSpace(call func(context.Context, *replicated.Space, string) (any, error)) http.Handler {
	return answer(func(ctx context.Context, r *http.Request) (any, error) {
		s := m.space.Load()
		if s == nil {
			return nil, errors.New("the member waits for the other daemons")
		}
		return call(ctx, s, r.PathValue("member"))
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
