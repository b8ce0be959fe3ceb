// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"archive/zip"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"evensong/client"
	"evensong/internal/proto/datajson"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

var records = flag.Bool("record", false, "record the archive of the previous release")

// A recorder runs the daemons of a release. Its caller is connected to voter a.
type recorder struct {
	caller
	record
	*testcluster.Cluster
	out string // the directory that becomes the archive
}

func TestRecord(t *testing.T) {
	if !*records {
		t.Skip("it needs -record")
	}
	path := "testdata/" + testrelease.Previous[:8] + ".zip"
	_, err := os.Stat(path)
	if err == nil {
		t.Fatal(path, " exists; add the new release to package testrelease first")
	}
	program := testrelease.Program(t, testrelease.Previous, testrelease.Daemon)
	r := &recorder{caller: caller{t: t}, Cluster: testcluster.New(t, program, "a", "b", "c"), out: t.TempDir()}
	r.configure()
	r.start()
	r.write("early")
	r.must("", `{"do":"put","space":"jobs","map":"large","key":"k","value":"%s"}`, strings.Repeat("x", 1<<20+1))
	r.snapshot()
	r.stop() // a new segment has little filler, which does not compress
	r.start()
	r.write("tail")
	r.must("kv/compaction", `{"revision":3}`)
	r.Daemons[2].Kill()
	time.Sleep(3 * time.Second) // for the next ring
	r.write("late")
	r.holdLock()
	r.addUsers()
	r.survey()
	r.export()
	r.killInDoubt()
	r.save(path)
}

func (r *recorder) configure() {
	for _, d := range r.Daemons {
		d.Args = append(d.Args, "--bind", d.Addr, "--listen", d.Addr, "--data-voters", "a,b,c")
		for _, peer := range r.Daemons {
			d.Args = append(d.Args, "--peer", peer.Addr)
		}
		d.Args = append(d.Args, "--etcd-listen", fmt.Sprint("127.0.0.1:", d.Port+2))
	}
}

func (r *recorder) start() {
	for _, d := range r.Daemons {
		d.Start()
	}
	a := r.Daemons[0]
	testwait.Until(r.t, func() bool {
		out, _ := r.Command("data", "voters", "--admin", a.Admin).Output()
		return len(regexp.MustCompile(`(?m)^\S+ +yes`).FindAll(out, -1)) == len(r.Daemons)
	}, "complete voters")
	time.Sleep(time.Second) // for the first updates of the daemons
	conn, err := client.Dial(r.t.Context(), "evensong://unix:"+a.Socket, client.WithMembership(false))
	check(r.t, err)
	r.t.Cleanup(func() { conn.Close() })
	r.caller = caller{t: r.t, conn: conn, web: http.DefaultClient, url: fmt.Sprint("http://127.0.0.1:", a.Port+2)}
}

func (r *recorder) stop() {
	for _, d := range r.Daemons {
		check(r.t, d.Cmd.Process.Signal(syscall.SIGTERM))
	}
	for _, d := range r.Daemons {
		testwait.Until(r.t, func() bool { return !d.Running() }, "the stop of ", d.Name)
	}
}

// must sends a request that has to succeed. Each []byte among the arguments appears in base64.
func (r *recorder) must(path, format string, args ...any) map[string]any {
	r.t.Helper()
	for i, arg := range args {
		if b, ok := arg.([]byte); ok {
			args[i] = base64.StdEncoding.EncodeToString(b)
		}
	}
	a := r.ask(path, fmt.Sprintf(format, args...))
	if a["code"] != nil || (path == "" && a["outcome"] != "done") {
		r.t.Fatalf("%s %s: %v", path, format, a)
	}
	return a
}

