// SPDX-License-Identifier: Apache-2.0

package c_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
)

// TestChecks runs the cases of test/checks.c with each way to link, and under the sanitizers.
func TestChecks(t *testing.T) {
	testlong.Test(t, "the sanitizers of the C compiler")
	dir := build(t)
	lib := filepath.Join(dir, "build")
	for i, way := range []struct {
		name string
		args func(t *testing.T) []string
	}{
		{"static", func(*testing.T) []string { return []string{filepath.Join(lib, "libevensong.a")} }},
		{"shared", func(*testing.T) []string { return []string{"-L" + lib, "-Wl,-rpath," + lib, "-levensong"} }},
		{"address", func(t *testing.T) []string { return sanitized(t, dir, "address,undefined") }},
		{"thread", func(t *testing.T) []string { return sanitized(t, dir, "thread") }},
	} {
		t.Run(way.name, func(t *testing.T) {
			t.Parallel()
			var program string
			if i > 1 { // sanitizers need files of their own
				program = compile(t, dir, []string{"test/checks*.c"}, way.args(t)...)
			} else {
				program = compile(t, dir, nil, append(objects(t, dir, "test/checks*.c"), way.args(t)...)...)
			}
			unix, tcp := start(t)
			for _, server := range []string{unix, tcp} {
				t.Logf("%s\n%s", server, command(t, dir, []string{"SPREAD=" + server}, program))
			}
		})
	}
}

// TestArm64 runs the cases in an emulator.
func TestArm64(t *testing.T) {
	testlong.Test(t, "a compiler and an emulator for arm64")
	const compiler, emulator = "aarch64-linux-gnu-gcc", "qemu-aarch64"
	for _, p := range []string{compiler, emulator} {
		_, err := exec.LookPath(p)
		if err != nil {
			t.Skipf("It needs %s: %v", p, err)
		}
	}
	t.Parallel()
	dir := build(t)
	program := compileWith(t, compiler, dir, []string{"test/checks*.c", "src/*.c"})
	unix, tcp := start(t)
	for _, server := range []string{unix, tcp} {
		t.Log(command(t, dir, []string{"SPREAD=" + server}, emulator, "-L", "/usr/aarch64-linux-gnu", program))
	}
}

// TestLinks: a program that was linked with a library of the Spread toolkit runs unchanged, and its source compiles
// with the toolkit's file names.
func TestLinks(t *testing.T) {
	testlong.Test(t, "many runs of the C compiler")
	if runtime.GOOS != "linux" {
		t.Skip("shared libraries have other names here")
	}
	t.Parallel()
	dir := build(t)
	links, old := t.TempDir(), t.TempDir()
	command(t, dir, nil, "make", "links", "DIR="+links)
	_, tcp := start(t)
	names, sources := []string{"libspread", "libspread-core", "libtspread-core"}, "test/checks*.c"
	// The headers are the library's, so the object files would be the same.
	command(t, dir, nil, "sh", "-c", "cc -fsyntax-only "+strings.Join(cflags, " ")+" -I"+filepath.Join(links, "include")+" "+sources)
	link := func(args ...string) string {
		return compile(t, dir, nil, append(objects(t, dir, "test/checks*.c"), args...)...)
	}
	// Makefiles for the toolkit may name its second archive, too.
	link(filepath.Join(links, "lib", "libspread-core.a"), filepath.Join(links, "lib", "libspread-util.a"))
	// A program that is linked through the links starts with them.
	program := link("-L"+filepath.Join(links, "lib"), "-lspread")
	command(t, dir, []string{"SPREAD=" + tcp, "LD_LIBRARY_PATH=" + filepath.Join(links, "lib")}, program, "version")
	for _, name := range names {
		// The program is linked with a library that calls itself by the toolkit's name, then runs with the links.
		file := name + ".so.3"
		command(t, old, nil, "sh", "-c", "cc -shared -pthread -Wl,-soname,"+file+" -o "+file+" "+filepath.Join(dir, "build", "objects")+"/*.o")
		if err := os.Symlink(file, filepath.Join(old, name+".so")); err != nil {
			t.Fatal(err)
		}
		program := link("-L"+old, "-l"+strings.TrimPrefix(name, "lib"))
		command(t, dir, []string{"SPREAD=" + tcp, "LD_LIBRARY_PATH=" + filepath.Join(links, "lib")}, program, "version", "views", "flush_layer")
	}
}

// TestLinksOfMovedLibrary: the command finds the library beside itself. Without one it makes nothing.
func TestLinksOfMovedLibrary(t *testing.T) {
	testlong.Test(t, "a build of the C library")
	t.Parallel()
	dir, root := build(t), t.TempDir()
	command(t, dir, nil, "make", "install", "PREFIX=/usr", "DESTDIR="+filepath.Join(root, "first"))
	usr, links := filepath.Join(root, "moved"), filepath.Join(root, "links")
	if err := os.Rename(filepath.Join(root, "first", "usr"), usr); err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(usr, "bin", "evensong-links")
	if out := command(t, root, nil, program, "--help"); !strings.HasPrefix(out, "usage: ") {
		t.Errorf("--help prints %q", out)
	}
	command(t, root, nil, program, usr) // beside the library itself
	command(t, root, nil, program, links)
	for _, name := range []string{"include/sp.h", "include/fl.h", "lib/libspread.so.3", "lib/libspread.a", "lib/libevensong.so.1"} {
		if _, err := os.Stat(filepath.Join(links, name)); err != nil {
			t.Error(err)
		}
	}
	if err := os.RemoveAll(filepath.Join(usr, "include")); err != nil {
		t.Fatal(err)
	}
	none := filepath.Join(root, "none")
	out, err := interop.Command(t, program, none).CombinedOutput()
	if _, made := os.Stat(none); err == nil || made == nil || !strings.Contains(string(out), "sp.h is missing") {
		t.Errorf("without headers: %v, %s", err, out)
	}
}
