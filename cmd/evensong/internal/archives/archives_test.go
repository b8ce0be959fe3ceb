// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"io/fs"
	"iter"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/daemon"
	_ "evensong/etcdapi"
	"evensong/internal/backup"
	"evensong/internal/proto/data"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// uncommitted is the value of the key doubt/k, which only voter a has.
const uncommitted = "not-committed"

// An archive is a zip of testdata.
type archive struct {
	fs.FS
	record
}

// sample is the share of the archives that a plain go test opens: one in so many.
const sample = 10

func zips(t *testing.T) []string {
	paths, err := filepath.Glob("testdata/*.zip")
	check(t, err)
	return paths
}

// each runs a subtest in virtual time for each of some archives.
func each(t *testing.T, paths iter.Seq2[int, string], test func(*testing.T, *archive)) {
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".zip"), func(t *testing.T) {
			t.Parallel()
			files, err := zip.OpenReader(path)
			check(t, err)
			defer files.Close()
			a := &archive{FS: files}
			text, err := fs.ReadFile(files, "record.json")
			check(t, err)
			check(t, json.Unmarshal(text, &a.record))
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(time.UnixMicro(int64(a.Token))) + time.Hour) // a token follows the clock
				test(t, a)
			})
		})
	}
}

func TestEachReleaseHasArchive(t *testing.T) {
	for _, commit := range testrelease.Since(testrelease.WithData) {
		_, err := os.Stat("testdata/" + commit[:8] + ".zip")
		check(t, err)
	}
}

// All voters give the release's answers: after the raise of the rules, after a restart, and after a state transfer.
func TestDirectories(t *testing.T) {
	each(t, testlong.Cases(t, sample, zips(t)), func(t *testing.T, a *archive) {
		c := a.unpack(t)
		c.start("ac") // the log of a is the longest, so its last entry commits
		c.wantRecord("without b", "ac", uncommitted)
		c.start("b")
		c.wantRecord("with b", "b", uncommitted)

		c.stop("abc")
		c.start("abc")
		c.wantRecord("after a restart", "abc", uncommitted)

		c.stop("b")
		check(t, os.RemoveAll(filepath.Join(c.dir, "b")))
		c.start("b")
		c.wantRecord("at a wiped voter", "b", uncommitted)
	})
}

// Without voter a, the data continues without its last entry.
func TestUncommittedEntryIsCut(t *testing.T) {
	each(t, testlong.Cases(t, sample, zips(t)), func(t *testing.T, a *archive) {
		c := a.unpack(t)
		c.start("bc")
		c.wantRecord("without a", "c", "")
		c.start("a")
		c.wantRecord("with a", "a", "")
	})
}

// A new cluster gives the release's answers after it has imported an export. An import gives new versions.
func TestExports(t *testing.T) {
	each(t, testlong.Cases(t, sample, zips(t)), func(t *testing.T, a *archive) {
		files, err := fs.ReadDir(a, "exports")
		check(t, err)
		for _, file := range files {
			text, err := fs.ReadFile(a, "exports/"+file.Name())
			check(t, err)
			a.wantImport(t, file.Name(), text, daemon.ImportOptions{})
			a.wantImport(t, file.Name(), text, daemon.ImportOptions{Exact: true})
		}
	})
}

// This source exports a stopped voter's directory, as "data export --dir" does.
func TestExportOfDirectory(t *testing.T) {
	each(t, testlong.Cases(t, sample, zips(t)), func(t *testing.T, a *archive) {
		dir, err := backup.OpenDirectory(filepath.Join(a.unpack(t).dir, "b"), false)
		check(t, err)
		defer dir.Close()
		var text bytes.Buffer
		_, err = backup.ExportAll(t.Context(), dir, backup.ExportOptions{}, &text)
		check(t, err)
		a.wantImport(t, "all", text.Bytes(), daemon.ImportOptions{})
	})
}

// wantImport imports the export of a space, or of "all", into a new cluster.
func (a *archive) wantImport(t *testing.T, space string, text []byte, o daemon.ImportOptions) {
	t.Helper()
	c := a.newCluster(t, "a")
	c.start("a")
	defer c.stop("a")
	m := c.members['a']
	if space != "all" {
		o.Space = space
	}
	check(t, m.Import(testwait.Context(t), bytes.NewReader(text), o))
	kept := slices.DeleteFunc(slices.Clone(a.Exchanges), func(x exchange) bool {
		return x.IsPast || (space != "all" && x.Space != space)
	})
	hasUsers := a.HasUsers && (space == "all" || space == "etcd")
	for _, x := range kept {
		ignored := []string{"header"}
		if x.Path == "" {
			ignored = []string{"version", "imported"}
		}
		m.compare("after the import of "+space, []exchange{x}, hasUsers, ignored...)
		hasUsers = false
	}
	if space == "all" {
		c.wantRound(m, a.Rounds+1)
	}
}

