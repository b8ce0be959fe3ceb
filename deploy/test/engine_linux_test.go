// SPDX-License-Identifier: Apache-2.0

package test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"evensong/internal/testing/testcluster"
)

// The test program starts itself in two further roles, which these variables select.
const (
	envHost      = "EVENSONG_TEST_HOST"      // it runs the tests in a network and with mounts of its own
	envContainer = "EVENSONG_TEST_CONTAINER" // it enters the container that the variable describes
)

// patience bounds each wait.
const patience = 90 * time.Second

// notRun says why no container can run; empty: they can.
var notRun string

func TestMain(m *testing.M) {
	if spec := os.Getenv(envContainer); spec != "" {
		fmt.Fprintln(os.Stderr, "enter the container:", enter(spec))
		os.Exit(127)
	}
	_, noIP := exec.LookPath("ip")
	switch {
	case os.Getenv("EVENSONG_DIST") == "":
		notRun = "EVENSONG_DIST does not name the directory of a release"
	case os.Geteuid() != 0 || noIP != nil:
		notRun = "containers need root and iproute2"
	case os.Getenv(envHost) == "":
		runtime.LockOSThread() // Pdeathsig watches this thread
		cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), envHost+"=1"), os.Stdout, os.Stderr
		// With a PID namespace, the end of the tests ends all containers.
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL,
			Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS}
		if err := cmd.Run(); cmd.ProcessState == nil {
			notRun = "this system allows no namespaces: " + err.Error()
		} else {
			os.Exit(cmd.ProcessState.ExitCode())
		}
	default: // a /run of its own keeps the names of networks from the system
		if err := errors.Join(unix.Mount("tmpfs", "/run", "tmpfs", 0, ""), ip("", "link set lo up")); err != nil {
			panic(err)
		}
	}
	os.Exit(m.Run())
}

// image is the result of the Dockerfile.
type image struct {
	root            string
	uid, gid        int
	env             []string
	entrypoint, cmd []string
}

// build does what the Dockerfile says, with the release as its context.
func build(t *testing.T) *image {
	t.Helper()
	if notRun != "" {
		t.Skip("NOT RUN: " + notRun)
	}
	im, args := &image{root: t.TempDir()}, map[string]string{}
	check(t, os.Chmod(im.root, 0o755))
	for line := range strings.Lines(read(t, "../Dockerfile")) {
		line = os.Expand(strings.TrimSpace(line), func(name string) string { return args[name] })
		switch word, rest, _ := strings.Cut(line, " "); {
		case line == "", word == "#", word == "EXPOSE", line == "FROM scratch":
		case line == "ARG TARGETARCH":
			args[rest] = runtime.GOARCH
		case word == "ADD":
			source, target, _ := strings.Cut(rest, " ")
			found, _ := filepath.Glob(filepath.Join(os.Getenv("EVENSONG_DIST"), source))
			if len(found) != 1 {
				t.Fatalf("%s: the release has %q", line, found)
			}
			out, err := exec.Command("tar", "--numeric-owner", "-xzf", found[0], "-C", im.root+target).CombinedOutput()
			if err != nil {
				t.Fatalf("%s: %v: %s", line, err, out)
			}
		case word == "USER":
			_, err := fmt.Sscanf(rest, "%d:%d", &im.uid, &im.gid)
			if err != nil || im.uid == 0 || !strings.Contains(read(t, im.root+"/etc/passwd"), ":x:"+rest+":") {
				t.Fatalf("%s: want the numbers of the image's user", line)
			}
		case word == "ENV":
			im.env = append(im.env, strings.Fields(rest)...)
		case word == "ENTRYPOINT":
			check(t, json.Unmarshal([]byte(rest), &im.entrypoint))
		case word == "CMD":
			check(t, json.Unmarshal([]byte(rest), &im.cmd))
		default:
			t.Fatalf("the tests do not know %q", line)
		}
	}
	return im
}

// spec describes the view that a process in a container has.
type spec struct {
	Root, Hostname string
	ReadOnly       bool
	Mounts         []mount
	UID, GID       int
	Groups         []int
	Env, Args      []string
}

// mount shows a file or a directory of the host in a container.
type mount struct {
	Source, Target string
	ReadOnly       bool
}

