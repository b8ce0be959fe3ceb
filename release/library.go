// SPDX-License-Identifier: Apache-2.0

package main

import (
	"debug/elf"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// soname is the name by which programs load the library. clients/c/Makefile sets it.
const soname = "libevensong.so.1"

// processors are the names that C compilers and packages have for a target.
var processors = map[string]struct{ compiler, debian string }{
	"amd64": {"x86_64-linux-gnu-gcc", "x86_64-linux-gnu"},
	"arm64": {"aarch64-linux-gnu-gcc", "aarch64-linux-gnu"},
}

// outward matches links from the library's folder to the rest of the repository, which packages do not have.
var outward = regexp.MustCompile(`\[([^]]*)\]\(\.\./[^)]*\)`)

// compilerFor returns the C compiler for t, or nothing if this machine has none.
func compilerFor(t target) string {
	if _, err := exec.LookPath(processors[t.arch].compiler); err == nil {
		return processors[t.arch].compiler
	}
	if _, err := exec.LookPath("cc"); err == nil && t.system == runtime.GOOS && t.arch == runtime.GOARCH {
		return "cc"
	}
	return ""
}

// library builds the C library for t and writes its archive, its deb and its rpm.
func (b *build) library(t target) error {
	compiler := compilerFor(t)
	if compiler == "" {
		fmt.Fprintf(os.Stderr, "release: THE C LIBRARY FOR %s IS MISSING: install the compiler %s\n", t, processors[t.arch].compiler)
		return nil
	}
	fmt.Println("building the C library for", t)
	source := filepath.Join(b.source, "clients", "c")
	// install returns the files that make installs with the given directory for libraries.
	install := func(libraries string) ([]entry, error) {
		dir := filepath.Join(b.work, "install-"+t.arch+"-"+filepath.Base(libraries))
		if _, err := output(source, "make", "install", "CC="+compiler, "CFLAGS=-O2", "LDFLAGS=-s -Wl,-z,relro,-z,now",
			"PREFIX=/usr", "LIBDIR="+libraries, "DESTDIR="+dir); err != nil {
			return nil, err
		}
		return files(dir)
	}
	var docs []entry
	for _, name := range []string{"LICENSE", "clients/c/README.md"} {
		text, err := os.ReadFile(filepath.Join(b.source, name))
		if err != nil {
			return err
		}
		docs = append(docs, entry{name: filepath.Base(name), data: outward.ReplaceAll(text, []byte("$1")), mode: 0o644})
	}
	if _, err := output(source, "make", "clean"); err != nil {
		return err
	}
	list, err := install("/usr/lib")
	if err != nil {
		return err
	}
	if err := b.libraryArchive(t, list, docs); err != nil {
		return err
	}
	libc, err := newestLibc(filepath.Join(source, "build", "libevensong.so"))
	if err != nil {
		return err
	}
	for format, p := range map[string]struct{ libraries, depends string }{
		"deb": {"/usr/lib/" + processors[t.arch].debian, "libc6 (>= " + libc + ")"},
		"rpm": {"/usr/lib64", "libc.so.6(GLIBC_" + libc + ")(64bit)"},
	} {
		if list, err = install(p.libraries); err != nil {
			return err
		}
		for _, e := range docs {
			if e.name == "LICENSE" {
				list = append(list, b.papers(format, "libevensong", e.data)...)
				continue
			}
			e.name = "usr/share/doc/libevensong/" + e.name
			list = append(list, e)
		}
		if err := b.libraryPackage(format, t, list, p.depends); err != nil {
			return fmt.Errorf("%s of the C library for %s: %w", format, t, err)
		}
	}
	return nil
}

// libraryArchive writes an archive that works in any directory.
func (b *build) libraryArchive(t target, list, docs []entry) error {
	name := "evensong-c-" + b.version + "-" + t.system + "-" + t.arch
	for i := range list {
		e := &list[i]
		e.name = name + strings.TrimPrefix(e.name, "usr")
	}
	for _, e := range docs {
		e.name = name + "/" + e.name
		list = append(list, e)
	}
	return b.pack(name+".tar.gz", list)
}

func (b *build) libraryPackage(format string, t target, list []entry, depends string) error {
	work := filepath.Join(b.work, "libevensong-"+t.arch+"-"+format)
	if format == "rpm" { // its tools look for symbols only in executable libraries
		list[slices.IndexFunc(list, func(e entry) bool { return e.name == "usr/lib64/"+soname })].mode = 0o755
	}
	contents, err := b.contentsOf(list, work)
	if err != nil {
		return err
	}
	ldconfig := filepath.Join(b.source, "release", "files", "ldconfig.rpm")
	err = b.nfpm(format, t, work, map[string]any{
		"name": "libevensong", "section": "libdevel", "contents": contents, "depends": []string{depends},
		"description": "C library for Evensong and programs written for the Spread toolkit\n" +
			"It connects programs to a daemon that orders their messages. This package has\n" +
			"the shared library, the static one, and the headers.",
		"deb": map[string]any{"triggers": map[string][]string{"activate_noawait": {"ldconfig"}}},
		"rpm": map[string]string{"buildhost": "localhost", "summary": "C library for Evensong and programs written for the Spread toolkit"},
		"overrides": map[string]any{"rpm": map[string]any{
			"provides": []string{soname + "()(64bit)"},
			"scripts":  map[string]string{"postinstall": ldconfig, "postremove": ldconfig},
		}},
	})
	if err != nil || format != "deb" {
		return err
	}
	shlibs := strings.Replace(soname, ".so.", " ", 1) + " libevensong (>= " + b.version + ")\n"
	return addControl(filepath.Join(b.packageDir(t), "libevensong_"+b.version+"_"+t.arch+".deb"), "shlibs", shlibs)
}

// files are those below dir, with names relative to it.
func files(dir string) (list []entry, err error) {
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		e := entry{name: filepath.ToSlash(name), mode: 0o644}
		if d.Type()&fs.ModeSymlink != 0 {
			e.link, err = os.Readlink(path)
		} else if e.data, err = os.ReadFile(path); strings.Contains(e.name, "/bin/") {
			e.mode = 0o755
		}
		list = append(list, e)
		return err
	})
	return list, err
}

// newestLibc is the version of the C library that a shared library needs.
func newestLibc(path string) (version string, err error) {
	f, err := elf.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	symbols, err := f.ImportedSymbols()
	if err != nil {
		return "", err
	}
	numbers := func(v string) (n [3]int) {
		_, _ = fmt.Sscanf(v+".0", "%d.%d.%d", &n[0], &n[1], &n[2])
		return n
	}
	for _, s := range symbols {
		v, ok := strings.CutPrefix(s.Version, "GLIBC_")
		if a, b := numbers(v), numbers(version); ok && slices.Compare(a[:], b[:]) > 0 {
			version = v
		}
	}
	return version, nil
}
