// SPDX-License-Identifier: Apache-2.0

// Package python_test runs the tests of the Python client against real daemons.
package python_test

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/testing/interop"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
)

// executable is the interpreter itself. The python3 of a version manager is a script that looks for it each time.
var executable = sync.OnceValues(func() (string, error) {
	const script = "import sys; assert sys.version_info >= (3, 9), 'too old'; print(sys.executable)"
	out, err := exec.Command("python3", "-c", script).Output()
	return strings.TrimSpace(string(out)), err
})

// interpreter returns the path of Python. It skips the test on machines without one. A run of long tests fails there.
func interpreter(t testing.TB) string {
	t.Helper()
	path, err := executable()
	testlong.Need(t, "python3, version 3.9 or later", err)
	return path
}

// interpreters returns a program for each supported version of Python that is in the PATH, or installed by pyenv.
func interpreters(t testing.TB) map[string]string {
	t.Helper()
	const script = "import ssl, sys; assert sys.version_info >= (3, 9); print('%d.%d' % sys.version_info[:2])"
	candidates := []string{interpreter(t)}
	folders := append(filepath.SplitList(os.Getenv("PATH")), os.ExpandEnv("$HOME/.pyenv/versions/*/bin"))
	for _, folder := range folders {
		for _, name := range []string{"python3.9", "python3.[1-9][0-9]"} {
			found, _ := filepath.Glob(filepath.Join(folder, name))
			if filepath.Base(folder) != "shims" { // those scripts are slow, and fail for the inactive versions
				candidates = append(candidates, found...)
			}
		}
	}
	programs := map[string]string{}
	for _, program := range candidates {
		if programs[strings.TrimPrefix(filepath.Base(program), "python")] != "" {
			continue
		}
		version, err := interop.Command(t, program, "-S", "-c", script).Output()
		if err == nil {
			programs[strings.TrimSpace(string(version))] = program
		}
	}
	return programs
}

// python returns a command that runs Python. It writes nothing beside the source (-B), and it has no packages of the
// machine (-S), because the client needs only the standard library.
func python(t testing.TB, args ...string) *exec.Cmd {
	t.Helper()
	return interop.Command(t, interpreter(t), append([]string{"-B", "-S"}, args...)...)
}

// TestUnits runs the client's own tests: captures, made-up daemons, and sessions at three real daemons and at one.
func TestUnits(t *testing.T) {
	testlong.Test(t, "many Python processes")
	ca, dir := testcert.New(t), t.TempDir()
	ca.File(dir)
	ca.Named("alice").Files(t, dir, "alice")
	testcert.New(t).Named("mallory").Files(t, dir, "mallory")
	pair := ca.Sign(nil)
	secure := func(required bool) string {
		loopback := netip.MustParseAddrPort("127.0.0.1:0")
		cfg := daemon.Config{Name: "t", Voters: []string{"t"}, Cluster: t.Name() + fmt.Sprint(required), Bind: loopback, Listen: []netip.AddrPort{loopback}, TLSRequired: required,
			TLS: &tls.Config{Certificates: []tls.Certificate{pair.TLS}, ClientCAs: ca.Pool, ClientAuth: tls.VerifyClientCertIfGiven}}
		if required {
			cfg.TLS.ClientAuth, cfg.AccessRules, cfg.AccessDeny = tls.RequireAndVerifyClientCert, "allow all cert=alice", true
		}
		d := testdaemon.OnSockets(t).WithDefaultTimers().Start(cfg)
		return d.ListenAddrs()[0].String()
	}
	alone := testdaemon.OnSockets(t).WithDefaultTimers().Start(daemon.Config{Name: "a", Voters: []string{"a", "b", "c"}})
	files, err := filepath.Glob("test_*.py")
	if err != nil || len(files) == 0 {
		t.Fatal("no tests: ", err)
	}
	// The programs mostly wait, so all run at once. With t.Parallel, only as many would run as there are processors.
	var started []func()
	var withTLS string
	start := func(name, program, module string, addrs []string) {
		cmd := interop.Command(t, program, "-B", "-S", "-W", "error", "-m", "unittest", "-v", module)
		cmd.Env = append(os.Environ(), "EVENSONG_DAEMONS="+strings.Join(addrs, ","), "EVENSONG_TLS="+withTLS,
			"EVENSONG_MINORITY="+alone.ListenAddrs()[0].String())
		var out bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, &out
		err := cmd.Start()
		if err != nil {
			t.Fatal(err)
		}
		started = append(started, func() {
			t.Run(module+", "+name, func(t *testing.T) {
				err := cmd.Wait()
				if err != nil {
					t.Fatalf("%v\n%s", err, out.String())
				}
				if strings.Contains(out.String(), "skipped") {
					t.Errorf("a test was skipped:\n%s", out.String())
				}
			})
		})
	}
	var addrs []string
	for _, daemons := range []int{3, 1} {
		_, addrs = interop.Cluster(t, daemons)
		withTLS = dir + "," + secure(false) + "," + secure(true) // the two runs of a test would share names and groups
		for _, file := range files {
			if file != "test_signals.py" {
				start(fmt.Sprint("daemons ", daemons), interpreter(t), strings.TrimSuffix(file, ".py"), addrs)
			}
		}
	}
	for version, program := range interpreters(t) { // the versions handle signals at different steps
		start("Python "+version, program, "test_signals", addrs)
	}
	for _, wait := range started {
		wait()
	}
}