// A cluster has daemons with names of one letter. A string such as "ab" lists some of them.
type cluster struct {
	*archive
	t       *testing.T
	fixture *testdaemon.Fixture
	dir     string // empty: the data is in memory
	voters  string
	members map[rune]*member
}

type member struct {
	*daemon.Daemon
	caller
}

func (a *archive) newCluster(t *testing.T, voters string) *cluster {
	return &cluster{archive: a, t: t, fixture: testdaemon.New(t), voters: voters, members: map[rune]*member{}}
}

// unpack returns a stopped cluster with the archive's directories.
func (a *archive) unpack(t *testing.T) *cluster {
	c := a.newCluster(t, "abc")
	c.dir = t.TempDir()
	check(t, os.CopyFS(c.dir, a))
	return c
}

func addressOf(name rune) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(name))
}

// start starts daemons, and gives them time to catch up. It sends no update.
func (c *cluster) start(names string) {
	const etcdPort = 2379
	for _, name := range names {
		cfg := daemon.Config{Name: string(name), Bind: addressOf(name), EtcdListen: "127.0.0.1:0"}
		cfg.DataInMemory = c.dir == ""
		if c.dir != "" {
			cfg.StateDir = filepath.Join(c.dir, cfg.Name)
		}
		for _, voter := range c.voters {
			cfg.Voters = append(cfg.Voters, string(voter))
			cfg.Peers = append(cfg.Peers, addressOf(voter))
		}
		h := c.fixture.Host(cfg.Bind)
		d := c.fixture.StartLoaded(cfg, func(s *setup.Config) {
			s.ListenEtcd = func(string, string) (net.Listener, error) {
				h.Net.Lock()
				defer h.Net.Unlock()
				return h.ListenForDaemon(etcdPort)
			}
		})
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			return h.Dial(ctx, net.JoinHostPort(h.Name, strconv.Itoa(etcdPort)))
		}
		conn, err := d.Dial(c.t.Context(), client.WithMembership(false))
		check(c.t, err)
		c.t.Cleanup(func() { conn.Close() })
		web := &http.Client{Transport: &http.Transport{DialContext: dial}}
		c.members[name] = &member{d, caller{t: c.t, conn: conn, web: web, url: d.EtcdURL()}}
	}
	time.Sleep(5 * time.Second)
}

func (c *cluster) stop(names string) {
	for _, name := range names {
		c.members[name].conn.Close()
		check(c.t, c.members[name].Close())
	}
}

// wantRecord checks the data at some daemons. doubt is the value of the key doubt/k.
func (c *cluster) wantRecord(when, names, doubt string) {
	t := c.t
	t.Helper()
	for _, name := range names {
		m, when := c.members[name], when+", at "+string(name)
		rules := m.ask("", `{"do":"status"}`)["rules"]
		if rules != float64(max(c.Rules, data.LiveRules)) {
			t.Errorf("RULES: %s: the data of rules %d has rules %v", when, c.Rules, rules)
		}
		m.compare(when, c.Exchanges, c.HasUsers)
		got, _ := m.ask("", `{"do":"get","map":"doubt","key":"k"}`)["value"].(string)
		if got != doubt {
			t.Errorf("DOUBT: %s: the last entry of voter a is %q, want %q", when, got, doubt)
		}
		s, err := m.Open(testwait.Context(t), "main")
		check(t, err)
		check(t, s.Lock(testwait.Context(t), "report", func(_ context.Context, token replicated.Token) error {
			if uint64(token) <= c.Token {
				t.Errorf("TOKEN: %s: %d follows %d", when, token, c.Token)
			}
			c.Token = uint64(token)
			return nil
		}))
		check(t, s.Close())
		c.Rounds++
		c.wantRound(m, c.Rounds)
	}
	copies, err := filepath.Glob(filepath.Join(c.dir, "*", "data.*"))
	if err != nil || len(copies) > 0 {
		t.Errorf("DAMAGE: %s: a daemon has replaced its data: %v, %v", when, copies, err)
	}
}

func (c *cluster) wantRound(m *member, want int) {
	c.t.Helper()
	s, err := m.Open(testwait.Context(c.t), "machines")
	check(c.t, err)
	got := round(c.t, s)
	if got != want {
		c.t.Errorf("LOST: the state machine at %s has made %d operations, want %d", m.Name(), got, want)
	}
}
