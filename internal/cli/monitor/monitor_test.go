// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/cli"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// ring is a few real daemons of one process, each with an admin socket in dir.
type ring struct {
	hasRun bool // all daemons have started once

	t     *testing.T
	dir   string
	names []string
	hosts map[string]*setup.Daemon
	conf  config.Config
	log   *testtext.Buffer
	apart bool // each daemon has a runtime directory of its own, dir/NAME, as if it were on another host
}

// newRing starts daemons and waits until they are together.
func newRing(t *testing.T, dangerous bool, names ...string) *ring {
	t.Helper()
	return startRing(t, &ring{names: names}, dangerous)
}

func startRing(t *testing.T, r *ring, dangerous bool) *ring {
	t.Helper()
	// Paths of sockets are short.
	dir := testcluster.ShortDir(t)
	r.t, r.dir, r.hosts, r.log = t, dir, map[string]*setup.Daemon{}, &testtext.Buffer{}
	t.Cleanup(r.stop)
	r.start(dangerous)
	r.wait("together", func() bool { return r.views() == strings.Repeat(fmt.Sprint(r.names), len(r.names)) })
	r.wait("ready", r.ready)
	return r
}

// ready reports whether all daemons accept clients. They exchange the state of the groups before.
func (r *ring) ready() bool {
	for _, h := range r.hosts {
		c := admin.NewClient(h.AdminAddrs()[0], admin.DialOptions{})
		s, err := c.Status(r.t.Context())
		c.Close()
		if err != nil || !s.Ready {
			return false
		}
	}
	return true
}

func (r *ring) start(dangerous bool) {
	var ports []uint16
	for range r.names {
		ports = append(ports, testport.Addr(r.t).Port())
	}
	c := setup.Loopback("monitor "+r.dir, ports, func(i int) string { return r.names[i] })
	c.DangerousMonitor, c.Timers.Lookup = dangerous, 200*time.Millisecond
	c.Local.UnixSockets, c.Local.Listen, c.Local.RuntimeDir = []string{}, []string{"127.0.0.1:0"}, r.dir
	r.conf = c
	for i := range r.names {
		r.begin(i)
	}
	r.hasRun = true
}

func (r *ring) begin(i int) {
	c, name := r.conf, r.names[i]
	if r.apart {
		c.Local.RuntimeDir = filepath.Join(r.dir, name)
	}
	level := new(slog.LevelVar)
	log := slog.New(slog.NewTextHandler(r.log, &slog.HandlerOptions{Level: level})).With("proc", name)
	r.hosts[name] = testdaemon.OnSockets(r.t).Serve(c, i, log, func(hc *setup.Config) {
		hc.Admin.UseDefaultSocket(&c, i)
		hc.Admin.Level = level
		hc.NewCluster = !r.hasRun
	})
}

func (r *ring) stop() {
	for name, h := range r.hosts {
		h.Stop()
		<-h.Done()
		delete(r.hosts, name)
	}
}

// views is which daemons each daemon is with.
func (r *ring) views() string {
	var b strings.Builder
	for _, name := range r.names {
		h := r.hosts[name]
		if h == nil {
			continue
		}
		ps, err := h.Members(context.Background())
		if err != nil {
			return err.Error()
		}
		var names []string
		for _, p := range ps {
			names = append(names, p.Name)
		}
		fmt.Fprint(&b, names)
	}
	return b.String()
}

// wait waits until ok returns true.
func (r *ring) wait(what string, ok func() bool) {
	r.t.Helper()
	testwait.Until(r.t, ok, what, "\n", r.views, "\n", r.log)
}

func (r *ring) reach(admin ...string) Reach { return Reach{Dir: r.dir, Admin: admin} }

// client connects to a daemon and joins a group.
func (r *ring) client(daemon, name, group string) *client.Conn {
	r.t.Helper()
	c, err := client.Dial(r.t.Context(), r.hosts[daemon].ListenAddrs()[0].String(), client.WithName(name))
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { c.Close() })
	if err := c.Join(r.t.Context(), group); err != nil {
		r.t.Fatal(err)
	}
	return c
}

