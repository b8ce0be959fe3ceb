// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/docs"
	"evensong/internal/testing/repolint/docscript"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
)

// TestDocuments runs the marked commands of all documents (package docscript). Each document has its own daemon "d",
// which EVENSONG_SERVER names. It has an empty directory with some certificates: the authority's (ca.crt), and with
// their keys those of that daemon (daemon.crt) and of the client alice (alice.crt). A daemon that the document starts
// gets free addresses instead of those of its file, and EVENSONG_ADMIN leads operators to it.
//
// A document for readers with a checkout runs in a copy of it, starts its own daemons, and gets free ports instead of
// its numbers. Building takes long, and so does the simulator. So such documents are long cases.
func TestDocuments(t *testing.T) {
	root := filepath.Join("..", "..")
	documents := []string{filepath.Join(root, "README.md")}
	err := filepath.WalkDir(filepath.Join(root, "docs"), func(path string, d fs.DirEntry, err error) error {
		if err == nil && filepath.Ext(path) == ".md" {
			documents = append(documents, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	blocks := 0
	for _, path := range documents {
		found, err := docscript.Blocks(testtext.ReadFile(t, path))
		if err != nil {
			t.Errorf("%s: %v", path, err)
		}
		if blocks += len(found); len(found) == 0 {
			continue
		}
		name, _ := filepath.Rel(root, path)
		t.Run(name, func(t *testing.T) {
			testlong.Case(t, slices.ContainsFunc(found, takesLong), "to build programs or to simulate clusters")
			t.Parallel()
			runDocument(t, found)
		})
	}
	if blocks == 0 {
		t.Error("no document has a marked block")
	}
}

// takesLong reports whether a block's document builds programs or simulates clusters.
func takesLong(b docscript.Block) bool {
	return b.Checkout || slices.ContainsFunc(b.Commands, func(c docscript.Command) bool { return strings.HasPrefix(c.Text, "evensong sim ") })
}

// errDone says that a command in the background has ended with status 0.
var errDone = errors.New("status 0")

// documentTime bounds the commands of one document. They may compile examples on a busy machine.
const documentTime = 4 * time.Minute

func runDocument(t *testing.T, blocks []docscript.Block) {
	dir := t.TempDir()
	env := append(os.Environ(), "NO_COLOR=1")
	var ports []string
	checkout := false
	for _, b := range blocks {
		checkout = checkout || b.Checkout
		for _, p := range b.Ports {
			ports = append(ports, p, strconv.Itoa(testport.Reserve(t)))
		}
	}
	free := strings.NewReplacer(ports...)
	if checkout {
		linkSource(t, dir)
		// A busy machine must not look like a crashed daemon.
		env = append(env, trimmed, "EVENSONG_TOKEN_TIMEOUT=3s", pauseVariable+"=100ms",
			envRuntimeDir+"="+filepath.Join(dir, "run"))
		copyProgram(t, dir)
	} else {
		env = append(env, envServer+"="+documentDaemon(t, dir), "EVENSONG_ADMIN=./admin")
	}
	ctx, cancel := context.WithTimeout(t.Context(), documentTime)
	defer cancel()
	type background struct {
		docscript.Block
		cmd   *exec.Cmd
		out   *testtext.Buffer
		ended context.Context // its cause is how the command ended
	}
	var waiting []background
	terminals := map[string]*terminal{}
	for _, b := range blocks {
		if b.At != "" {
			at := terminals[b.At]
			if at == nil {
				t.Fatalf("line %d: no terminal %q", b.Line, b.At)
			}
			for _, line := range b.Typed {
				if _, err := io.WriteString(at.in, free.Replace(line)+"\n"); err != nil {
					t.Fatalf("line %d: type %q: %v", b.Line, line, err)
				}
			}
			at.await(ctx, t, b.Line, replaceAll(free, b.Printed))
			continue
		}
		for i, c := range b.Commands {
			c.Text, c.Output = free.Replace(c.Text), replaceAll(free, c.Output)
			out := &testtext.Buffer{}
			text := c.Text
			if b.Interrupt {
				text = "exec " + text // else some shells die of Ctrl-C, too, and hide the command's status
			}
			cmd := exec.CommandContext(ctx, "sh", "-e", "-c", text)
			cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.Env = dir, out, out, env
			// A separate process group, like a terminal's for each command: Ctrl-C reaches the programs that the shell
			// started.
			cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
			cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
			if b.Daemon {
				cmd.Env = append(slices.Clip(env), "EVENSONG_BIND="+testport.Addr(t).String(), "EVENSONG_LISTEN=127.0.0.1:0",
					"EVENSONG_UNIX_SOCKET=none", "EVENSONG_ADMIN_SOCKET=./admin")
			}
			if strings.HasPrefix(c.Text, "go run ") { // with the packages that the program above has, too
				cmd.Env = append(slices.Clip(env), "CGO_ENABLED=0")
			}
			at := &terminal{out: out}
			if b.As != "" {
				in, err := cmd.StdinPipe()
				if err != nil {
					t.Fatal(err)
				}
				at.in, terminals[b.As] = in, at
			}
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			if b.Background {
				ended, end := context.WithCancelCause(context.Background())
				go func() { end(cmp.Or(cmd.Wait(), errDone)) }()
				waiting = append(waiting, background{b, cmd, out, ended})
				waiting[len(waiting)-1].Commands = []docscript.Command{c}
				if !awaitText(ended, out, free.Replace(b.Ready)) {
					t.Fatalf("line %d: %s: ended (%v) without %q in\n%s", c.Line, c.Text, context.Cause(ended), b.Ready, out.String())
				}
				if b.As != "" {
					at.await(ctx, t, c.Line, c.Output)
				}
				continue
			}
			want := 0
			if i == len(b.Commands)-1 {
				want = b.Status
			}
			judge(t, c, cmd.Wait(), want, out)
		}
	}
	for _, w := range slices.Backward(waiting) {
		if w.Interrupt {
			if err := syscall.Kill(-w.cmd.Process.Pid, syscall.SIGINT); err != nil {
				t.Errorf("line %d: Ctrl-C: %v", w.Line, err)
			}
		}
		c := w.Commands[0]
		if w.As != "" {
			c.Output = []string{"..."} // was compared where the document shows it
		}
		<-w.ended.Done()
		judge(t, c, context.Cause(w.ended), w.Status, w.out)
	}
	if checkout {
		checkStatic(t, filepath.Join(dir, "evensong"))
	}
}

// trimmed omits the directory from the compiler's output, so that copies of the checkout share the output.
const trimmed = "GOFLAGS=-trimpath"

// copied is the time of a program that no command has built. "go build" changes it, also if the program is up to date.
var copied = time.Unix(1e9, 0)

var built struct {
	sync.Once
	program []byte
	err     error
}

// copyProgram gives a checkout the program that its first command builds. There, "go build" finds it up to date, and
// does not link it again. All documents share one build, which also fills the cache of a fresh machine.
func copyProgram(t *testing.T, dir string) {
	program := filepath.Join(dir, "evensong")
	built.Do(func() {
		build := exec.Command("go", "build", "./cmd/evensong")
		build.Dir, build.Env = dir, append(os.Environ(), trimmed, "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			built.err = fmt.Errorf("%w: %s", err, out)
			return
		}
		built.program, built.err = os.ReadFile(program)
	})
	if built.err != nil {
		t.Fatal(built.err)
	}
	if err := errors.Join(os.WriteFile(program, built.program, 0o755), os.Chtimes(program, copied, copied)); err != nil {
		t.Fatal(err)
	}
}

// documentDaemon starts the daemon that a document talks to, puts its certificates into dir, and returns its address.
func documentDaemon(t *testing.T, dir string) string {
	ca := testcert.New(t)
	ca.File(dir)
	pair := ca.Sign(nil)
	pair.Files(t, dir, "daemon")
	ca.Named("alice").Files(t, dir, "alice")
	secure := &tls.Config{Certificates: []tls.Certificate{pair.TLS}, ClientCAs: ca.Pool, ClientAuth: tls.VerifyClientCertIfGiven}
	addr := testdaemon.Listening(t, daemon.Config{TLS: secure, Voters: []string{"d"}})
	return addr
}

// linkSource makes dir look like a checkout. What commands write there does not reach the real one.
func linkSource(t *testing.T, dir string) {
	root, err := filepath.Abs(filepath.Join("..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	entries, err := os.ReadDir(root)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") || !e.IsDir() && filepath.Ext(e.Name()) == "" {
			continue // Git's files; a program that a developer has built
		}
		if err := os.Symlink(filepath.Join(root, e.Name()), filepath.Join(dir, e.Name())); err != nil {
			t.Fatal(err)
		}
	}
}

// checkStatic requires that the document has built the program. On Linux, the program must need no C library of the
// machine.
func checkStatic(t *testing.T, path string) {
	if info, err := os.Stat(path); err != nil || info.ModTime().Equal(copied) {
		t.Errorf("no command has built the program: %v", err)
		return
	}
	if runtime.GOOS != "linux" {
		return
	}
	f, err := elf.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if libraries, err := f.ImportedLibraries(); err != nil || len(libraries) > 0 {
		t.Errorf("the program needs libraries: %v %v", libraries, err)
	}
}

func replaceAll(r *strings.Replacer, lines []string) []string {
	lines = slices.Clone(lines)
	for i := range lines {
		lines[i] = r.Replace(lines[i])
	}
	return lines
}

func judge(t *testing.T, c docscript.Command, err error, want int, out *testtext.Buffer) {
	t.Helper()
	status := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		status = exit.ExitCode()
	} else if err != nil && err != errDone {
		t.Fatal(err)
	}
	if status != want {
		t.Errorf("line %d: %s: exit status %d, want %d", c.Line, c.Text, status, want)
	}
	if diff := docscript.Match(c.Output, out.String()); diff != "" {
		t.Errorf("line %d: %s: %s", c.Line, c.Text, diff)
	}
}

// awaitText looks for a text in the output of a command until ctx ends.
func awaitText(ctx context.Context, o *testtext.Buffer, text string) bool {
	for !strings.Contains(o.String(), text) {
		select {
		case <-ctx.Done():
			return strings.Contains(o.String(), text)
		case <-time.After(5 * time.Millisecond):
		}
	}
	return true
}

// A terminal is a reader's terminal, with input for a command and its output.
type terminal struct {
	in   io.Writer
	out  *testtext.Buffer
	seen int // bytes that the document has shown
}

// await waits until these lines are printed, and requires them to be the next ones.
func (at *terminal) await(ctx context.Context, t *testing.T, line int, want []string) {
	t.Helper()
	for {
		text := at.out.String()[at.seen:]
		for end := 0; ; {
			if docscript.Match(want, text[:end]) == "" {
				at.seen += end
				return
			}
			next := strings.IndexByte(text[end:], '\n')
			if next < 0 {
				break
			}
			end += next + 1
		}
		select {
		case <-ctx.Done():
			t.Fatalf("line %d: %s", line, docscript.Match(want, text))
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// TestCommandsAreDocumented: the pages for users and operators have an example of each command.
func TestCommandsAreDocumented(t *testing.T) {
	var pages string
	for _, page := range []string{"commands.md", "operate.md"} {
		data, err := docs.Pages.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		pages += string(data)
	}
	for _, c := range newRootCommand().Commands() {
		if !c.Hidden && !regexp.MustCompile(`\bevensong `+c.Name()+`\b`).MatchString(pages) {
			t.Errorf("neither docs/commands.md nor docs/operate.md has an example of evensong %s", c.Name())
		}
	}
}
