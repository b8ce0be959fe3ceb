// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/cli"
	"evensong/internal/testing/testlong"
)

// TestMain lets more tests run at a time than there are processors: those that call t.Parallel mostly wait.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // "go test -parallel" takes precedence
	m.Run()
}

// TestOverTheRing: each daemon answers for all others, and accepts commands for them if its file permits it.
func TestOverTheRing(t *testing.T) {
	t.Parallel()
	r := newRing(t, true, "a", "b", "c")
	ctx := t.Context()
	r.client("b", "bob", "chat")
	a := admin.NewClient(r.hosts["a"].AdminAddrs()[0], admin.DialOptions{})
	defer a.Close()

	for _, name := range r.names {
		if s, err := a.On(name).Status(ctx); err != nil || s.Name != name || len(s.Members) != 3 {
			t.Errorf("status of %s: %v\n%+v", name, err, s)
		}
	}
	if s, err := a.On("b").Sessions(ctx, 0, 10); err != nil || len(s.Sessions) != 1 || s.Sessions[0].Name != "#bob#b" {
		t.Errorf("sessions of b: %v\n%+v", err, s)
	}
	if g, err := a.On("b").Group(ctx, "chat"); err != nil || g.Here != 1 {
		t.Errorf("the group at b: %v\n%+v", err, g)
	}
	if _, err := a.On("b").Group(ctx, "a/b?"); err == nil || !strings.Contains(err.Error(), `there is no group "a/b?"`) {
		t.Errorf("a group that is not there: %v", err)
	}
	if _, err := a.On("x").Status(ctx); err == nil || !strings.Contains(err.Error(), `there is no daemon "x"`) {
		t.Errorf("a daemon that is not there: %v", err)
	}

	all := func(path string) string {
		answers, err := a.All(ctx, path)
		if err != nil {
			t.Fatal(err)
		}
		var b strings.Builder
		for _, x := range answers {
			var s api.Status
			if x.Error != nil {
				fmt.Fprintf(&b, "%s: %v\n", x.Name, x.Error)
			} else if err := json.Unmarshal(x.Answer, &s); err != nil {
				fmt.Fprintf(&b, "%s: text %v\n", x.Name, strings.Contains(string(x.Answer), "evensong_"))
			} else {
				fmt.Fprintf(&b, "%s: %s\n", x.Name, s.Name)
			}
		}
		return b.String()
	}
	if got := all("/v1/status"); got != "a: a\nb: b\nc: c\n" {
		t.Errorf("status of all:\n%s", got)
	}
	if got := all("/metrics"); got != "a: text true\nb: text true\nc: text true\n" {
		t.Errorf("metrics of all:\n%s", got)
	}
	for _, path := range []string{"/v1/all/status", "/v1/daemons/a/status", "/v1/kv/main/m"} {
		if _, err := a.All(ctx, path); err == nil || strings.Contains(err.Error(), "no answer") {
			t.Errorf("%s of all: %v", path, err)
		}
	}

	if s, err := a.On("c").Set(ctx, api.Settings{LogLevel: "debug"}); err != nil || s.LogLevel != "debug" {
		t.Errorf("set at c: %v\n%+v", err, s)
	}
	if log := r.log.String(); !strings.Contains(log, `proc=c peer="uid `) || !strings.Contains(log, ` at daemon a" command=set`) {
		t.Errorf("the log of c does not name the operator:\n%s", log)
	}
	r.hosts["c"].Stop()
	<-r.hosts["c"].Done()
	delete(r.hosts, "c")
	r.wait("c gone", func() bool { return r.views() == "[a b][a b]" })
	if got := all("/v1/status"); !strings.HasPrefix(got, "a: a\nb: b\nc: daemon c is not connected: member stopped responding, ") {
		t.Errorf("status of all without c:\n%s", got)
	}
}

// A request to a process that ends fails, also if the next one of its name is there at once.
func TestRestartDuringRequest(t *testing.T) {
	t.Parallel()
	var r *ring
	pprof.Do(t.Context(), pprof.Labels("test", t.Name()), func(context.Context) { r = newRing(t, true, "a", "b") })
	a := admin.NewClient(r.hosts["a"].AdminAddrs()[0], admin.DialOptions{})
	defer a.Close()
	ended := make(chan error, 1)
	go func() {
		_, err := a.On("b").Drained(t.Context()) // it answers after a second
		ended <- err
	}()
	r.wait("the request at b", func() bool { return isRunning(t, "control.(*Control).Drained") })
	r.hosts["b"].Stop()
	<-r.hosts["b"].Done()
	r.begin(1)
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "restarted") && !strings.Contains(err.Error(), "not connected") {
		t.Errorf("got %v", err)
	}
}