// run has a command write to a string.
func run(t *testing.T, f func(w io.Writer) error) string {
	t.Helper()
	var b bytes.Buffer
	if err := f(&b); err != nil {
		t.Fatalf("%v\n%s", err, b.String())
	}
	return b.String()
}

func code(err error) int {
	if e, ok := errors.AsType[*cli.ExitError](err); ok {
		return e.Code
	}
	if err != nil {
		return 1
	}
	return 0
}

// statusOf returns the full status of a report, without wrapped lines.
func statusOf(r *Report) string {
	var b strings.Builder
	writeStatus(&b, 1000, r)
	return b.String()
}

// rowOf returns the text of the last row with this key in a status. It is empty if there is no such row.
func rowOf(status, key string) (text string) {
	for line := range strings.Lines(status) {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line)+" ", key+" "); ok {
			text = strings.TrimSpace(rest)
		}
	}
	return text
}

// oneLine undoes the wrapping of lines.
func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// TestCommands drives three real daemons with the commands.
func TestCommands(t *testing.T) {
	r := newRing(t, true, "a", "b", "c")
	alice := r.client("a", "alice", "chat")
	r.client("b", "bob", "chat")
	carol := r.client("c", "carol", "chat")
	r.wait("joined", r.isComplete)
	r.testReports()
	r.testPartition(carol)
	r.testSettings()
	r.testSessions(alice)
	r.testEnds()
}

// chat returns the members of the group as daemons a and c see them.
func (r *ring) chat() string {
	var b bytes.Buffer
	for _, at := range []string{"a", "c"} {
		if err := Groups(r.t.Context(), r.reach(at), Output{}, "chat", &b); err != nil {
			return err.Error()
		}
	}
	return strings.Join(strings.FieldsFunc(b.String(), func(r rune) bool { return r == ' ' || r == '\n' }), " ")
}

// isComplete reports whether both see all members.
func (r *ring) isComplete() bool {
	return strings.Count(r.chat(), "#alice#a #bob#b #carol#c") == 2
}

// testReports reads status, members and groups.
func (r *ring) testReports() {
	t, ctx := r.t, r.t.Context()
	text := run(t, func(w io.Writer) error { return Status(ctx, r.reach("a"), Output{}, 0, w) })
	for _, want := range []string{"daemon a, version", "ready; operational (1 OP), groups stable (1 normal)", "3 daemons in 3 segments, representative a, accelerated ring",
		"members        a b c", "; reason: start", "sessions 1 of", "groups 1", "dangerous commands permitted"} {
		if !strings.Contains(text, want) && !strings.Contains(oneLine(text), want) {
			t.Errorf("status lacks %q:\n%s", want, text)
		}
	}
	// On a busy machine b and c come one after the other.
	joined := map[string]bool{}
	for _, m := range regexp.MustCompile(`; ([a-c ]+) joined ([a-c ]+); reason: `).FindAllStringSubmatch(oneLine(text), -1) {
		for _, name := range strings.Fields(m[1] + " " + m[2]) {
			joined[name] = true
		}
	}
	if !maps.Equal(joined, map[string]bool{"a": true, "b": true, "c": true}) {
		t.Errorf("status tells that %v joined:\n%s", joined, text)
	}
	text = run(t, func(w io.Writer) error { return Status(ctx, r.reach(), Output{}, 0, w) })
	if !regexp.MustCompile(`(?m)^a +ready .*\n^b +ready .*\n^c +ready .*\nlast change .* ago: ring .* of a b c;(?s:.*)reason:(?s:.*)\z`).MatchString(text) {
		t.Errorf("status of three:\n%s", text)
	}
	var reports []Report
	text = run(t, func(w io.Writer) error { return Status(ctx, r.reach("b"), Output{JSON: true}, 0, w) })
	if err := json.Unmarshal([]byte(text), &reports); err != nil || len(reports) != 1 || reports[0].Status.Order.DeliveredMessages == 0 || reports[0].Status.Clients.Sessions != 1 {
		t.Errorf("status in JSON: %v\n%s", err, text)
	}
	if s := reports[0].Status; s.Clients.ReadCalls == 0 || s.Clients.WriteCalls == 0 || s.Host.Wakeups == 0 || s.Host.PID != os.Getpid() || s.Host.CPU <= 0 {
		t.Errorf("no calls, wake-ups or CPU time in\n%s", text)
	}
	text = run(t, func(w io.Writer) error { return Members(ctx, r.reach("c"), Output{}, w) })
	if !regexp.MustCompile(`(?m)^a +1 +127\.0\.0\.1:\d+ +\S+a-\d+\.admin +representative\n^b .*\n^c +3 .*asked$`).MatchString(text) {
		t.Errorf("members:\n%s", text)
	}
	text = run(t, func(w io.Writer) error { return Groups(ctx, r.reach(), Output{}, "", w) })
	if !regexp.MustCompile(`(?m)^chat +3 +1$`).MatchString(text) {
		t.Errorf("groups:\n%s", text)
	}
	text = run(t, func(w io.Writer) error { return Groups(ctx, r.reach(), Output{}, "chat", w) })
	if !strings.Contains(text, "3 members, 1 of them at this daemon, view ") || !strings.Contains(text, "  #alice#a\n  #bob#b\n  #carol#c\n") {
		t.Errorf("group chat:\n%s", text)
	}
	if err := Groups(ctx, r.reach(), Output{}, "none", io.Discard); code(err) != 1 || !strings.Contains(err.Error(), `there is no group "none"`) {
		t.Errorf("a group that is not there: %v", err)
	}
}

