// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	"evensong/internal/proto/dataserver"
)

const (
	// healthTime bounds the checks of one probe.
	healthTime = 3 * time.Second
	// busyTime is how long a check that needs no majority waits for the state. Many probes give up after 1 s.
	busyTime = 500 * time.Millisecond
)

// A check is one of the named checks of /livez or /readyz.
type check struct {
	name string
	run  func(context.Context) error
}

// handleProbes adds the paths that need no login and no access rule.
func (s *server) handleProbes(mux *http.ServeMux) {
	handle := func(path string, h http.HandlerFunc) {
		mux.Handle("GET "+path, h) // also HEAD
		mux.Handle("OPTIONS "+path, h)
	}
	for root, checks := range map[string][]check{
		// A restart gives a daemon no copy and no majority. So its liveness depends on neither.
		"/livez": {{"serializable_read", s.checkLoop}},
		"/readyz": {
			{"data_corruption", s.checkSound}, {"serializable_read", s.checkCopy},
			{"linearizable_read", s.checkMajority}, {"non_learner", s.checkCopy},
		},
	} {
		handle(root, serveChecks(checks...))
		for _, c := range checks {
			handle(root+"/"+c.name, serveChecks(c))
		}
	}
	handle("/health", s.serveHealth)
	handle("/metrics", s.newMetricsHandler().ServeHTTP)
	handle("/version", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, map[string]string{"etcdserver": version, "etcdcluster": version, "storage": version})
	})
}

// serveChecks returns a handler that runs the checks that its request does not exclude.
func serveChecks(checks ...check) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), healthTime)
		defer cancel()
		query := r.URL.Query()
		isExcluded := func(c check) bool { return slices.Contains(query["exclude"], c.name) }
		chosen := slices.DeleteFunc(slices.Clone(checks), isExcluded)
		var report strings.Builder
		hasFailed := false
		for i, err := range runChecks(ctx, chosen) {
			c := chosen[i]
			if err != nil {
				hasFailed = true
				fmt.Fprintf(&report, "[-]%s failed: %s\n", c.name, status.Convert(err).Message())
			} else {
				fmt.Fprintf(&report, "[+]%s ok\n", c.name)
			}
		}
		if hasFailed {
			http.Error(w, report.String(), http.StatusServiceUnavailable)
			return
		}
		if !query.Has("verbose") {
			report.Reset()
		}
		_, _ = io.WriteString(w, report.String()+"ok\n")
	}
}

// runChecks runs checks at the same time, so that one that waits takes no time from the others.
func runChecks(ctx context.Context, checks []check) []error {
	results := make([]error, len(checks))
	var running sync.WaitGroup
	for i, c := range checks {
		running.Go(func() { results[i] = c.run(ctx) })
	}
	running.Wait()
	return results
}

// serveHealth answers /health.
func (s *server) serveHealth(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), healthTime)
	defer cancel()
	query := r.URL.Query()
	var err error
	switch {
	// In etcd, an alarm fails this form too. It is a liveness probe, and a restart makes no room.
	case query.Get("serializable") == "true":
		err = s.checkCopy(ctx)
	case slices.Contains(query["exclude"], "NOSPACE"):
		err = s.checkMajority(ctx)
	default:
		err = s.checkRoom(ctx)
		if err == nil {
			err = s.checkMajority(ctx)
		}
	}
	if err != nil {
		reason := status.Convert(err).Message()
		writeJSON(w, http.StatusServiceUnavailable, map[string]string{"health": "false", "reason": reason})
		return
	}
	writeJSON(w, http.StatusOK, map[string]string{"health": "true", "reason": ""})
}

// checkLoop fails if the daemon's event loop hangs.
func (s *server) checkLoop(ctx context.Context) error {
	return s.Host.Do(ctx, func(time.Duration) {})
}

// checkSound fails if the daemon has given up its data, or cannot apply updates to it.
func (s *server) checkSound(ctx context.Context) error {
	st, err := s.recentStatus(ctx, s.askStatus)
	if err == nil && errors.Is(st.Err, dataserver.ErrFailed) {
		return st.Err
	}
	return err
}

// recentStatus asks for the status. While the state is busy with long work, it returns the last one: a restart would
// only begin that work again.
func (s *server) recentStatus(
	ctx context.Context, ask func(context.Context) (*dataserver.Call, error),
) (*dataserver.PortStatus, error) {
	brief, cancel := context.WithTimeout(ctx, busyTime)
	defer cancel()
	c, err := ask(brief)
	switch {
	case err == nil:
		return c.Status, nil
	case brief.Err() == nil:
		return nil, err
	}
	return s.status.Load().PortStatus, s.checkLoop(ctx)
}

// checkCopy fails unless the daemon has a copy of the store, however old.
func (s *server) checkCopy(ctx context.Context) error {
	st, err := s.recentStatus(ctx, s.askStatus)
	if err != nil {
		return err
	}
	return whyNoCopy(st)
}

// checkMajority fails unless the daemon can read the newest state.
func (s *server) checkMajority(ctx context.Context) error {
	c, err := s.askCopy(ctx)
	if err != nil {
		return err
	}
	if s.status.Load().isCutOff && c.Status.Err != nil {
		return c.Status.Err
	}
	return s.carryOut(ctx, &dataserver.Call{Do: dataserver.CallRead}, 0)
}

// checkRoom fails while the store is full, with etcd's words.
func (s *server) checkRoom(ctx context.Context) error {
	c, err := s.askStatus(ctx)
	if err == nil && c.Status.Full != "" {
		return errors.New("ALARM NOSPACE")
	}
	return err
}
