// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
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
	stop    map[string]func()
	members string
}

// newSite starts no member.
func newSite(t *testing.T) *site {
	t.Chdir(t.TempDir())
	t.Setenv("SQL_KEY", strings.Repeat("0123456789abcdef", 4))
	members := fmt.Sprintf("a=%v,b=%v,c=%v", testport.Addr(t), testport.Addr(t), testport.Addr(t))
	return &site{t, map[string]string{}, map[string]func(){}, members}
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) start(names ...string) {
	for _, name := range names {
		cfg, err := configure(name, s.members)
		s.must(err)
		cfg.AdminSocket, cfg.TokenTimeout = false, testwait.TokenTimeout
		address := testport.Addr(s.t).String()
		ctx, cancel := context.WithCancel(s.t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			err := run(ctx, cfg, 0, address)
			if ctx.Err() == nil {
				s.t.Errorf("%s has ended: %v", name, err)
			}
		})
		s.t.Cleanup(running.Wait)
		s.address[name] = address
		s.stop[name] = func() {
			cancel()
			running.Wait()
		}
	}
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
	s.start("a", "b", "c")
	s.await("a", "POST /exec", statement("1", "CREATE TABLE t (n UNIQUE); INSERT INTO t VALUES (7)"), `200 {"Rows":1}`)
	s.await("b", "POST /exec", statement("2", "INSERT INTO t VALUES (7)"), "400 SQLite's code 19")
	s.await("b", "POST /exec", `{"Text": "SELECT 1"}`, "400")
	backup := s.await("c", "GET /backup", "", "200")
	s.await("c", "POST /exec", statement("3", "INSERT INTO t VALUES (8)"), "200")
	for _, bad := range []string{"", "SQLite format 3", backup[:len(backup)-1]} {
		s.await("a", "PUT /restore", bad, "400")
	}
	s.expectRows("[[7],[8]]")

	s.stop["c"]()
	s.await("a", "PUT /restore", backup, "200")
	s.start("c")
	s.expectRows("[[7]]")
	s.await("c", "POST /exec", statement("3", "INSERT INTO t VALUES (9)"), "200")
	s.expectRows("[[7],[9]]")
	s.await("c", probe, "", "200")
}

// A download that breaks off must not end like a complete one.
func TestBrokenDownload(t *testing.T) {
	s := newSite(t)
	s.start("a", "b", "c")
	const large = "CREATE TABLE t AS SELECT zeroblob(16e6) FROM json_each('[1, 2]')" // more than the sockets hold
	s.await("a", "POST /exec", statement("1", large), "200")
	c, err := net.Dial("tcp", s.address["a"])
	s.must(err)
	defer func() { _ = c.Close() }()
	_, err = io.WriteString(c, "GET /backup HTTP/1.1\r\nHost: a\r\n\r\n")
	s.must(err)
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	s.must(err)
	s.must(c.(*net.TCPConn).CloseWrite()) // this ends the context of the request, but the answer can continue
	n, err := io.Copy(io.Discard, response.Body)
	if err == nil && n < 32e6 {
		t.Errorf("%d bytes look like a complete backup", n)
	}
}

// placeFile puts the file of another program at a member.
func (s *site) placeFile(member string) {
	dir := filepath.Join("sql-"+member, "store")
	s.must(errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)))
	db, err := sql.Open("sqlite3", filepath.Join(dir, "db.sqlite"))
	s.must(err)
	_, err = db.Exec("CREATE TABLE t (n); INSERT INTO t VALUES (7)")
	s.must(errors.Join(err, db.Close()))
}

func TestAdopt(t *testing.T) {
	s := newSite(t)
	s.placeFile("a")
	s.start("a", "b", "c")
	s.await("c", "POST /adopt/a", "", "200")
	s.expectRows("[[7]]")

	// The daemon of a member with a refused store keeps running.
	s.stop["c"]()
	s.placeFile("c")
	s.start("c")
	s.await("c", probe, "", "503")
	s.await("a", "POST /exec", statement("1", "INSERT INTO t VALUES (9)"), "200")
	s.await("c", "GET /stores", "", `200 [{"Name":"a"`)
	s.await("c", "POST /query", statement("", "SELECT n FROM t"), "503")
	s.stop["c"]()
	s.must(os.RemoveAll("sql-c/store"))
	s.start("c")
	s.expectRows("[[7],[9]]")
	s.await("c", probe, "", "200")
}

// SQLite reports the end of a sequence as a full disk, which must not stop the members.
func TestRefusalStopsNoMember(t *testing.T) {
	s := newSite(t)
	s.start("a", "b", "c")
	s.await("a", "POST /exec", statement("1", `CREATE TABLE t (n INTEGER PRIMARY KEY AUTOINCREMENT);
		INSERT INTO t VALUES (7); UPDATE sqlite_sequence SET seq = 9223372036854775807`), "200")
	s.await("a", "POST /exec", statement("2", "INSERT INTO t VALUES (NULL)"), "400 SQLite's code 13")
	s.await("c", "POST /exec", statement("3", "INSERT INTO t VALUES (8)"), "200")
	s.expectRows("[[7],[8]]")
}