// isRunning reports whether a goroutine with the test's name as its label is inside a function. Goroutines inherit
// labels, which tells the daemons of this test from those of parallel tests.
func isRunning(t *testing.T, function string) bool {
	t.Helper()
	var b strings.Builder
	if err := pprof.Lookup("goroutine").WriteTo(&b, 1); err != nil {
		t.Fatal(err)
	}
	for stack := range strings.SplitSeq(b.String(), "\n\n") {
		if strings.Contains(stack, `"`+t.Name()+`"`) && strings.Contains(stack, function) {
			return true
		}
	}
	return false
}

// Without a cluster key, any host can send datagrams to the daemons. So they take no commands from each other.
func TestNoCommandsOverAnOpenRing(t *testing.T) {
	t.Parallel()
	r := newRing(t, false, "a", "b")
	a := admin.NewClient(r.hosts["a"].AdminAddrs()[0], admin.DialOptions{})
	defer a.Close()
	if _, err := a.On("b").Status(t.Context()); err != nil {
		t.Error(err)
	}
	for name, do := range map[string]func(*admin.Client) error{
		"set": func(c *admin.Client) error {
			_, err := c.Set(t.Context(), api.Settings{LogLevel: "warn"})
			return err
		},
		"drain":     func(c *admin.Client) error { _, err := c.Drain(t.Context(), api.Drain{}); return err },
		"terminate": func(c *admin.Client) error { _, err := c.Terminate(t.Context()); return err },
	} {
		err := do(a.On("b"))
		if e, ok := errors.AsType[*api.Error](err); !ok || !e.Refused() || !strings.Contains(e.Next, "evensong config key") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if r.views() != "[a b][a b]" {
		t.Errorf("after all: %s", r.views())
	}
}

// TestThreeHosts: all commands work for the whole cluster from one host, without any flag about the others.
func TestThreeHosts(t *testing.T) {
	t.Parallel()
	r := startRing(t, &ring{names: []string{"a", "b", "c"}, apart: true}, true)
	ctx := t.Context()
	r.client("b", "bob", "chat")
	here := Reach{Dir: filepath.Join(r.dir, "a")}
	all, at := here, func(name string) Reach { x := here; x.Admin = []string{name}; return x }
	all.All = true

	const ready = "evensong_ready{daemon=\"a\"} 1\nevensong_ready{daemon=\"b\"} 1\nevensong_ready{daemon=\"c\"} 1\n"
	r.wait("ready", func() bool { // the daemons have exchanged the state of the groups
		return strings.Contains(run(t, func(w io.Writer) error { return Metrics(ctx, here, w) }), ready)
	})
	text := run(t, func(w io.Writer) error { return Status(ctx, all, Output{}, 0, w) })
	if !regexp.MustCompile(`(?m)^a +ready .*\n^b +ready .*\n^c +ready `).MatchString(text) {
		t.Errorf("status:\n%s", text)
	}
	// The status of one daemon also shows the cluster. Both fit a small terminal.
	text = run(t, func(w io.Writer) error { return Status(ctx, here, Output{}, 0, w) })
	if !regexp.MustCompile(`(?s)^daemon a, version .*\n\nDAEMON .*\na +ready .*\nb +ready .*\nc +ready `).MatchString(text) {
		t.Errorf("status of one:\n%s", text)
	}
	for line := range strings.Lines(text) {
		if columns := utf8.RuneCountInString(line) - 1; columns > 80 {
			t.Errorf("%d columns: %s", columns, line)
		}
	}
	if text = run(t, func(w io.Writer) error { return Status(ctx, at("b"), Output{}, 0, w) }); !strings.Contains(text, "daemon b, version") {
		t.Errorf("status of b:\n%s", text)
	}
	if text = run(t, func(w io.Writer) error { return Sessions(ctx, at("b"), Output{}, w) }); !strings.Contains(text, "#bob#b") {
		t.Errorf("sessions of b:\n%s", text)
	}
	if err := Status(ctx, at("x"), Output{}, 0, io.Discard); code(err) != cli.ExitUsage {
		t.Errorf("status of a daemon that is not there: %v", err)
	}
	text = run(t, func(w io.Writer) error { return Set(ctx, all, Output{}, api.Settings{LogLevel: "debug"}, w) })
	if strings.Count(text, "log level debug") != 3 {
		t.Errorf("set:\n%s", text)
	}

	cut := map[string]int{"a": 1, "b": 1, "c": 2}
	text = run(t, func(w io.Writer) error { return Partition(ctx, here, Output{}, cut, time.Hour, false, w) })
	if strings.Count(text, "partitioned: a,b/c for 1h0m0s") != 3 {
		t.Errorf("partition:\n%s", text)
	}
	r.wait("cut", func() bool { return r.views() == "[a b][a b][c]" })
	text = run(t, func(w io.Writer) error { return Partition(ctx, here, Output{}, cut, time.Hour, false, w) })
	if strings.Count(text, "partitioned: a,b/c for 1h0m0s") != 2 || !strings.Contains(text, "c  renews the partition") {
		t.Errorf("the same partition again:\n%s", text)
	}
	other := map[string]int{"a": 1, "b": 2, "c": 2}
	if err := Partition(ctx, here, Output{}, other, 0, false, io.Discard); err == nil || !strings.Contains(err.Error(), "another partition separates c") {
		t.Errorf("another partition: %v", err)
	}
	text = run(t, func(w io.Writer) error { return Heal(ctx, here, Output{}, w) })
	if strings.Count(text, "the partition has ended") != 3 {
		t.Errorf("heal:\n%s", text)
	}
	r.wait("healed", func() bool { return r.views() == "[a b c][a b c][a b c]" })

	text = run(t, func(w io.Writer) error { return Drain(ctx, at("c"), Output{}, DrainOptions{Deadline: time.Minute}, w) })
	if !strings.Contains(text, "drained and stopped: all clients have disconnected") {
		t.Errorf("drain:\n%s", text)
	}
	<-r.hosts["c"].Done()
	delete(r.hosts, "c")
	r.wait("c gone", func() bool { return r.views() == "[a b][a b]" })
	var b bytes.Buffer
	if err := Status(ctx, all, Output{}, 0, &b); code(err) != 1 || !strings.Contains(err.Error(), "1 of 3 daemons did not answer: c") || !strings.Contains(b.String(), "member shut down") {
		t.Errorf("status without c: %v\n%s", err, b.String())
	}
	// The daemons that are there can be changed.
	text = run(t, func(w io.Writer) error { return Set(ctx, all, Output{}, api.Settings{LogLevel: "info"}, w) })
	if strings.Count(text, "log level info") != 2 {
		t.Errorf("set:\n%s", text)
	}
}

// TestKeep: a command keeps a partition on both sides for longer than the lease, although it reaches only one side. The
// end of the command ends the partition.
func TestKeep(t *testing.T) {
	testlong.Test(t, "18 s for two leases")
	t.Parallel()
	k := startKeeping(t)
	for begin := time.Now(); time.Since(begin) < 2*keepLease; time.Sleep(10 * time.Millisecond) {
		if got := k.ring.views(); got != "[a b][a b][c]" {
			t.Fatalf("while the partition is kept: %s", got)
		}
	}
	k.stop()
	if err := <-k.done; err != nil {
		t.Error(err)
	}
	if got := k.ring.views(); got != "[a b c][a b c][a b c]" {
		t.Errorf("when the command has ended: %s", got)
	}
}

// TestKeepEndedByAnother: another operator can end a kept partition. That ends the command, too.
func TestKeepEndedByAnother(t *testing.T) {
	t.Parallel()
	k := startKeeping(t)
	run(t, func(w io.Writer) error { return Heal(t.Context(), k.here, Output{}, w) })
	if err := <-k.done; err != nil {
		t.Error(err)
	}
	if got := k.ring.views(); got != "[a b c][a b c][a b c]" {
		t.Errorf("after another operator has ended the partition: %s", got)
	}
}

// keepLease is how long a partition lasts after its command is gone. The command renews it after a third of that
// time, so a busy machine can delay a renewal by 6 s.
const keepLease = 9 * time.Second

// keeping is a command that keeps c apart from the other daemons.
type keeping struct {
	ring *ring
	here Reach
	stop func()
	done <-chan error
}

func startKeeping(t *testing.T) *keeping {
	r := startRing(t, &ring{names: []string{"a", "b", "c"}, apart: true}, true)
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	done := make(chan error, 1)
	k := &keeping{r, Reach{Dir: filepath.Join(r.dir, "a")}, cancel, done}
	go func() {
		done <- Partition(ctx, k.here, Output{}, map[string]int{"a": 1, "b": 1, "c": 2}, keepLease, true, io.Discard)
	}()
	r.wait("cut", func() bool { return r.views() == "[a b][a b][c]" })
	return k
}
