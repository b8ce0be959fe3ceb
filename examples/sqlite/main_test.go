// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"

	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// A site runs the members a, b and c in this process.
type site struct {
	t       *testing.T
	address map[string]string
	stop    map[string]func()
	members string
	version int // of the program that start runs
}

// newSite starts no member.
func newSite(t *testing.T) *site {
	t.Chdir(t.TempDir())
	t.Setenv("LEDGER_KEY", strings.Repeat("0123456789abcdef", 4))
	members := fmt.Sprintf("a=%v,b=%v,c=%v", testport.Addr(t), testport.Addr(t), testport.Addr(t))
	return &site{t, map[string]string{}, map[string]func(){}, members, len(migrations)}
}

func (s *site) start(names ...string) {
	for _, name := range names {
		cfg, err := configure(name, s.members)
		must(s.t, err)
		cfg.AdminSocket, cfg.TokenTimeout = false, testwait.TokenTimeout
		address, known := testport.Addr(s.t).String(), migrations[:s.version]
		ctx, cancel := context.WithCancel(s.t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			err := run(ctx, cfg, known, address)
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

// do performs an operation, and repeats it only while its outcome is open.
func (s *site) do(member, body, want string) {
	s.t.Helper()
	var got string
	testwait.Until(s.t, func() bool {
		got = s.try(testwait.Context(s.t), member, "POST /do", body)
		return strings.HasPrefix(got, "2") || strings.HasPrefix(got, "4")
	}, func() string { return got })
	if !strings.HasPrefix(got, want) {
		s.t.Errorf("%.100q at %s: got %q, want %q", body, member, got, want)
	}
}

func opening(number, balance int64) string {
	return fmt.Sprintf(`{"ID": "open-%d", "Open": {"Number": %[1]d, "Balance": %d}}`, number, balance)
}

func payment(id string, from, to, amount int64) string {
	return fmt.Sprintf(`{"ID": %q, "Transfer": {"From": %d, "To": %d, "Amount": %d}}`, id, from, to, amount)
}

const (
	probe    = "GET /evensong/readyz?data=true&first=false&machines=true"
	balances = `{"SQL": "SELECT balance FROM accounts ORDER BY id"}`
)

func (s *site) expect(query, want string) {
	s.t.Helper()
	for name := range s.address {
		got := s.await(name, "POST /query", query, "200")
		if got != want+"\n" {
			s.t.Fatalf("%s has the rows %s, want %s", name, got, want)
		}
	}
}

func TestRequests(t *testing.T) {
	s := newSite(t)
	s.start("a", "b", "c")
	const x, y = 1234567890123456789, 1234567890123456790 // equal as float64
	s.do("a", opening(x, math.MaxInt64), "200")
	s.do("b", opening(y, 1), "200")
	s.do("c", payment("1", x, y, math.MaxInt64), "422 the balance would overflow")
	s.do("a", payment("2", x, y, 1<<53+1), "200")
	s.do("b", payment("2", x, y, 1<<53+1), "200")
	s.do("c", payment("2", x, y, 1<<53), "409 the ID belongs to another operation")
	good := payment("3", x, y, 1)
	for _, bad := range []string{
		"", "{}", "null", good + good, good + "x", good[:len(good)-1], payment("", x, y, 1), `{"ID": "3"}`,
		`{"ID": "3", "Open": null}`, `{"ID": "3", "Open": {}, "Transfer": {}}`, `{"ID": "3", "ID": "4", "Open": {}}`,
		`{"ID": "3", "Open": {"Number": 3, "Name": "Ada"}}`, `{"ID": "3", "Open": {"Number": 3.5}}`,
		`{"ID": "3", "Open": {"Number": 9223372036854775808}}`, good + strings.Repeat(" ", 64<<10),
		"{\"ID\": \"3\", \"Open\": {\"Number\": 3, \"Owner\": \"M\xfcller\"}}",
	} {
		s.do("a", bad, "400")
	}
	s.expect(balances, "[[9214364837600034814],[9007199254740994]]")
	s.expect(`{"SQL": "SELECT id, ? / 2, ? / 2, ?, ? FROM accounts WHERE id = ?;",
		"Args": [3, 3.0, "Müller;", null, 1234567890123456790]}`, `[[1234567890123456790,1,1.5,"Müller;",null]]`)
	for _, bad := range []string{
		"{}", "null", balances + balances, `{"Text": "SELECT 1"}`, `{"SQL": "DELETE FROM accounts"}`,
		`{"SQL": "SELECT ?", "Args": [9223372036854775808]}`, `{"SQL": "SELECT ?", "Args": [[1]]}`,
		`{"SQL": "SELECT ?"}`, `{"SQL": "SELECT 9e999"}`,
	} {
		s.await("a", "POST /query", bad, "400")
	}
}

func TestRestore(t *testing.T) {
	s := newSite(t)
	s.start("a", "b", "c")
	s.do("a", opening(1, 7), "200")
	backup := s.await("c", "GET /backup", "", "200")
	s.do("c", opening(2, 8), "200")
	for _, bad := range []string{"", "SQLite format 3", backup[:len(backup)-1]} {
		s.await("a", "PUT /restore", bad, "400")
	}
	s.expect(balances, "[[7],[8]]")

	s.stop["c"]()
	s.await("a", "PUT /restore", backup, "200")
	s.start("c")
	s.expect(balances, "[[7]]")
	s.do("c", opening(2, 9), "200") // the restore has also freed this ID
	s.expect(balances, "[[7],[9]]")
	s.await("c", probe, "", "200")
}

// A download that breaks off must not end like a complete one.
func TestBrokenDownload(t *testing.T) {
	s := newSite(t)
	const large = "; INSERT INTO accounts SELECT value, hex(zeroblob(8e6)), 0 FROM json_each('[1, 2]')"
	must(t, create("ledger-a/store", migrations[0]+large)) // more than the sockets hold
	s.start("a", "b", "c")
	s.await("a", "POST /adopt/a", "", "200")
	s.await("a", "POST /query", balances, "200")
	c, err := net.Dial("tcp", s.address["a"])
	must(t, err)
	defer func() { _ = c.Close() }()
	_, err = io.WriteString(c, "GET /backup HTTP/1.1\r\nHost: a\r\n\r\n")
	must(t, err)
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	must(t, err)
	must(t, c.(*net.TCPConn).CloseWrite()) // this ends the context of the request, but the answer can continue
	n, err := io.Copy(io.Discard, response.Body)
	if err == nil && n < 32e6 {
		t.Errorf("%d bytes look like a complete backup", n)
	}
}

func TestAdopt(t *testing.T) {
	s := newSite(t)
	must(t, createOld("ledger-a/store"))
	s.start("a", "b", "c")
	s.await("c", "POST /adopt/a", "", "200")
	s.expect(balances, "[[7]]")

	// The daemon of a member with a refused store keeps running, so it makes the quorum while b is absent.
	s.stop["c"]()
	must(t, os.RemoveAll("ledger-c/store"))
	must(t, createOld("ledger-c/store"))
	s.start("c")
	s.await("c", probe, "", "503")
	s.stop["b"]()
	s.do("a", opening(2, 9), "200")
	s.await("c", "POST /query", balances, "503")
	s.start("b")
	s.stop["c"]()
	must(t, os.RemoveAll("ledger-c/store"))
	s.start("c")
	s.expect(balances, "[[7],[9]]")
	s.await("c", probe, "", "200")
}

// A migration waits for the last member, and a program without it cannot serve afterwards.
func TestRollingUpgrade(t *testing.T) {
	s := newSite(t)
	restart := func(name string, version int) {
		s.stop[name]()
		s.version = version
		s.start(name)
	}
	const state = `{"SQL": "SELECT migrations, balance FROM replication, accounts WHERE accounts.id = 2"}`
	s.version = 1
	s.start("a", "b", "c")
	s.do("a", opening(1, 100), "200")
	s.do("a", opening(2, 0), "200")
	backup := s.await("a", "GET /backup", "", "200")
	for i, name := range []string{"a", "b", "c"} {
		restart(name, 2)
		s.do(name, payment(name, 1, 2, 1), "200")
		s.expect(state, []string{"[[1,1]]", "[[1,2]]", "[[2,3]]"}[i])
	}
	restart("c", 1)
	s.do("a", payment("late", 1, 2, 1), "200")
	s.await("c", probe, "", "503")
	s.await("c", "POST /query", state, "503")
	restart("c", 2)
	s.expect(`{"SQL": "SELECT request FROM transfers ORDER BY n"}`, `[["c"],["late"]]`)

	s.await("b", "PUT /restore", backup, "200") // it lacks the migration
	s.do("b", payment("again", 1, 2, 5), "200")
	s.expect(state, "[[2,5]]")
}