// enter sets up the container of a spec, and replaces this process by its program. It returns only an error.
func enter(text string) error {
	runtime.LockOSThread() // no_new_privs belongs to a thread
	var s spec
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return err
	}
	bind := func(source, target string, readOnly bool) error {
		err := unix.Mount(source, target, "", unix.MS_BIND, "")
		if err == nil && readOnly {
			err = unix.Mount("", target, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "")
		}
		return err
	}
	mounts := append(s.Mounts, mount{Source: "/dev/null", Target: "/dev/null"})
	errs := []error{os.MkdirAll(s.Root+"/proc", 0o755)}
	for _, m := range mounts {
		errs = append(errs, mountPoint(m.Source, s.Root+m.Target))
	}
	errs = append(errs, bind(s.Root, s.Root, s.ReadOnly), unix.Mount("proc", s.Root+"/proc", "proc", 0, ""))
	for _, m := range mounts {
		errs = append(errs, bind(m.Source, s.Root+m.Target, m.ReadOnly))
	}
	errs = append(errs, unix.Sethostname([]byte(s.Hostname)), unix.Chroot(s.Root), unix.Chdir("/"),
		syscall.Setgroups(s.Groups), syscall.Setgid(s.GID), syscall.Setuid(s.UID),
		unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	const path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin" // of engines
	errs = append(errs, os.Setenv("PATH", path))
	program, err := exec.LookPath(s.Args[0])
	if err := errors.Join(append(errs, err)...); err != nil {
		return err
	}
	return syscall.Exec(program, s.Args, append(s.Env, "PATH="+path, "HOSTNAME="+s.Hostname))
}

// mountPoint creates a file or a directory, as the source is.
func mountPoint(source, target string) error {
	info, err := os.Stat(source)
	if err != nil {
		return err
	}
	if info.IsDir() {
		return os.MkdirAll(target, 0o755)
	}
	return errors.Join(os.MkdirAll(filepath.Dir(target), 0o755), os.WriteFile(target, nil, 0o644))
}

// directory creates a directory with an owner and a mode, and returns its path.
func directory(t *testing.T, uid, gid int, mode fs.FileMode) string {
	t.Helper()
	dir := t.TempDir()
	check(t, errors.Join(os.Chown(dir, uid, gid), os.Chmod(dir, mode)))
	return dir
}

// container runs a daemon.
type container struct {
	*testcluster.Process
	t    *testing.T
	spec spec
	addr string // also the name of its network namespace

	terminal bool // commands write to a terminal, as with "kubectl exec -t"
}

// run starts a container at a new address. Its process has the ID 1.
func (n *network) run(s spec) *container {
	t := n.t
	t.Helper()
	dir := t.TempDir()
	c := &container{t: t, addr: n.plug()}
	for name, text := range map[string]string{
		"hosts":       "127.0.0.1 localhost\n" + c.addr + " " + s.Hostname + "\n",
		"resolv.conf": "nameserver " + n.gateway + "\n" + n.resolver,
	} {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
		s.Mounts = append(s.Mounts, mount{filepath.Join(dir, name), "/etc/" + name, true})
	}
	c.spec = s
	c.Process = testcluster.Launch(t, c.command(context.Background(), s.Args))
	t.Cleanup(func() { c.stop(syscall.SIGKILL) })
	return c
}

func (c *container) command(ctx context.Context, args []string) *exec.Cmd {
	s := c.spec
	s.Args = args
	text, _ := json.Marshal(s) // has only plain fields
	self, _ := os.Executable() // an error shows at the start
	cmd := exec.CommandContext(ctx, "ip", "netns", "exec", c.addr, self)
	cmd.Env = []string{envContainer + "=" + string(text)}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS}
	return cmd
}

// stop ends the container by a signal, and removes its address. After SIGTERM, the daemon must end with status 0.
func (c *container) stop(signal syscall.Signal) {
	c.t.Helper()
	running := c.Cmd.Process.Signal(signal) == nil
	if !c.EndsWithin(30 * time.Second) { // the grace period of Kubernetes
		c.t.Fatalf("%s ignores the signal %v", c.spec.Hostname, signal)
	}
	if signal == syscall.SIGTERM && (!running || !c.Cmd.ProcessState.Success()) {
		c.t.Errorf("%s has ended with %v", c.spec.Hostname, c.Cmd.ProcessState)
	}
	_ = ip("", "netns del "+c.addr) // fails if the container has stopped before
}

// exec runs a command line in the container, and returns its output and exit status.
func (c *container) exec(line string) (string, int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	cmd := c.command(ctx, strings.Fields(line))
	run := (*exec.Cmd).CombinedOutput
	if c.terminal {
		run = onTerminal
	}
	out, err := run(cmd)
	if cmd.ProcessState == nil {
		c.t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// shows repeats a command until it has an exit status, and its output has all parts. A part that begins with ! must be
// missing. Runs of spaces and line feeds count as one space.
func (c *container) shows(line string, status int, parts ...string) {
	c.t.Helper()
	until(c.t, func() error {
		out, code := c.exec(line)
		flat := strings.Join(strings.Fields(out), " ")
		if code != status || slices.ContainsFunc(parts, func(p string) bool {
			p, absent := strings.CutPrefix(p, "!")
			return strings.Contains(flat, p) == absent
		}) {
			time.Sleep(200 * time.Millisecond) // a process costs more than a probe
			return fmt.Errorf("%s: want status %d and %q, got status %d and\n%s", line, status, parts, code, out)
		}
		return nil
	})
}

// until waits for try to succeed.
func until(t *testing.T, try func() error) {
	t.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(10 * time.Millisecond) {
		if err := try(); err == nil {
			return
		} else if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}
