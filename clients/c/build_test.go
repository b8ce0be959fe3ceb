// SPDX-License-Identifier: Apache-2.0

// Package c_test builds the C library and runs programs with it against real daemons.
package c_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"evensong/daemon"
	"evensong/internal/testing/interop"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testport"
)

// needs skips a test on machines that lack one of the programs. A run of long tests fails there.
func needs(t *testing.T, programs ...string) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("the C library needs a Unix system")
	}
	for _, p := range programs {
		_, err := exec.LookPath(p)
		testlong.Need(t, p, err)
	}
}

// command runs a program in a folder and returns its output. It must succeed.
func command(t *testing.T, dir string, env []string, name string, args ...string) string {
	t.Helper()
	cmd := interop.Command(t, name, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// A library is a copy of this folder in which make has built everything.
var library = struct {
	sync.Mutex
	dir     string
	objects map[string][]string // see objects
}{objects: map[string][]string{}}

func TestMain(m *testing.M) {
	status := m.Run()
	if library.dir != "" {
		os.RemoveAll(library.dir)
	}
	os.Exit(status)
}

// build returns the folder of the library.
func build(t *testing.T) string {
	t.Helper()
	needs(t, "make", "cc", "ar", "ranlib")
	library.Lock()
	defer library.Unlock()
	if library.dir != "" {
		return library.dir
	}
	dir, err := os.MkdirTemp("", "evensong-c-")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"include", "src", "test"} {
		if err := os.CopyFS(filepath.Join(dir, name), os.DirFS(name)); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"Makefile", "links.sh"} {
		data, err := os.ReadFile(name)
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), data, 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	warnings := "-Wall -Wextra -Wpedantic -Wshadow -Wconversion"
	if testlong.Enabled(t) { // a new warning of a stranger's compiler must not fail a plain go test
		warnings += " -Werror"
	}
	command(t, dir, nil, "make", "WARNINGS="+warnings)
	library.dir = dir
	return dir
}

// sanitizers returns the flags for sanitizers, such as "address,undefined". They end a program at the first finding.
func sanitizers(kinds string) []string {
	return []string{"-fsanitize=" + kinds, "-fno-sanitize-recover=all"}
}

// sanitized returns arguments for compile that link the library under sanitizers.
func sanitized(t *testing.T, dir, kinds string) []string {
	t.Helper()
	library.Lock()
	defer library.Unlock()
	archive, flags := filepath.Join(dir, kinds, "libevensong.a"), sanitizers(kinds)
	if _, err := os.Stat(archive); err != nil {
		if err := os.Mkdir(filepath.Dir(archive), 0o755); err != nil {
			t.Fatal(err)
		}
		command(t, filepath.Dir(archive), nil, "sh", "-c", "cc -std=c11 -D_DEFAULT_SOURCE -O1 -g -pthread "+strings.Join(flags, " ")+" -c ../src/*.c && ar rc libevensong.a *.o")
	}
	return append(flags, archive)
}

// objects compiles the files of a pattern, such as test/checks*.c, and returns the object files. Programs with the same
// flags share them.
func objects(t *testing.T, dir, pattern string, flags ...string) []string {
	t.Helper()
	library.Lock()
	defer library.Unlock()
	line := "cc " + strings.Join(slices.Concat(cflags, flags), " ") + " -I../include/evensong -c ../" + pattern
	if library.objects[line] == nil {
		made, err := os.MkdirTemp(dir, "objects-")
		if err != nil {
			t.Fatal(err)
		}
		command(t, made, nil, "sh", "-c", line)
		found, err := filepath.Glob(filepath.Join(made, "*.o"))
		if err != nil || len(found) == 0 {
			t.Fatalf("no object files: %v", err)
		}
		library.objects[line] = found
	}
	return slices.Clone(library.objects[line])
}

// cflags are for programs, not for the library.
var cflags = []string{"-std=gnu11", "-Wall", "-Wextra", "-Werror", "-pthread", "-O1", "-g"}

// compile makes a program of files in the library's folder, and returns its path. The headers are the library's, unless
// an argument names others.
func compile(t *testing.T, dir string, files []string, args ...string) string {
	t.Helper()
	return compileWith(t, "cc", dir, files, args...)
}

func compileWith(t *testing.T, compiler, dir string, files []string, args ...string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "program")
	list := append(slices.Clone(cflags), "-o", program)
	for _, pattern := range files {
		found, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil || len(found) == 0 {
			t.Fatalf("no file %s: %v", pattern, err)
		}
		list = append(list, found...)
	}
	if !slices.ContainsFunc(args, func(a string) bool { return strings.HasPrefix(a, "-I") }) {
		list = append(list, "-I"+filepath.Join(dir, "include", "evensong"))
	}
	command(t, dir, nil, compiler, append(list, args...)...)
	return program
}

// number returns a number for the socket /tmp/NUMBER. It is the number of a TCP port that this test holds, so no other
// test has it.
func number(t *testing.T) string {
	t.Helper()
	held := testport.Listen(t)
	return fmt.Sprint(held.Addr().(*net.TCPAddr).Port)
}

// start starts a daemon. Its addresses are as SP_connect wants them: for the Unix socket, and for TCP.
func start(t *testing.T) (unix, tcp string) {
	t.Helper()
	unix = number(t)
	d := testdaemon.OnSockets(t).Start(daemon.Config{Unix: []string{"/tmp/" + unix}})
	return unix, fmt.Sprintf("%d@127.0.0.1", d.ListenAddrs()[0].Port())
}