// write writes, overwrites and deletes data of each kind. The names have a tag.
func (r *recorder) write(tag string) {
	for _, space := range []string{"main", "jobs"} {
		for _, key := range []string{tag, "again", "größe/" + tag, "deleted"} {
			r.must("", `{"do":"put","space":%q,"map":"notes","key":%q,"value":{"by":%q}}`, space, key, tag)
		}
		r.must("", `{"do":"put","space":%q,"map":"files","key":%q,"bytes":%q}`, space, tag, []byte("\xff\x00"+tag))
		r.must("", `{"do":"delete","space":%q,"map":"notes","key":"deleted"}`, space)
		r.must("", `{"do":"add","space":%q,"counter":"visits","value":-7}`, space)
	}
	s, err := replicated.Open(r.t.Context(), "unix:"+r.Daemons[0].Socket, "machines")
	check(r.t, err)
	r.Rounds = round(r.t, s)
	r.must("", `{"do":"put","space":"jobs","map":"notes","key":"ending %s","value":1,"ttl":%d}`, tag, 3600*len(tag))
	lease := r.must("lease/grant", `{"TTL":%d}`, 7200*len(tag))["ID"]
	r.must("kv/put", `{"key":%q,"value":%q,"lease":%q}`, []byte("leased/"+tag), []byte(tag), lease)
	for _, key := range []string{tag, "again", "\xff", "deleted"} {
		r.must("kv/put", `{"key":%q,"value":%q}`, []byte(key), []byte("\xfe"+tag))
	}
	r.must("kv/deleterange", `{"key":%q}`, []byte("deleted"))
}

// snapshot overwrites a large value until each voter has written a further snapshot.
func (r *recorder) snapshot() {
	const put = `{"do":"put","space":"main","map":"files","key":"filler","value":"%s"}`
	newest := func(d *testcluster.Daemon) string {
		paths, _ := filepath.Glob(d.StateDir + "/data/snapshot-*[0-9a-f]")
		return slices.Max(append(paths, ""))
	}
	var before []string
	for _, d := range r.Daemons {
		before = append(before, newest(d))
	}
	for slices.ContainsFunc(r.Daemons, func(d *testcluster.Daemon) bool { return slices.Contains(before, newest(d)) }) {
		r.must("", put, strings.Repeat("x", 200_000))
		time.Sleep(20 * time.Millisecond)
	}
	r.must("", put, "small")
}

// holdLock starts a command that holds a lock until the test ends.
func (r *recorder) holdLock() {
	cmd := r.Command("lock", "-s", "unix:"+r.Daemons[0].Socket, "report", "--", "sh", "-c", "echo $EVENSONG_TOKEN; cat")
	in, err := cmd.StdinPipe()
	check(r.t, err)
	out, err := cmd.StdoutPipe()
	check(r.t, err)
	check(r.t, cmd.Start())
	r.t.Cleanup(func() {
		in.Close()
		_ = cmd.Wait() // it has lost the lock
	})
	_, err = fmt.Fscan(out, &r.Token)
	check(r.t, err)
}

func (r *recorder) addUsers() {
	r.must("auth/role/add", `{"name":"reader"}`)
	r.must("auth/role/grant", `{"name":"reader","perm":{"permType":"READ","key":"YQ==","range_end":"Yg=="}}`)
	for user, role := range map[string]string{"root": "root", "ada": "reader"} {
		r.must("auth/user/add", `{"name":%q,"password":"secret of %s"}`, user, user)
		r.must("auth/user/grant", `{"user":%q,"role":%q}`, user, role)
	}
	r.must("auth/enable", `{}`)
	r.HasUsers = true
	r.logIn("root")
}