// testPartition splits the views, and heals them.
func (r *ring) testPartition(carol *client.Conn) {
	t, ctx := r.t, r.t.Context()
	cut := map[string]int{"a": 1, "b": 1, "c": 2}
	text := run(t, func(w io.Writer) error { return Partition(ctx, r.reach("a"), Output{}, cut, time.Hour, false, w) })
	if strings.Count(text, "partitioned: a,b/c for 1h0m0s") != 3 {
		t.Errorf("partition:\n%s", text)
	}
	r.wait("cut", func() bool { return r.views() == "[a b][a b][c]" })
	r.wait("views split", func() bool {
		s := r.chat()
		return strings.Contains(s, "#alice#a #bob#b") && strings.HasSuffix(s, " #carol#c") && strings.Count(s, "#carol#c") == 1
	})
	for {
		ev, err := carol.Next(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if v, ok := ev.(*client.View); ok && slices.Equal(v.Members, []string{"#carol#c"}) {
			break // what the client has seen of it
		}
	}
	text = run(t, func(w io.Writer) error { return Status(ctx, r.reach("c"), Output{}, 0, w) })
	if !strings.Contains(text, "component 2 of a,b/c; ends in ") || !strings.Contains(oneLine(text), "left: a b; reason: ") {
		t.Errorf("status while cut:\n%s", text)
	}
	run(t, func(w io.Writer) error { return Heal(ctx, r.reach("a"), Output{}, w) })
	r.wait("healed", func() bool { return r.views() == "[a b c][a b c][a b c]" && r.isComplete() })
	if err := Partition(ctx, r.reach(), Output{}, map[string]int{"x": 1}, 0, false, io.Discard); code(err) != cli.ExitUsage || !strings.Contains(err.Error(), "use a, b, c") {
		t.Errorf("partition of a daemon that is not there: %v", err)
	}
}

// testSettings changes the windows and the log level.
func (r *ring) testSettings() {
	t, ctx := r.t, r.t.Context()
	all := r.reach()
	all.All = true
	n, m := 100, 30
	text := run(t, func(w io.Writer) error {
		return Set(ctx, all, Output{}, api.Settings{Window: &n, PersonalWindow: &m, LogLevel: "debug"}, w)
	})
	if strings.Count(text, "window 100, personal window 30, accelerated window 20, log level debug") != 3 {
		t.Errorf("set:\n%s", text)
	}
	if err := Set(ctx, r.reach("a"), Output{}, api.Settings{PersonalWindow: &[]int{500}[0]}, io.Discard); code(err) != cli.ExitUsage {
		t.Errorf("windows that do not fit: %v", err)
	}
	if err := Set(ctx, r.reach(), Output{}, api.Settings{LogLevel: "info"}, io.Discard); code(err) != cli.ExitUsage || !strings.Contains(err.Error(), "--all") {
		t.Errorf("set without saying where: %v", err)
	}
}

// testSessions lists clients, and closes the session of alice.
func (r *ring) testSessions(alice *client.Conn) {
	t, ctx := r.t, r.t.Context()
	text := run(t, func(w io.Writer) error { return Sessions(ctx, r.reach("a"), Output{}, w) })
	if !regexp.MustCompile(`(?m)^1 +#alice#a +open +Spread 4\.4\.0 +127\.0\.0\.1:\d+ .* 1 +$`).MatchString(text) {
		t.Errorf("sessions:\n%s", text)
	}
	native, err := client.Dial(ctx, "evensong://"+r.hosts["c"].ListenAddrs()[0].String(), client.WithName("olga"))
	if err != nil {
		t.Fatal(err)
	}
	defer native.Close()
	text = run(t, func(w io.Writer) error { return Sessions(ctx, r.reach("c"), Output{}, w) })
	if !regexp.MustCompile(`(?m)^2 +#olga#c +open +Evensong 1 +127`).MatchString(text) {
		t.Errorf("sessions:\n%s", text)
	}
	run(t, func(w io.Writer) error { return CloseSession(ctx, r.reach("a"), Output{}, 1, w) })
	for { // earlier output, and then the end
		if _, err := alice.Next(ctx); err != nil {
			break
		}
	}
	if err := CloseSession(ctx, r.reach("a"), Output{}, 1, io.Discard); code(err) != 1 || !strings.Contains(err.Error(), "there is no session 1") {
		t.Errorf("close again: %v", err)
	}
}

// testEnds drains b and terminates c.
func (r *ring) testEnds() {
	t, ctx := r.t, r.t.Context()
	// A drain waits for bob, and refuses later clients.
	ended := make(chan string)
	go func() {
		var b bytes.Buffer
		err := Drain(ctx, r.reach("b"), Output{}, DrainOptions{Deadline: time.Hour, Progress: true}, &b)
		ended <- fmt.Sprint(err, "\n", b.String())
	}()
	r.wait("draining", func() bool {
		c, err := net.Dial("tcp", r.hosts["b"].ListenAddrs()[0].String())
		if err == nil {
			c.Close()
		}
		return err != nil
	})
	text := run(t, func(w io.Writer) error { return Status(ctx, r.reach("b"), Output{}, 0, w) })
	if !strings.Contains(text, "not ready: draining: the daemon accepts no new clients") || !strings.Contains(text, " left, for ") {
		t.Errorf("status while draining:\n%s", text)
	}
	run(t, func(w io.Writer) error {
		return Drain(ctx, r.reach("b"), Output{}, DrainOptions{NoWait: true}, w)
	})
	if text := <-ended; !strings.HasPrefix(text, "<nil>") || !strings.Contains(text, " left, for ") || !strings.Contains(text, "drained and stopped: deadline reached; disconnected clients: 1 (#bob#b)") {
		t.Errorf("drain: %s", text)
	}
	<-r.hosts["b"].Done()
	if err := r.hosts["b"].Err(); err != nil {
		t.Errorf("a drained daemon ends with %v", err)
	}
	delete(r.hosts, "b")
	r.wait("b gone", func() bool { return r.views() == "[a c][a c]" })

	run(t, func(w io.Writer) error { return Terminate(ctx, r.reach("c"), Output{}, w) })
	<-r.hosts["c"].Done()
	if err := r.hosts["c"].Err(); !errors.Is(err, host.ErrTerminated) {
		t.Errorf("a terminated daemon ends with %v", err)
	}
	delete(r.hosts, "c")
	r.wait("c gone", func() bool { return r.views() == "[a]" })

	log := r.log.String()
	for _, want := range []string{`msg="admin command" proc=b`, "command=partition what=\"a,b/c for 1h0m0s\" result=done", "command=set", "command=session/1/close",
		"command=drain", "proc=c .*command=terminate result=done", "draining", "drained"} {
		if !regexp.MustCompile(want).MatchString(log) {
			t.Errorf("the log lacks %s", want)
		}
	}
	if left, _ := filepath.Glob(r.dir + "/*"); len(left) != 1 {
		t.Errorf("daemons that ended left their sockets: %v", left)
	}
}

// TestRefused: without DangerousMonitor the daemon refuses, exit status 5, and nothing happens.
func TestRefused(t *testing.T) {
	r := newRing(t, false, "a")
	ctx := t.Context()
	n := 100
	for name, f := range map[string]func(w io.Writer) error{
		"partition": func(w io.Writer) error {
			return Partition(ctx, r.reach(), Output{}, map[string]int{"a": 1}, 0, false, w)
		},
		"heal":      func(w io.Writer) error { return Heal(ctx, r.reach(), Output{}, w) },
		"terminate": func(w io.Writer) error { return Terminate(ctx, r.reach(), Output{}, w) },
		"set":       func(w io.Writer) error { return Set(ctx, r.reach(), Output{}, api.Settings{Window: &n}, w) },
		"close":     func(w io.Writer) error { return CloseSession(ctx, r.reach(), Output{}, 1, w) },
	} {
		r.log.Take()
		err := f(io.Discard)
		if code(err) != cli.ExitRefused || !strings.Contains(err.Error(), "DangerousMonitor = true") {
			t.Errorf("%s: %v, want exit status 5 and what to do", name, err)
		}
		if !strings.Contains(r.log.String(), "result=refused") {
			t.Errorf("%s: no line in the log: %s", name, r.log)
		}
	}
	if err := Set(ctx, r.reach(), Output{}, api.Settings{LogLevel: "warn"}, io.Discard); err != nil {
		t.Errorf("the log level is not dangerous: %v", err)
	}
	if r.views() != "[a]" {
		t.Errorf("after all: %s", r.views())
	}
}

// TestOutcomes: an equal refusal of several daemons appears once, and programs get values instead of sentences.
func TestOutcomes(t *testing.T) {
	r := newRing(t, false, "a", "b")
	ctx, all, n := t.Context(), r.reach(), 100
	all.All = true
	err := Set(ctx, all, Output{}, api.Settings{Window: &n}, io.Discard)
	if code(err) != cli.ExitRefused || !strings.HasPrefix(err.Error(), "daemons a, b: this daemon does not permit") || strings.Contains(err.Error(), "\n") {
		t.Errorf("refused twice: %v", err)
	}
	var outcomes []Outcome
	text := run(t, func(w io.Writer) error { return Set(ctx, all, Output{JSON: true}, api.Settings{LogLevel: "warn"}, w) })
	if err := json.Unmarshal([]byte(text), &outcomes); err != nil || len(outcomes) != 2 || outcomes[1].Settings == nil || outcomes[1].Settings.LogLevel != "warn" || *outcomes[1].Settings.Window < 1 {
		t.Errorf("settings: %v\n%s", err, text)
	}
	var members struct{ Daemon string }
	text = run(t, func(w io.Writer) error { return Members(ctx, r.reach("b"), Output{JSON: true}, w) })
	if err := json.Unmarshal([]byte(text), &members); err != nil || members.Daemon != "b" {
		t.Errorf("members: %v\n%s", err, text)
	}
}

// A command finds its daemons, or says why there are none.
func TestReach(t *testing.T) {
	dir := t.TempDir()
	for _, row := range []struct {
		reach Reach
		want  string
		code  int
	}{
		{Reach{Dir: dir}, "Start a daemon as this user", 1},
		{Reach{Dir: dir, Admin: []string{"x"}}, `"x" is not a daemon on this machine`, cli.ExitUsage},
		{Reach{Dir: dir, Admin: []string{dir + "/x.admin"}}, "no daemon answers at", 1},
		{Reach{Dir: dir, Admin: []string{"127.0.0.1:1"}, TokenFile: dir + "/none"}, "token file", 1},
		{Reach{Dir: dir, Admin: []string{"127.0.0.1:1"}, CAFile: dir + "/none"}, "none", 1},
	} {
		err := Status(t.Context(), row.reach, Output{}, 0, io.Discard)
		if code(err) != row.code || !strings.Contains(fmt.Sprint(err), row.want) {
			t.Errorf("%+v: %v (%d), want %q (%d)", row.reach, err, code(err), row.want, row.code)
		}
	}
}

// TestSaidOnce: the reason for a missing status appears in one place: in the error if there is only one daemon, else in
// the table.
func TestSaidOnce(t *testing.T) {
	dir := testcluster.ShortDir(t)
	const why = "check that the daemon is running"
	for _, row := range []struct {
		admin       []string
		table, errs int // how often each has the reason
	}{
		{[]string{dir + "/x.admin"}, 0, 1},
		{[]string{dir + "/x.admin", dir + "/y.admin"}, 2, 0},
	} {
		var b bytes.Buffer
		err := Status(t.Context(), Reach{Dir: dir, Admin: row.admin}, Output{}, 0, &b)
		table := strings.Join(strings.Fields(b.String()), " ") // the path decides where lines wrap
		if err == nil || strings.Count(table, why) != row.table || strings.Count(err.Error(), why) != row.errs {
			t.Errorf("%d daemons: error %v, output\n%s", len(row.admin), err, b.String())
		}
	}
}

// TestMembersSockets: members lists the admin sockets of this host, and none that belongs to another daemon of the same
// name.
func TestMembersSockets(t *testing.T) {
	r := newRing(t, false, "a", "b", "c")
	paths := map[string]string{}
	for _, s := range admin.Sockets(r.dir) {
		paths[s.Name] = s.Path
	}
	adminOf := func(reach Reach) map[string]string {
		t.Helper()
		var m api.Members
		if err := json.Unmarshal([]byte(run(t, func(w io.Writer) error { return Members(t.Context(), reach, Output{JSON: true}, w) })), &m); err != nil {
			t.Fatal(err)
		}
		found := map[string]string{}
		for _, x := range slices.Concat(m.Members, m.Missing) {
			found[x.Name] = x.Admin
		}
		return found
	}
	// By name, and by a path while the commands look elsewhere.
	for _, reach := range []Reach{r.reach("a"), {Dir: t.TempDir(), Admin: []string{paths["a"]}}} {
		if got := adminOf(reach); !maps.Equal(got, paths) {
			t.Errorf("%+v: %v, want %v", reach, got, paths)
		}
	}
	// Another cluster's daemon is where b was.
	other := newRing(t, false, "b")
	if err := os.Remove(paths["b"]); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(admin.Sockets(other.dir)[0].Path, paths["b"]); err != nil {
		t.Skip("no links on this system: ", err)
	}
	if got := adminOf(r.reach("a")); got["b"] != "" || got["c"] != paths["c"] {
		t.Errorf("with a foreign socket: %v", got)
	}
}

// Daemons of two clusters on one host share a name. A command by this name alone reaches neither, and a partition of
// all daemons within reach separates none.
func TestTwoClustersOfOneName(t *testing.T) {
	a, b := newRing(t, true, "x"), newRing(t, true, "x")
	var paths []string
	for _, r := range []*ring{a, b} {
		for _, s := range admin.Sockets(r.dir) {
			paths = append(paths, s.Path)
		}
	}
	// Both sockets in one directory, as if they had the same runtime directory.
	dir := t.TempDir()
	for _, p := range paths {
		if err := os.Symlink(p, filepath.Join(dir, filepath.Base(p))); err != nil {
			t.Skip("no links on this system: ", err)
		}
	}
	named := Reach{Dir: dir, Admin: []string{"x"}}
	for _, err := range []error{
		Terminate(t.Context(), named, Output{}, io.Discard),
		Set(t.Context(), named, Output{}, api.Settings{}, io.Discard),
	} {
		if code(err) != cli.ExitUsage || !strings.Contains(err.Error(), "several daemons") || !strings.Contains(err.Error(), "or --admin "+dir) {
			t.Errorf("by name: %v", err)
		}
	}
	err := Partition(t.Context(), Reach{Dir: dir}, Output{}, map[string]int{"x": 1}, time.Minute, false, io.Discard)
	if code(err) != cli.ExitUsage || !strings.Contains(err.Error(), "2 clusters") {
		t.Errorf("partition of everything: %v", err)
	}
	window := 70
	for what, err := range map[string]error{
		"set":       Set(t.Context(), Reach{Dir: dir, All: true}, Output{}, api.Settings{Window: &window}, io.Discard),
		"reload":    Reload(t.Context(), Reach{Dir: dir, All: true}, Output{}, io.Discard),
		"terminate": Terminate(t.Context(), Reach{Dir: dir, All: true}, Output{}, io.Discard),
	} {
		if code(err) != cli.ExitUsage || !strings.Contains(err.Error(), "2 clusters") || !strings.Contains(err.Error(), a.conf.Cluster) || !strings.Contains(err.Error(), b.conf.Cluster) {
			t.Errorf("%s --all: %v", what, err)
		}
	}
	run(t, func(w io.Writer) error {
		return Set(t.Context(), Reach{Admin: paths[:1]}, Output{}, api.Settings{}, w)
	})
}

func TestParseComponents(t *testing.T) {
	for text, want := range map[string]string{
		"a,b/c": "a,b/c", "a": "a", " a , b / c ": "a,b/c", "c/a/b": "c/a/b",
		"": "", "a,/b": "", "a//b": "", "a,a": "", "a/b,a": "",
	} {
		c, err := ParseComponents(text)
		if (err != nil) != (want == "") || err == nil && admin.ComponentsText(c) != want {
			t.Errorf("%q: %v, %v; want %q", text, c, err, want)
		}
	}
	if got := CompleteComponents("a,b/", []string{"a", "b", "c", "d"}); !slices.Equal(got, []string{"a,b/c", "a,b/d"}) {
		t.Errorf("continuations of a,b/: %q", got)
	}
}

// Differences between reports are about one daemon. They begin again after a restart.
func TestDeltas(t *testing.T) {
	w := NewWatcher(Reach{})
	report := func(id string, messages uint64) *Report {
		s := &api.Status{ID: id, Order: api.Order{DeliveredMessages: messages}}
		r := &Report{Status: s, when: time.Now()}
		w.compare([]*Report{r})
		return r
	}
	if d := report("a/1", 100).Delta; d != nil {
		t.Errorf("the first report of a: %+v", d)
	}
	if d := report("b/1", 5000).Delta; d != nil {
		t.Errorf("the first report of b: %+v", d)
	}
	if d := report("a/1", 130).Delta; d == nil || d.Messages != 30 {
		t.Errorf("the second report of a: %+v", d)
	}
	if d := report("b/1", 5001).Delta; d == nil || d.Messages != 1 {
		t.Errorf("the second report of b: %+v", d)
	}
	if d := report("a/2", 3).Delta; d != nil {
		t.Errorf("a after a restart: %+v", d)
	}
}

// TestClosedText: clients with a good-bye were not killed.
func TestClosedText(t *testing.T) {
	closed := map[string]uint64{"kill": 8, "gone": 1, "quota": 0}
	if got := counts(closedText(closed)); got != "gone 1, quit 8" {
		t.Error(got)
	}
	if closed["kill"] != 8 {
		t.Error("the API's names changed")
	}
}
