// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/sim/check"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
)

// tokenTimeout is the default of the daemons, which all tests use.
const tokenTimeout = 250 * time.Millisecond

// cluster is some daemons and their clients. Its methods belong to the goroutine of the test, except where noted.
type cluster struct {
	t       *testing.T
	dir     string
	net     *network // nil: all on the loopback interface
	daemons []*daemon
	members []*member
	groups  []string // all that clients join
	conf    string   // path of a spread.conf; empty: flags
	history recorder
	probe   atomic.Pointer[probe]
	ids     atomic.Uint64 // of messages
	probes  uint64
}

// daemon is one daemon through all its lives.
type daemon struct {
	c    *cluster
	i    int
	name string
	port int
	life atomic.Uint64        // counts starts
	proc *testcluster.Process // of its last start; nil: none
	conf string               // path of its own file; empty: that of the cluster
	env  []string             // further variables
	args []string             // further flags
	as   string               // name that it is started with; empty: its own
	bin  string               // program of its next start; empty: the one under test
	root string               // root directory of its host, with a file; empty: this machine's

	stateless bool // it has no state directory
}

// newCluster makes everything but starts nothing. Daemons get namespaces if there are any.
func newCluster(t *testing.T, daemons int) *cluster {
	t.Helper()
	return makeCluster(t, daemons, setup.noNet == "")
}

func makeCluster(t *testing.T, daemons int, cabled bool) *cluster {
	t.Helper()
	enabled(t)
	// Not t.TempDir: its paths hold the name of the test, and a Unix socket's path has 103 bytes.
	dir := filepath.Join(os.TempDir(), testcluster.NewName())
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, dir: dir, groups: usual}
	c.history.start = time.Now()
	t.Cleanup(func() { c.keep() })
	if cabled {
		c.net = newNetwork(t, daemons)
	}
	for i := range daemons {
		d := &daemon{c: c, i: i, name: "d" + strconv.Itoa(i+1), port: 4803}
		if !cabled {
			d.port = testport.Reserve(t)
		}
		c.daemons = append(c.daemons, d)
	}
	t.Cleanup(c.end)
	return c
}

// end stops everything that runs.
func (c *cluster) end() {
	for _, m := range c.members {
		m.stop()
	}
	for _, d := range c.daemons {
		d.kill()
	}
}

// keep removes the files of the cluster, or keeps them if the test failed or the user wants them.
func (c *cluster) keep() {
	to := os.Getenv("EVENSONG_E2E_KEEP")
	if to == "" && !c.t.Failed() {
		os.RemoveAll(c.dir)
		return
	}
	if err := c.history.write(filepath.Join(c.dir, "history.txt")); err != nil {
		c.t.Log(err)
	}
	if to == "" {
		c.t.Logf("logs and history: %s", c.dir)
		return
	}
	dst := filepath.Join(to, strings.ReplaceAll(c.t.Name(), "/", "_")+"-"+filepath.Base(c.dir))
	entries, _ := os.ReadDir(c.dir)
	for _, e := range entries {
		if e.Type()&os.ModeSocket != 0 { // of a killed daemon; CopyFS would stop there
			os.Remove(filepath.Join(c.dir, e.Name()))
		}
	}
	if err := os.CopyFS(dst, os.DirFS(c.dir)); err != nil {
		c.t.Log(err)
	}
	os.RemoveAll(c.dir)
	c.t.Logf("logs and history: %s", dst)
}

func (d *daemon) addr() string {
	if d.c.net != nil {
		return d.c.net.addr(d.i)
	}
	return "127.0.0.1"
}

func (d *daemon) path(suffix string) string { return filepath.Join(d.c.dir, d.name+suffix) }
func (d *daemon) socket() string            { return d.path(".sock") }
func (d *daemon) log() string               { return d.logOf(d.life.Load()) }
func (d *daemon) logOf(life uint64) string {
	return d.path("-" + strconv.FormatUint(life, 10) + ".log")
}

