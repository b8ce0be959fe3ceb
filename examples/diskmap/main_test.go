// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"encoding/gob"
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
	"testing/iotest"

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

// An end calls a function in place of the end of a snapshot.
type end func() error

func (e end) Read([]byte) (int, error) { return 0, e() }

func TestRestoreChecks(t *testing.T) {
	s := &store{path: filepath.Join(t.TempDir(), "snapshot"), values: map[string]string{"color": "new"}, mark: "new"}
	var good, negative bytes.Buffer
	err := errors.Join(s.Freeze()(&good), gob.NewEncoder(&negative).Encode(header{"new", -1}))
	s.values["color"], s.mark = "old", "old"
	err = errors.Join(err, s.Sync())
	if err != nil {
		t.Fatal(err)
	}
	expect := func(want string) {
		t.Helper()
		for _, s := range []*store{s, {path: s.path}} {
			mark, err := s.Resume()
			value, _ := s.get("color")
			if mark != want || value != want {
				t.Fatalf("the store has the mark %q and the value %q, want %q: %v", mark, value, want, err)
			}
		}
	}
	text, failures := good.String(), []error{errors.New("wrong checksum"), io.EOF}
	failOnce := end(func() (err error) {
		err, failures = failures[0], failures[len(failures)-1:]
		return err
	})
	for name, r := range map[string]io.Reader{
		"nothing":        strings.NewReader(""),
		"text":           strings.NewReader("no snapshot"),
		"negative count": &negative,
		"early end":      strings.NewReader(text[:len(text)-1]),
		"further bytes":  strings.NewReader(text + "x"),
		"late error":     iotest.DataErrReader(io.MultiReader(strings.NewReader(text), failOnce)),
	} {
		if s.Restore(r) == nil {
			t.Fatalf("%s is accepted", name)
		}
		expect("old")
	}
	err = s.Restore(io.MultiReader(&good, end(func() error {
		expect("old")
		return io.EOF
	})))
	if err != nil {
		t.Fatal(err)
	}
	expect("new")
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
	for _, bad := range []string{
		`["color"]`, ``, `{}`, `null`, `{"color": "red"} {"size": "8"}`, "{\"color\": \"gr\xfcn\"}",
		`{"color": "red", "color": "green"}`,
	} {
		await(t, "POST", url, bad, http.StatusBadRequest)
	}
	backup := await(t, "GET", "http://"+address+"/backup", "", http.StatusOK)
	await(t, "POST", url, `{"color": "red", "size": "8"}`, http.StatusOK)
	await(t, "PUT", "http://"+address+"/restore", backup, http.StatusOK)
	stop()
	stop = start()
	defer stop()
	got := await(t, "GET", url+"/color", "", http.StatusOK)
	if got != "blue\n" {
		t.Errorf("got %q", got)
	}
	await(t, "GET", url+"/size", "", http.StatusNotFound)
}
