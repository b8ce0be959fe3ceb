// SPDX-License-Identifier: Apache-2.0

// Release builds a release of Evensong from the commit that is checked out: programs, packages and checksums. From the
// root of the repository:
//
//	go run ./release
//
// The files are in dist afterwards. They depend only on the commit, the version of Go and the C compiler: neither the
// time nor the directory changes a byte. The version is that of the source, unless -version names another.
// With -module HOST/PATH, it only makes a tagged copy of the source, which go get can fetch under that path.
package main

import (
	"bytes"
	"cmp"
	"context"
	"debug/elf"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin/simui"
	"evensong/internal/shared/version"
	"evensong/release/source"
)

func main() {
	dir := flag.String("o", "", "write to `DIR`, in place of an earlier release (default: dist in the repository)")
	only := flag.String("only", "", "build for these `SYSTEMS` only, such as linux/amd64,darwin/arm64")
	number := flag.String("version", version.Number, "call the release `VERSION`, such as 1.0.0-rc1")
	module := flag.String("module", "", "build nothing, but make a git repository of the source as the module `HOST/PATH`")
	flag.Parse()
	var err error
	switch {
	case *module == "":
		err = release(*dir, *only, *number)
	case *only != "":
		err = errors.New("-module builds no program: leave out -only")
	default:
		err = moduleCopy(*dir, *module, *number)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// A target is a system that a release has an archive for.
type target struct {
	system, arch string
	packages     bool // deb, rpm, a root file system and the C library, too
}

var targets = []target{
	{"linux", "amd64", true},
	{"linux", "arm64", true},
	{"darwin", "arm64", false},
	{"windows", "amd64", false},
	{"freebsd", "amd64", false},
}

func (t target) String() string { return t.system + "/" + t.arch }

// program is the name of the program file.
func (t target) program() string {
	if t.system == "windows" {
		return "evensong.exe"
	}
	return "evensong"
}

// environment is the environment of the go command for t. Settings of this machine must not change a release.
// Without the workspace, the program has the same dependencies as after go install of a published copy.
func (t target) environment() []string {
	return append(os.Environ(), "CGO_ENABLED=0", "GOOS="+t.system, "GOARCH="+t.arch,
		"GOFLAGS=", "GOEXPERIMENT=", "GOAMD64=v1", "GOWORK=off")
}

// A build is one run of this program.
type build struct {
	commit  string
	time    time.Time // of the commit: every file in an archive has it
	version string    // without v, as packages want it: 0.1.0 or 0.1.0~rc1
	work    string    // temporary directory of the run
	source  string    // directory with the files of the commit
	out     string    // temporary directory for the files of the release
	dist    string    // directory that gets them at the end
	page    []byte    // the simulator
}

// prepare writes the source of the commit, with its version, to the directory work.
func prepare(work, dist, version string) (*build, error) {
	if !plainVersion.MatchString(version) {
		return nil, fmt.Errorf("version %q: write it like 0.1.0 or 0.1.0-rc1", version)
	}
	root, err := output("", "git", "rev-parse", "--show-toplevel")
	if err != nil {
		return nil, err
	}
	b := &build{work: work, source: filepath.Join(work, "source"), out: filepath.Join(work, "out")}
	b.dist = cmp.Or(dist, filepath.Join(root, "dist"))
	if err := b.read(root); err != nil {
		return nil, err
	}
	if err := source.Export(root, b.commit, b.source); err != nil {
		return nil, err
	}
	b.version = strings.ReplaceAll(version, "-", "~") // packagers sort 0.1.0~rc1 below 0.1.0
	text := "v" + version + " " + b.commit + "\n"
	return b, write(filepath.Join(b.source, "internal", "shared", "version", "version.txt"), []byte(text), 0o644)
}

func release(out, only, version string) error {
	for name := range strings.SplitSeq(only, ",") {
		if only != "" && !slices.ContainsFunc(targets, func(t target) bool { return t.String() == name }) {
			return fmt.Errorf("unknown system %q: choose from %v", name, targets)
		}
	}
	work, err := os.MkdirTemp("", "evensong-release-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	b, err := prepare(work, out, version)
	if err != nil {
		return err
	}
	if _, err := earlier(b.dist); err != nil { // before minutes of work
		return err
	}
	fmt.Printf("evensong %s, commit %s, %s\n", b.version, b.commit[:12], runtime.Version())

	if err := b.simulator(); err != nil {
		return err
	}
	// The program itself writes its completions and man pages, so one is built for this machine.
	here := target{system: runtime.GOOS, arch: runtime.GOARCH}
	native := filepath.Join(work, "native", here.program())
	if err := b.compile(here, native); err != nil {
		return err
	}
	extras, err := b.extras(native, filepath.Join(work, "extras"))
	if err != nil {
		return err
	}
	for _, t := range targets {
		if only != "" && !strings.Contains(","+only+",", ","+t.String()+",") {
			continue
		}
		program := native
		if t.String() != here.String() {
			program = filepath.Join(work, t.system+"-"+t.arch, t.program())
			if err := b.compile(t, program); err != nil {
				return err
			}
		}
		if err := b.archive(t, program, extras); err != nil {
			return err
		}
		if t.packages {
			if err := errors.Join(b.packages(t, program, extras), b.library(t)); err != nil {
				return err
			}
		}
	}
	return publish(b.out, b.dist)
}

// simulator builds the simulator's page, which each program then contains.
func (b *build) simulator() (err error) {
	fmt.Println("building the simulator")
	b.page, err = simui.Build(context.Background(), filepath.Join(b.source, "internal", "admin", "simui"), b.work)
	if err != nil {
		return fmt.Errorf("simulator: %w", err)
	}
	return write(filepath.Join(b.source, filepath.FromSlash(simui.Released)), b.page, 0o644)
}

// read finds out what git knows of the commit.
func (b *build) read(root string) error {
	head, err := output(root, "git", "show", "--no-patch", "--format=%H %ct", "HEAD")
	if err != nil {
		return err
	}
	var seconds int64
	_, err = fmt.Sscan(head, &b.commit, &seconds)
	if err != nil {
		return err
	}
	b.time = time.Unix(seconds, 0).UTC()
	if changes, err := output(root, "git", "status", "--porcelain"); err == nil && changes != "" {
		fmt.Fprintln(os.Stderr, "release: changes that are not committed are left out")
	}
	return nil
}

var plainVersion = regexp.MustCompile(`^[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.]+)?$`)

// compile builds the program for t. It is static, and the same in each directory.
func (b *build) compile(t target, program string) error {
	fmt.Println("building for", t)
	cmd := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", program, ".")
	cmd.Dir, cmd.Stdout, cmd.Stderr = filepath.Join(b.source, programModule), os.Stdout, os.Stderr
	cmd.Env = t.environment()
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("build for %s: %w", t, err)
	}
	if data, err := os.ReadFile(program); err != nil || !bytes.Contains(data, b.page) {
		return errors.Join(err, fmt.Errorf("the program for %s lacks the simulator", t))
	}
	if t.system != "linux" {
		return nil // the other systems have no static programs
	}
	f, err := elf.Open(program)
	if err != nil {
		return err
	}
	defer f.Close()
	if libraries, err := f.ImportedLibraries(); err != nil || len(libraries) > 0 {
		return fmt.Errorf("the program for %s is not static: it needs %v %w", t, libraries, err)
	}
	return nil
}

// write writes a file and the directories above it.
func write(name string, data []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return os.WriteFile(name, data, mode)
}

// output returns the output of a command.
func output(dir, name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	data, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w: %s", cmd, err, exit.Stderr)
	}
	return strings.TrimSpace(string(data)), err
}
