// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// onTerminal runs the program with a terminal of 80 columns, and returns its output.
func onTerminal(t *testing.T, args ...string) string {
	t.Helper()
	person, program := openTerminal(t, 80)
	cmd := exec.CommandContext(testwait.Context(t), "evensong", args...)
	cmd.Stdout, cmd.Stderr = program, program
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	program.Close()
	out, _ := io.ReadAll(person) // it ends with an error when the program has closed the terminal
	_ = cmd.Wait()               // the output says more
	return strings.ReplaceAll(string(out), "\r", "")
}

// TestStatusOnTerminal: a terminal gets a summary of three real daemons. A pipe and -v get all fields.
func TestStatusOnTerminal(t *testing.T) {
	t.Setenv(envRuntimeDir, testcluster.ShortDir(t))
	testcluster.Launch(t, exec.Command("evensong", "dev", "--port", strconv.Itoa(testport.Reserve(t))))
	for _, args := range [][]string{{"status", "--admin", "a"}, {"status", "--all"}} {
		text := ""
		testwait.Until(t, func() bool {
			text = onTerminal(t, args...)
			return strings.Contains(text, "; complete at a b c")
		}, args, " shows complete data:\n", func() string { return text })
		t.Log("\n" + text)
		// On a busy machine, the daemons have stalls to report.
		if lines := strings.Count(text, "\n"); lines > 10 && !strings.Contains(text, "since start") {
			t.Errorf("%v: %d lines", args, lines)
		}
		if !strings.Contains(text, host.Version()) || strings.Contains(text, "aru") {
			t.Errorf("%v: want the version %s, and no details", args, host.Version())
		}
	}
	_, piped, _ := evensong("status", "--admin", "a")
	for how, text := range map[string]string{
		"pipe": piped, "-v": onTerminal(t, "status", "--admin", "a", "-v"), "--long": onTerminal(t, "status", "--all", "--long"),
	} {
		if !strings.Contains(text, "(1 OP)") || !strings.Contains(text, "my aru") {
			t.Errorf("%s: fields are missing in\n%s", how, text)
		}
	}
}

// TestLongNamesOnTerminal: only tables on a terminal have long names. Scripts get the short names.
func TestLongNamesOnTerminal(t *testing.T) {
	const long = "production-evensong-0"
	short := config.ShortName(long)
	t.Setenv(envRuntimeDir, testcluster.ShortDir(t))
	addr := "127.0.0.1:" + strconv.Itoa(testport.Reserve(t))
	testcluster.Launch(t, exec.Command("evensong", "serve", "--name", long, "--bind", addr, "--listen", addr,
		"--unix-socket", "none"))
	members := func() string { return onTerminal(t, "members") }
	testwait.Until(t, func() bool { return strings.Contains(members(), long) }, "the long name in\n", members)
	for _, args := range [][]string{{"members"}, {"status"}, {"status", "--admin", long}, {"events"}} {
		_, out, _ := evensong(args...)
		if !strings.Contains(out, short) || strings.Contains(out, long) {
			t.Errorf("%v in a pipe: want only the short name in\n%s", args, out)
		}
	}
	if out := onTerminal(t, "members", "-o", "json"); !strings.Contains(out, `"name": "`+short) {
		t.Errorf("want the short name in\n%s", out)
	}
}

// TestStatusCheck: both checks fail without a quorum, in each format and by each way to a daemon. The plain status does
// not.
func TestStatusCheck(t *testing.T) {
	dir := testcluster.ShortDir(t)
	t.Setenv(envRuntimeDir, dir)
	token := testtext.TempFile(t, "token", strings.Repeat("0123456789abcdef", 2))
	address := func() string { return "127.0.0.1:" + strconv.Itoa(testport.Reserve(t)) }
	peers := map[string]string{"a": address(), "b": address()}
	serve := func(name string, more ...string) {
		args := []string{"serve", "--name", name, "--bind", peers[name], "--listen", peers[name],
			"--unix-socket", "none", "--peer", "a=" + peers["a"], "--peer", "b=" + peers["b"],
			"--data-voters", "a,b", "--state-dir", t.TempDir()}
		testcluster.Launch(t, exec.Command("evensong", append(args, more...)...))
	}
	await := func(status int, text string, args ...string) {
		t.Helper()
		for ctx := testwait.Context(t); ; time.Sleep(50 * time.Millisecond) {
			code, out, errs := evensong(append([]string{"status"}, args...)...)
			isPrinted := out != "" && (!slices.Contains(args, "json") || json.Valid([]byte(out)))
			if code == status && isPrinted && strings.Contains(errs, text) {
				return
			}
			if ctx.Err() != nil {
				t.Fatalf("%v: status %d, want %d and %q\n%s%s", args, code, status, text, out, errs)
			}
		}
	}
	tcp := address()
	ways := [][]string{nil, {"-o", "json"}, {"--admin", "a"}, {"--admin", tcp, "--admin-token-file", token}}
	serve("a", "--admin-listen", tcp, "--admin-token-file", token)
	for _, way := range ways {
		await(0, "", way...)
		await(1, "a: updates are waiting", append(way, "--check")...)
		await(1, "a cannot commit", append(way, "--check-commits")...)
	}
	serve("b")
	for _, way := range append(ways, []string{"--all"}) {
		await(0, "", append(way, "--check")...)
		await(0, "", append(way, "--check-commits")...)
	}
	for _, repeats := range []string{"--watch", "--interval=1s"} {
		if code, _, errs := evensong("status", "--check", repeats); code != 2 {
			t.Errorf("%s: status %d: %s", repeats, code, errs)
		}
	}
}

// A membership change makes a daemon unready for a moment. The check neither fails for that, nor prints it.
func TestStatusCheckLooksAgain(t *testing.T) {
	var hasAnswered atomic.Bool
	daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s := api.Status{Name: "a"}
		if r.URL.Path == "/v1/status" && !hasAnswered.Swap(true) {
			s.NotReady = "the membership is changing"
		}
		w.Header().Set("Content-Type", "application/json")
		if err := json.NewEncoder(w).Encode(s); err != nil {
			t.Error(err)
		}
	}))
	defer daemon.Close()
	code, out, errs := evensong("status", "--check", "--admin", daemon.Listener.Addr().String())
	if code != 0 || out == "" || strings.Contains(out, "changing") {
		t.Errorf("status %d\n%s%s", code, out, errs)
	}
}