// TestTogether has Python and Go members in one group.
func TestTogether(t *testing.T) {
	testlong.Test(t, "many Python processes")
	interpreter(t) // it may skip this test, but not from inside a subtest
	interop.Run(t, true, func(args ...string) *exec.Cmd { return python(t, append([]string{"member.py"}, args...)...) })
}

// TestSimple runs the simplest program.
func TestSimple(t *testing.T) {
	_, addrs := interop.Cluster(t, 1)
	cmd := python(t, "../../examples/simple/simple.py", addrs[0])
	cmd.Stdin = strings.NewReader("good evening\n")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	view, message := strings.Index(string(out), "View(group='simple_group'"), strings.Index(string(out), "data=b'good evening'")
	if view < 0 || message < view {
		t.Errorf("want the own view, then the own line:\n%s", out)
	}
}

// TestSimpleMistakes: common mistakes give one line with advice, without a traceback.
func TestSimpleMistakes(t *testing.T) {
	testlong.Test(t, "many Python processes")
	_, addrs := interop.Cluster(t, 1)
	taken, err := client.Dial(t.Context(), addrs[0], client.WithName("taken"))
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for _, tt := range []struct {
		args []string
		want string
	}{
		{[]string{"unix:" + testcluster.ShortDir(t) + "/none"}, "cannot connect: there is no socket"},
		{[]string{"localhost"}, "use 4803@localhost"},
		{[]string{addrs[0], "taken"}, "the name is in use at this daemon: choose another"},
		{[]string{addrs[0]}, "no line to send"},
		{[]string{"--verbose"}, "see --help"},
		{[]string{addrs[0], "alice", "hello"}, "see --help"},
	} {
		cmd := python(t, append([]string{"../../examples/simple/simple.py"}, tt.args...)...)
		var stderr strings.Builder
		cmd.Stderr = &stderr
		err := cmd.Run()
		if got := stderr.String(); err == nil || !strings.HasPrefix(got, "simple: ") || !strings.Contains(got, tt.want) || strings.Count(got, "\n") != 1 {
			t.Errorf("%q: %v, %q; want one line with %q", tt.args, err, got, tt.want)
		}
	}
	cmd := python(t, "../../examples/simple/simple.py", "--help")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "[ADDRESS [NAME]]") {
		t.Errorf("--help: %v\n%s", err, out)
	}
}