// survey records the answers to reads of all data.
func (r *recorder) survey() {
	note := func(x exchange) map[string]any {
		a := r.ask(x.Path, x.Request)
		x.Answer = a
		r.Exchanges = append(r.Exchanges, x)
		return a
	}
	for _, space := range []string{"main", "jobs"} {
		for _, rest := range []string{`"list","map":"notes"`, `"list","map":"files"`, `"get","counter":"visits"`} {
			note(exchange{Space: space, Request: fmt.Sprintf(`{"space":%q,"do":%s}`, space, rest)})
		}
	}
	note(exchange{Space: "jobs", Request: `{"space":"jobs","do":"get","map":"large","key":"k"}`})
	r.Rules = uint64(r.must("", `{"do":"status"}`)["rules"].(float64))
	etcd := func(path, request string) map[string]any {
		return note(exchange{Space: "etcd", Path: path, Request: request})
	}
	const all = `"key":"AA==","range_end":"AA=="`
	last, err := strconv.Atoi(etcd("kv/range", "{"+all+"}")["header"].(map[string]any)["revision"].(string))
	check(r.t, err)
	for revision := 1; revision <= last+1; revision++ {
		note(exchange{Path: "kv/range", Request: fmt.Sprintf(`{%s,"revision":%d}`, all, revision), IsPast: true})
	}
	const watch = `{"create_request":{` + all + `,"start_revision":4,"prev_kv":true}}`
	note(exchange{Path: "watch", Request: watch, IsPast: true})
	for _, lease := range r.must("lease/leases", `{}`)["leases"].([]any) {
		etcd("lease/timetolive", fmt.Sprintf(`{"ID":%q,"keys":true}`, lease.(map[string]any)["ID"]))
	}
	for _, path := range []string{"auth/status", "auth/user/list", "auth/role/list"} {
		etcd(path, `{}`)
	}
	etcd("auth/user/get", `{"name":"ada"}`)
	etcd("auth/role/get", `{"role":"reader"}`)
}

// export writes each kind of export. A file is named after its space.
func (r *recorder) export() {
	dir := filepath.Join(r.out, "exports")
	check(r.t, os.Mkdir(dir, 0o755))
	for _, space := range []string{"main", "jobs", "etcd", "all"} {
		which := strings.Replace("--space="+space, "space=all", "all", 1)
		cmd := r.Command("data", "export", which, "-s", "unix:"+r.Daemons[0].Socket, "-f", filepath.Join(dir, space))
		check(r.t, testcluster.Finish(cmd))
	}
}

// killInDoubt kills voters a and b while only a has written the last update.
func (r *recorder) killInDoubt() {
	a, b := r.Daemons[0], r.Daemons[1]
	time.Sleep(time.Second) // both store the last commit
	check(r.t, unix.Prlimit(b.Cmd.Process.Pid, unix.RLIMIT_FSIZE, &unix.Rlimit{}, nil))
	put := datajson.Request{Do: datajson.DoPut, Map: "doubt", Key: "k", Value: []byte(strconv.Quote(uncommitted))}
	go func() { _, _ = r.session.Ask(r.t.Context(), put) }() // it gets no answer
	testwait.Until(r.t, func() bool { return hasUncommitted(r.t, a.StateDir) }, "the entry at voter a")
	a.Kill()
	b.Kill()
	if hasUncommitted(r.t, b.StateDir) {
		r.t.Fatal("voter b has written the entry")
	}
}

func hasUncommitted(t *testing.T, dir string) bool {
	paths, _ := filepath.Glob(dir + "/data/log-*")
	return slices.ContainsFunc(paths, func(path string) bool {
		return bytes.Contains(testtext.ReadFile(t, path), []byte(uncommitted))
	})
}

// save writes the archive, without the files that have no replicated data.
func (r *recorder) save(path string) {
	for _, d := range r.Daemons {
		for _, name := range []string{"events", "identity", "lock", "reserve", "data/boot", "data/reserve"} {
			check(r.t, os.RemoveAll(filepath.Join(d.StateDir, name)))
		}
		check(r.t, os.CopyFS(filepath.Join(r.out, d.Name), os.DirFS(d.StateDir)))
	}
	text, err := json.MarshalIndent(r.record, "", " ")
	check(r.t, err)
	check(r.t, os.WriteFile(filepath.Join(r.out, "record.json"), text, 0o644))
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	check(r.t, w.AddFS(os.DirFS(r.out)))
	check(r.t, w.Close())
	check(r.t, os.WriteFile(path, b.Bytes(), 0o644))
}
