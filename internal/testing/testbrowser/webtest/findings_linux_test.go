// SPDX-License-Identifier: Apache-2.0

package webtest

import (
	"bytes"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	embedded "evensong/daemon"
	"evensong/internal/admin/api"
	"evensong/internal/proto/data"
	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/testing/testbrowser"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testrig"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// A problem is a way to raise a kind of finding. raise returns the address of an admin API that then reports it.
type problem struct {
	kind  api.Kind
	raise func(t *testing.T) (address string)
	sees  []string // further texts of the page
}

var problems = []problem{
	{api.KindNotReady, among("a", "", func(c *cluster) {
		c.crash("a")
		a := c.daemons["a"]
		a.usual = append([]string{"prlimit", "--fsize=0"}, a.usual...) // it cannot store the number of its ring
		c.start("a")
	}), nil},
	{api.KindNotPrimary, among("ab", "PrimaryRule = majority", func(c *cluster) { c.crash("b") }), nil},
	{api.KindTooOld, func(t *testing.T) string { // the only fed status: no release can be built without a network
		return strings.TrimPrefix((&scene{daemons: 3, missing: 1, tooOld: true}).serve(t), "http://")
	}, nil},
	{api.KindExpired, withCertificate(8*time.Second, func(*cluster) {}), nil},
	{api.KindExpiring, withCertificate(5*time.Minute, func(*cluster) {}), nil},
	{api.KindAuthority, withCertificate(900*time.Hour, func(c *cluster) {
		testcert.New(c.t).Sign(nil).Files(c.t, c.Dir, "peer")
	}), nil},
	{api.KindWaiting, among("ab", "", func(c *cluster) { c.crash("b") }), []string{"accepts no updates"}},
	{api.KindVoterGone, among("abc", "", func(c *cluster) { c.crash("c") }), []string{"c: not connected"}},
	{api.KindReadOnly, among("abc", "", func(c *cluster) {
		c.crash("a")
		at := slices.Index(c.daemons["a"].usual, "--state-dir")
		c.daemons["a"].usual = slices.Delete(c.daemons["a"].usual, at, at+2)
		c.start("a")
	}), []string{"accepts no updates"}},
	{api.KindAside, among("abc", "", (*cluster).setAside), nil},
	{api.KindFull, among("a", "DataLimit = 1MiB", func(c *cluster) {
		for i, size := 0, 100<<10; size > 10; i++ {
			put := c.Command("kv", "put", fmt.Sprint("m/", i), strings.Repeat("x", size), "-s", c.daemons["a"].clients)
			if put.Run() != nil {
				size /= 4
			}
		}
	}), []string{"refuses writes that add data"}},
	{api.KindLost, among("a", "", func(c *cluster) {
		c.crash("a")
		c.editLog("a", func(b []byte) []byte { // cuts the last record
			const markerAt, lengthAt, headBytes = 24, 64, 80 // see package wal
			last := bytes.LastIndex(b, b[markerAt:][:8])
			return b[:last+headBytes+int(binary.BigEndian.Uint64(b[last+lengthAt:]))-3]
		})
		c.start("a")
	}), nil},
	{api.KindDamaged, among("ab", "", func(c *cluster) {
		c.crash("a")
		c.crash("b")
		c.editLog("a", func([]byte) []byte { return bytes.Repeat([]byte("damage"), 100) })
		c.start("a")
	}), nil},
	{api.KindImport, among("a", "", (*cluster).markImport), nil},
	{api.KindDiverged, diverge, nil},
	{api.KindDiskFails, among("abc", "", func(c *cluster) {
		check(c.t, unix.Prlimit(c.daemons["a"].Cmd.Process.Pid, unix.RLIMIT_FSIZE, &unix.Rlimit{}, nil))
		c.send("PUT", "main/m/k", "the others store it")
	}), nil},
	{api.KindDiskFull, func(t *testing.T) string {
		c := prepare(t, "", "a")
		a := c.daemons["a"]
		const mount = `mkdir -m 700 "$0" && mount -t tmpfs -o size=64m,mode=700 tmpfs "$0" &&
			head -c 62M /dev/zero >"$0/ballast" && exec "$@"`
		a.usual = append([]string{"unshare", "--map-root-user", "--mount", "sh", "-c", mount, a.StateDir}, a.usual...)
		c.start("a")
		return a.page
	}, []string{"refuses writes that add data"}},
	{api.KindStopped, inProgram(func(t *testing.T, _ *embedded.Daemon, s *replicated.Space) {
		_, _ = openFragile(t, s).Do(t.Context(), "panic")
	}), nil},
	{api.KindSnapshots, inProgram(func(t *testing.T, d *embedded.Daemon, s *replicated.Space) {
		m := openFragile(t, s)
		var err error
		testwait.Until(t, func() bool {
			_, err = m.Do(t.Context(), strings.Repeat("x", 30<<10))
			status, _ := d.Status(t.Context())
			return len(status.Problems) > 0
		}, "a failed snapshot", func() string { return fmt.Sprint(err) })
	}), nil},
	{api.KindStoreFails, inProgram(func(t *testing.T, d *embedded.Daemon, s *replicated.Space) {
		config, err := d.DiskConfig(nasty, t.TempDir())
		check(t, err)
		config.Members, config.ListMembers = []string{"a", "absent"}, nil
		var opening sync.WaitGroup
		t.Cleanup(opening.Wait)
		opening.Go(func() { _, _ = replicated.OpenDiskMachine(t.Context(), s, nasty, emptyStore{}, config) })
	}), nil},
}

// TestEachFailureHasProblem needs no browser.
func TestEachFailureHasProblem(t *testing.T) {
	for _, k := range api.Kinds {
		if k.Level.Fails() && !slices.ContainsFunc(problems, func(p problem) bool { return p.kind == k }) {
			t.Errorf(`"status --check" reports %s, but no row of problems raises it`, k.Name)
		}
	}
}

// TestFindings: the page shows each problem in the words of "status", and it has an alarm if "status --check" fails.
func TestFindings(t *testing.T) {
	t.Parallel()
	for _, row := range problems {
		t.Run(row.kind.Name, func(t *testing.T) {
			b := testbrowser.Start(t)
			address := row.raise(t)
			p := b.Open("http://" + address + "/#token=" + adminToken)
			p.Show(testbrowser.View{Still: true})
			operator := prepare(t, "")
			check(t, os.WriteFile(filepath.Join(operator.Dir, "own"), []byte(adminToken), 0o600))
			var shown []string
			var said string
			testwait.Until(t, func() bool {
				item := fmt.Sprintf(`document.querySelector('#findings [data-kind=%q]')`, row.kind.Name)
				p.Wait(item)
				p.Eval(`[...`+item+`?.children ?? []].map((e) => e.innerText)`, &shown)
				var out, errs bytes.Buffer
				cmd := operator.Command("status", "--check", "--admin", address, "--admin-token-file", "own")
				cmd.Stdout, cmd.Stderr = &out, &errs
				hasFailed := cmd.Run() != nil
				said = errs.String()
				if !row.kind.Level.Fails() {
					said = strings.Join(strings.Fields(out.String()), " ")
				}
				_, text, _ := strings.Cut(strings.Join(shown, "; "), ": ")
				return text != "" && strings.Contains(said, text) && hasFailed == row.kind.Level.Fails()
			}, "the same text", func() string { return fmt.Sprintf("the page has %q, and status says %s", shown, said) })
			t.Log(strings.Join(shown, "; "))
			p.See(row.sees...)
			if row.kind.Level.Fails() {
				p.Wait(`document.querySelector("#headline.bad") && document.title.startsWith("Failure")`)
			}
			look(t, p, strings.ReplaceAll(row.kind.Name, "/", "-"))
			p.Wait(`!document.querySelector("main img")`)
			if errs := p.Errors(); len(errs) > 0 {
				t.Errorf("errors of the page: %q", errs)
			}
		})
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// among raises a problem in a cluster that has stored an update. Each letter is a daemon, and a serves the page.
func among(names, settings string, raise func(*cluster)) func(*testing.T) string {
	return func(t *testing.T) string {
		voters := strings.Split(names, "")
		c := prepare(t, settings+"\nDataVoters = { "+strings.Join(voters, " ")+" }", voters...)
		for _, d := range c.Daemons {
			c.start(d.Name)
		}
		c.send("PUT", "main/m/k", "v")
		testwait.Until(t, func() bool {
			out, _ := c.Command("status", "--admin", "a").Output()
			return strings.Contains(string(out), "; complete at "+strings.Join(voters, " ")+"\n")
		}, "complete voters")
		raise(c)
		return c.daemons["a"].page
	}
}

// withCertificate starts a daemon with mutual TLS, whose certificate ends after some time.
func withCertificate(left time.Duration, raise func(*cluster)) func(*testing.T) string {
	return func(t *testing.T) string {
		c := prepare(t, "Transport = tcp\nPeerName = localhost", "a")
		ca := testcert.New(t)
		cert, key := ca.Sign(func(x *x509.Certificate) { x.NotAfter = time.Now().Add(left) }).Files(t, c.Dir, "peer")
		c.start("a", "--peer-ca", ca.File(c.Dir), "--peer-certificate", cert, "--peer-key", key)
		raise(c)
		return c.daemons["a"].page
	}
}

// editLog changes the newest log file of a daemon that does not run.
func (c *cluster) editLog(name string, edit func([]byte) []byte) {
	files, err := filepath.Glob(filepath.Join(c.daemons[name].StateDir, "data", "log-*"))
	check(c.t, err)
	check(c.t, os.WriteFile(slices.Max(files), edit(testtext.ReadFile(c.t, slices.Max(files))), 0o600))
}

// setAside lets daemon a lose its disk, begin data of its own, and then meet the others.
func (c *cluster) setAside() {
	for _, d := range c.Daemons {
		d.Kill()
	}
	check(c.t, os.RemoveAll(c.daemons["a"].StateDir))
	a := c.daemons["a"]
	alone := fmt.Appendf(nil, "Spread_Segment unicast:%d { a 127.0.0.1 }\n", a.Port)
	check(c.t, os.WriteFile(filepath.Join(c.Dir, "alone"), alone, 0o600))
	c.start("a", "-c", "alone")
	c.send("PUT", "main/m/k", "other")
	c.crash("a")
	c.start("a", "--data-voters", "a")
	c.start("b")
	c.start("c")
}

// markImport leaves the users as an interrupted import does: authentication is on, and a role marks the import.
func (c *cluster) markImport() {
	port := testport.Addr(c.t).String()
	c.crash("a")
	c.start("a", "--etcd-listen", port)
	c.send("PUT", "main/m/k", "v")
	for _, step := range [][2]string{
		{"role/add", `{"name":"` + data.ImportMark + `-0"}`}, {"role/add", `{"name":"root"}`},
		{"user/add", `{"name":"root","password":"pw"}`},
		{"user/grant", `{"user":"root","role":"root"}`}, {"enable", "{}"},
	} {
		a, err := http.Post("http://"+port+"/v3/auth/"+step[0], "", strings.NewReader(step[1]))
		check(c.t, err)
		body, _ := io.ReadAll(a.Body)
		if a.Body.Close(); a.StatusCode != http.StatusOK {
			c.t.Fatalf("%s: %s", step[0], body)
		}
	}
}

// diverge alters an update in the memory of b before a copies it, and writes until both compare their checksums.
func diverge(t *testing.T) string {
	c := prepare(t, "DataVoters = { b }", "a", "b")
	text := testtext.ReadFile(t, filepath.Join(c.Dir, "conf"))
	conf, err := config.Parse("conf", text)
	check(t, err)
	conf.Local.UnixSockets, conf.Local.Listen = []string{}, []string{c.daemons["b"].clients}
	b := testrig.OnSockets(t).Serve(conf, conf.Index("b"), nil)
	c.start("a") // the bootstrap waits for all daemons of the file
	c.send("PUT", "main/m/k", "v")
	c.crash("a")
	m, err := replicated.OpenMap[string](t.Context(), c.open(), "m")
	check(t, err)
	check(t, m.Put(t.Context(), "first", "a good value"))
	check(t, b.Host.Read(t.Context(), func(m *node.Machine, _ time.Duration) {
		for at := range m.Replica().Committed() {
			_, rest, _ := bytes.Cut(m.Replica().Update(at), []byte("a good "))
			copy(rest, "V")
		}
	}))
	c.start("a")
	c.send("PUT", "main/m/k", "v")
	const writers = 64
	var all sync.WaitGroup
	for range writers {
		all.Go(func() {
			for range data.SumEvery / writers {
				_ = m.Put(t.Context(), "k", "v") // the finding shows whether enough have succeeded
			}
		})
	}
	all.Wait()
	return c.daemons["a"].page
}

// inProgram raises a problem in a program that embeds a daemon.
func inProgram(raise func(*testing.T, *embedded.Daemon, *replicated.Space)) func(*testing.T) string {
	return func(t *testing.T) string {
		d, err := embedded.Start(t.Context(), embedded.Config{
			Name: "a", Voters: []string{"a"}, Bind: testport.Addr(t), StateDir: t.TempDir(), TokenTimeout: tokenTimeout,
		})
		check(t, err)
		t.Cleanup(func() { _ = d.Close() })
		handler, err := d.AdminHandler(adminToken)
		check(t, err)
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		s, err := d.Open(t.Context(), "main")
		check(t, err)
		t.Cleanup(func() { _ = s.Close() })
		raise(t, d, s)
		return server.Listener.Addr().String()
	}
}

// fragile is a state machine that an operation stops, or whose snapshots then fail.
type fragile struct{ IsSpoiled bool }

func (m *fragile) Apply(_ replicated.Moment, operation string) bool {
	if operation == "panic" {
		panic(operation)
	}
	m.IsSpoiled = true
	return true
}

func (m *fragile) Snapshot(w io.Writer) error {
	if m.IsSpoiled {
		return errors.New("spoiled")
	}
	_, err := io.WriteString(w, "whole")
	return err
}

func (m *fragile) Restore(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

func openFragile(t *testing.T, s *replicated.Space) *replicated.Object[*fragile, string, bool] {
	m, err := replicated.OpenMachine(t.Context(), s, "fragile", func() *fragile { return &fragile{} })
	check(t, err)
	return m
}

// emptyStore is the store of a disk machine that never begins.
type emptyStore struct {
	replicated.DiskMachine[int, int]
}

func (emptyStore) Resume() (string, error) { return "", nil }
func (emptyStore) Sync() error             { return nil }
func (emptyStore) Freeze() func(io.Writer) error {
	return func(io.Writer) error { return nil }
}