// id is the daemon's identity in a history. The random incarnation is not known outside; the number of its start does.
func (d *daemon) id() evs.ProcID {
	return evs.ProcID{Rank: uint16(d.i), Name: d.name, Inc: evs.Incarnation(d.life.Load())}
}

// start runs the program as an operator would: default timers, state on disk.
func (d *daemon) start() {
	d.c.t.Helper()
	if d.running() {
		return
	}
	d.life.Add(1)
	cmd := testcluster.Command(d.command(), d.env...)
	if d.root != "" {
		cmd.Env = append(d.hostEnv(), d.env...)
	}
	cmd.Dir = d.c.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p, err := testcluster.Start(cmd, d.log())
	if err != nil {
		d.c.t.Fatal(err)
	}
	d.proc = p
}

// command is what starts the daemon.
func (d *daemon) command() []string {
	if d.root != "" {
		return d.onHost("serve")
	}
	peers := make([]string, len(d.c.daemons))
	for i, p := range d.c.daemons {
		peers[i] = fmt.Sprintf("%s=%s:%d", p.name, p.addr(), p.port)
	}
	args, _ := testcluster.Serve(cmp.Or(d.bin, setup.binary), cmp.Or(d.as, d.name), d.path(""))
	if d.stateless {
		i := slices.Index(args, "--state-dir")
		args = slices.Replace(args, i, i+2, "--data-durability", "memory")
	}
	if conf := cmp.Or(d.conf, d.c.conf); conf != "" {
		args = append(args, "-c", conf)
	} else {
		args = append(args, "--peer", strings.Join(peers, ","))
	}
	if level := os.Getenv("EVENSONG_E2E_LOG"); level != "" {
		args = append(args, "--log-level", level)
	}
	if key := os.Getenv("EVENSONG_E2E_KEY"); key != "" {
		args = append(args, "--cluster-key-file", key)
	}
	args = testcluster.OrdinaryBuffers(append(args, d.args...))
	if d.c.net != nil {
		args = d.c.net.In(d.i, args...)
	}
	return args
}

func (d *daemon) running() bool { return d.proc.Running() }
func (d *daemon) pid() int      { return d.proc.PID() }
func (d *daemon) kill()         { d.proc.Kill() }
func (d *daemon) hold()         { d.signal(syscall.SIGSTOP) }
func (d *daemon) resume()       { d.signal(syscall.SIGCONT) }

func (d *daemon) signal(s os.Signal) {
	err := d.proc.Signal(s)
	if err != nil {
		d.c.t.Error(err)
	}
}

// status returns the numbers that Linux has about the daemon's process.
func (d *daemon) status() map[string]int {
	d.c.t.Helper()
	numbers, err := d.proc.Status()
	if err != nil {
		d.c.t.Fatal(err)
	}
	return numbers
}

// await waits for the orderly end of a daemon that got SIGTERM. It is a failure if that takes long or the daemon says
// that something was wrong.
func (d *daemon) await() {
	d.c.t.Helper()
	if !d.proc.EndsWithin(10 * time.Second) {
		d.c.t.Errorf("%s runs 10 s after SIGTERM", d.name)
		d.kill()
	} else if !d.proc.Cmd.ProcessState.Success() {
		d.c.t.Errorf("%s after SIGTERM: %v", d.name, d.proc.Cmd.ProcessState)
	}
}

// started starts all daemons and gives each one client that is a member of room. It waits for the common view.
func (c *cluster) started() {
	c.t.Helper()
	c.start(c.daemons...)
	for i, d := range c.daemons {
		if len(c.members) <= i {
			c.addMember(d, "c"+strconv.Itoa(i+1), room)
		}
	}
	c.settled(20 * time.Second)
}

// alive fails the test if a daemon has ended that the test did not stop.
func (c *cluster) alive() {
	c.t.Helper()
	for _, d := range c.daemons {
		if d.proc != nil && !d.running() {
			c.t.Fatalf("%s has ended by itself: %v\n%s", d.name, d.proc.Cmd.ProcessState, d.proc.Tail())
		}
	}
}

