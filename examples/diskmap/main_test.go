// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"evensong/daemon"
	"evensong/evensongtest"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

func openStore(dir string) (*store, error) { return &store{path: filepath.Join(dir, "snapshot")}, nil }

func TestRules(t *testing.T) {
	testlong.Test(t, "many syncs of files")
	evensongtest.CheckDiskMachine(t, evensongtest.DiskStore[*store]{
		Open: openStore,
		Read: func(s *store) (any, error) {
			s.mu.RLock()
			defer s.mu.RUnlock()
			return maps.Clone(s.values), nil
		},
	},
		change{"color": new("blue"), "size": new("")}, change{"color": nil, "absent": nil}, change{},
		change{"color": new("red"), "size": new(strings.Repeat("large", 60000))}, change{"size": nil},
	)
}

func TestKeys(t *testing.T) {
	read := func(s *store, key string) (any, error) {
		value, err := s.get(key)
		if errors.Is(err, replicated.ErrNotFound) {
			return nil, nil
		}
		return value, err
	}
	evensongtest.CheckDiskKeys(t, openStore, read, []string{"other"},
		change{"color": new("blue"), "size": new("")}, change{"color": nil, "absent": nil}, change{},
		change{"size": new("large")},
	)
}

// A file that Resume cannot read must survive, because an operator may be able to repair it.
func TestDamagedFile(t *testing.T) {
	s := &store{path: filepath.Join(t.TempDir(), "snapshot")}
	err := os.WriteFile(s.path, []byte("damaged"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	_, err = s.Resume()
	if err == nil || s.Sync() == nil {
		t.Error("Resume or Sync has succeeded")
	}
	text, _ := os.ReadFile(s.path)
	if string(text) != "damaged" {
		t.Errorf("the file has %q", text)
	}
}

// await repeats a request until it has a status, and returns the answer.
func await(t *testing.T, method, url, body string, status int) string {
	t.Helper()
	var text []byte
	testwait.Until(t, func() bool {
		r, _ := http.NewRequestWithContext(testwait.Context(t), method, url, strings.NewReader(body))
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			return false
		}
		defer func() { _ = response.Body.Close() }()
		text, err = io.ReadAll(response.Body)
		return err == nil && response.StatusCode == status
	}, func() string { return url + ": " + string(text) })
	return string(text)
}

func TestRestart(t *testing.T) {
	testlong.Test(t, "a daemon with a disk")
	dir, bind := t.TempDir(), testport.Addr(t)
	address := testport.Addr(t).String()
	url := "http://" + address + "/keys"
	cfg := daemon.Config{Name: "a", Voters: []string{"a"}, Bind: bind, Peers: []netip.AddrPort{bind}}
	start := func() (stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			err := run(ctx, cfg, dir, address)
			if ctx.Err() == nil {
				t.Error(err)
			}
		})
		t.Cleanup(running.Wait)
		return func() {
			cancel()
			running.Wait()
		}
	}
	stop := start()
	await(t, "POST", url, `{"color": "blue", "size": "9"}`, http.StatusOK)
	await(t, "POST", url, `{"size": null}`, http.StatusOK)
	await(t, "POST", url, `["color"]`, http.StatusBadRequest)
	stop()
	stop = start()
	defer stop()
	got := await(t, "GET", url+"/color", "", http.StatusOK)
	if got != "blue\n" {
		t.Errorf("got %q", got)
	}
	await(t, "GET", url+"/size", "", http.StatusNotFound)
}
