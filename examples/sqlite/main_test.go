// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"evensong/examples/sqlite/store"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// A site runs the members a, b and c in this process.
type site struct {
	t       *testing.T
	address map[string]string
}

func newSite(t *testing.T) *site {
	t.Chdir(t.TempDir())
	t.Setenv("SQL_KEY", strings.Repeat("0123456789abcdef", 4))
	s := &site{t, map[string]string{}}
	members := fmt.Sprintf("a=%v,b=%v,c=%v", testport.Addr(t), testport.Addr(t), testport.Addr(t))
	var running sync.WaitGroup
	for _, name := range []string{"a", "b", "c"} {
		cfg, err := configure(name, members)
		if err != nil {
			t.Fatal(err)
		}
		cfg.AdminSocket, cfg.TokenTimeout = false, testwait.TokenTimeout
		address := testport.Addr(t).String()
		s.address[name] = address
		running.Go(func() {
			err := run(t.Context(), cfg, 0, address)
			if t.Context().Err() == nil {
				t.Errorf("%s has ended: %v", name, err)
			}
		})
	}
	t.Cleanup(running.Wait)
	return s
}

// try returns the status and the text of an answer.
func (s *site) try(ctx context.Context, member, request, body string) string {
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(ctx, method, "http://"+s.address[member]+path, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(response.StatusCode, " ", string(text))
}

// await repeats a request until its answer begins with want, and returns the text.
func (s *site) await(member, request, body, want string) string {
	s.t.Helper()
	var got string
	testwait.Until(s.t, func() bool {
		got = s.try(testwait.Context(s.t), member, request, body)
		return strings.HasPrefix(got, want)
	}, func() string { return fmt.Sprintf("%s at %s: got %.300q, want %q", request, member, got, want) })
	return got[len("200 "):]
}

func statement(id, text string) string {
	b, _ := json.Marshal(store.Statement{ID: id, SQL: text})
	return string(b)
}

func (s *site) expectRows(want string) {
	s.t.Helper()
	for name := range s.address {
		got := s.await(name, "POST /query", statement("", "SELECT n FROM t"), "200")
		if got != want+"\n" {
			s.t.Fatalf("%s has the rows %s, want %s", name, got, want)
		}
	}
}

const probe = "GET /evensong/readyz?data=true&first=false&machines=true"

func TestRestore(t *testing.T) {
	s := newSite(t)
	s.await("a", "POST /exec", statement("1", "CREATE TABLE t (n UNIQUE); INSERT INTO t VALUES (7)"), `200 {"Rows":1}`)
	s.await("b", "POST /exec", statement("2", "INSERT INTO t VALUES (7)"), "400 SQLite's code 19")
	s.await("b", "POST /exec", `{"Text": "SELECT 1"}`, "400")
	backup := s.await("c", "GET /backup", "", "200 SQLite format 3")
	s.await("c", "POST /exec", statement("3", "INSERT INTO t VALUES (8)"), "200")
	s.expectRows("[[7],[8]]")
	newer := s.await("c", "GET /backup", "", "200")

	s.await("b", "DELETE /machine", "", "200")
	s.await("a", "PUT /store", backup, "200")
	s.await("b", "PUT /store", "", "200")
	s.await("c", "PUT /store", "", "200")
	s.await("c", "POST /adopt/a", "", "200")
	s.expectRows("[[7]]")

	// The daemon of a member with a refused store keeps running.
	s.await("c", "PUT /store", newer, "200")
	s.await("c", probe, "", "503")
	s.await("a", "POST /exec", statement("4", "INSERT INTO t VALUES (9)"), "200")
	s.await("c", "GET /stores", "", `200 [{"Name":"a"`)
	s.await("c", "POST /query", statement("", "SELECT n FROM t"), "503")
	s.await("c", "PUT /store", "", "200")
	s.expectRows("[[7],[9]]")
	s.await("c", probe, "", "200")
}

// SQLite reports the end of a sequence as a full disk, which must not stop the members.
func TestRefusalStopsNoMember(t *testing.T) {
	s := newSite(t)
	s.await("a", "POST /exec", statement("1", `CREATE TABLE t (n INTEGER PRIMARY KEY AUTOINCREMENT);
		INSERT INTO t VALUES (7); UPDATE sqlite_sequence SET seq = 9223372036854775807`), "200")
	s.await("a", "POST /exec", statement("2", "INSERT INTO t VALUES (NULL)"), "400 SQLite's code 13")
	s.await("c", "POST /exec", statement("3", "INSERT INTO t VALUES (8)"), "200")
	s.expectRows("[[7],[8]]")
}