// within waits until complaint returns no text, and returns the time of the wait. It pauses between two calls.
func (c *cluster) within(limit, pause time.Duration, complaint func() string) time.Duration {
	c.t.Helper()
	begin := time.Now()
	for why := complaint(); why != ""; why = complaint() {
		if time.Since(begin) > limit {
			c.fatalf("after %v: %s", limit, why)
		}
		time.Sleep(pause)
	}
	return time.Since(begin)
}

// eventually waits for a minute until complaint returns no text.
func (c *cluster) eventually(complaint func() string) {
	c.t.Helper()
	c.within(time.Minute, 20*time.Millisecond, complaint)
}

// until waits for 20 s until something is so.
func (c *cluster) until(what string, ok func() bool) {
	c.t.Helper()
	c.within(20*time.Second, 5*time.Millisecond, func() string { return unless(ok(), "waited in vain: "+what) })
}

// unless returns the complaint if a condition does not hold.
func unless(ok bool, complaint string) string {
	if ok {
		return ""
	}
	return complaint
}

// settled waits until every client is connected and every view has its final members. It returns the time of the wait.
func (c *cluster) settled(limit time.Duration) time.Duration {
	c.t.Helper()
	return c.within(limit, 2*time.Millisecond, c.unsettled)
}

// unsettled describes the missing conditions, or returns an empty text.
func (c *cluster) unsettled() string {
	truth := map[string][]string{}
	for _, m := range c.members {
		name, wants := m.state()
		if name == "" {
			return m.user + " of " + m.d.name + " is not connected"
		}
		for _, g := range wants {
			truth[g] = append(truth[g], name)
		}
	}
	for _, l := range truth {
		slices.Sort(l)
	}
	for _, m := range c.members {
		for _, g := range c.groups {
			if why := m.sees(g, truth[g]); why != "" {
				return why
			}
		}
	}
	return ""
}

// judge lets the clients finish: everything settled, all messages received, and 300 ms without events. Then it checks
// their records against the guarantees, and nothing may be missing.
func (c *cluster) judge(limit time.Duration) {
	c.t.Helper()
	c.settled(limit)
	if in := c.in(room); len(in) > 0 {
		c.flow(in, 10*time.Second)
	}
	for n := -1; n != c.history.len(); time.Sleep(300 * time.Millisecond) {
		n = c.history.len()
	}
	c.alive()
	h := &check.History{Records: c.history.copy(), Quiescent: true, Volatile: map[string]bool{"*": true},
		TokenTimeout: int64(tokenTimeout), MaxGroupName: 31}
	rep := check.Check(h)
	if len(rep.Untested()) > 0 {
		c.t.Logf("%d records; not tested in this run: %s", len(h.Records), strings.Join(rep.Untested(), " "))
	}
	for _, v := range rep.Violations {
		c.t.Errorf("%v", v)
		for i := range v.Window {
			c.t.Logf("    %s", line(&v.Window[i]))
		}
	}
}

// in is the clients that want to be in a group.
func (c *cluster) in(group string) []*member {
	var out []*member
	for _, m := range c.members {
		if _, wants := m.state(); slices.Contains(wants, group) {
			out = append(out, m)
		}
	}
	return out
}

// stalls returns the times after since at which daemons were not scheduled for more than half the token timeout.
// Failures at these times are not faults of the network or of Evensong. A daemon of the release logs "not scheduled".
func (c *cluster) stalls(since time.Time) []string {
	var out []string
	for _, d := range c.daemons {
		for life := uint64(1); life <= d.life.Load(); life++ {
			for _, l := range logLines(d.logOf(life)) {
				if (strings.HasPrefix(l.Msg, "the daemon got no ") || l.Msg == "not scheduled") && l.Time.After(since) {
					out = append(out, d.name+": "+l.For)
				}
			}
		}
	}
	return out
}

// installed counts the configurations that a daemon has logged in this life, after a time, and says when the last one
// was. The log leaves lines out past 20 that come soon after each other. A daemon of the release logs "configuration
// installed".
func (d *daemon) installed(since time.Time) (n int, last time.Time) {
	for _, l := range logLines(d.log()) {
		if (l.Msg == "membership changed" || l.Msg == "configuration installed") && l.Time.After(since) {
			n++
			last = l.Time
		}
	}
	return n, last
}

// membership returns the daemon's last log line about a new membership, or an empty one.
func (d *daemon) membership() logLine {
	for _, l := range slices.Backward(logLines(d.log())) {
		if l.Msg == "membership changed" {
			return l
		}
	}
	return logLine{}
}

// wantCalm checks that no daemon has changed its membership after a time, unless a daemon was not scheduled.
func (c *cluster) wantCalm(since time.Time) {
	c.t.Helper()
	if n := c.viewChanges(since); n > 0 && len(c.stalls(since)) == 0 {
		c.fatalf("a daemon has installed %d configurations", n)
	}
}

type logLine struct {
	Time    time.Time `json:"time"`
	Msg     string    `json:"msg"`
	Reason  string    `json:"reason"`
	Members string    `json:"members"`
	For     string    `json:"for"` // a duration with its unit
}

// logLines reads a daemon's log, and omits incomplete lines.
func logLines(path string) []logLine {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	var out []logLine
	for s := bufio.NewScanner(bytes.NewReader(b)); s.Scan(); {
		var l logLine
		if json.Unmarshal(s.Bytes(), &l) == nil {
			out = append(out, l)
		}
	}
	return out
}

// processor returns how long the daemon's threads have run, and how long they have waited for a processor. It
// distinguishes a slow cluster from a busy machine, also if no single wait is long enough for the watchdog.
func (d *daemon) processor() (ran, waited time.Duration) {
	if !d.running() {
		return 0, 0
	}
	tasks, err := filepath.Glob("/proc/" + strconv.Itoa(d.pid()) + "/task/*/schedstat")
	if err != nil {
		return 0, 0
	}
	for _, path := range tasks {
		b, err := os.ReadFile(path)
		if f := strings.Fields(string(b)); err == nil && len(f) == 3 {
			r, _ := strconv.ParseInt(f[0], 10, 64)
			w, _ := strconv.ParseInt(f[1], 10, 64)
			ran += time.Duration(r)
			waited += time.Duration(w)
		}
	}
	return ran, waited
}

// logTails shows the last log lines of the daemons.
func (c *cluster) logTails() {
	c.t.Helper()
	for _, d := range c.daemons {
		c.t.Logf("end of the log of %s (running: %t):\n%s", d.name, d.running(), d.proc.Tail())
	}
}

// fatalf ends the test, and shows the logs.
func (c *cluster) fatalf(format string, args ...any) {
	c.t.Helper()
	c.logTails()
	c.t.Fatalf(format, args...)
}

// stop ends some daemons in order, all at once.
func (c *cluster) stop(daemons ...*daemon) {
	c.t.Helper()
	for _, d := range daemons {
		d.signal(syscall.SIGTERM)
	}
	for _, d := range daemons {
		d.await()
	}
}

// start starts those of some daemons that do not run.
func (c *cluster) start(daemons ...*daemon) {
	c.t.Helper()
	for _, d := range daemons {
		d.start()
	}
}

// A child is a program whose standard input and output are pipes of the test.
type child struct {
	*testcluster.Process // its log has the standard error
	in                   *os.File
	out                  *bufio.Reader
}

// spawn starts a child that ends with the test at the latest.
func (c *cluster) spawn(cmd *exec.Cmd) *child {
	c.t.Helper()
	stdin, in, inErr := os.Pipe()
	out, stdout, outErr := os.Pipe()
	if err := errors.Join(inErr, outErr); err != nil {
		c.t.Fatal(err)
	}
	defer stdin.Close()
	defer stdout.Close()
	c.t.Cleanup(func() {
		in.Close()
		out.Close()
	})
	cmd.Stdin, cmd.Stdout = stdin, stdout
	return &child{testcluster.Launch(c.t, cmd), in, bufio.NewReader(out)}
}
