// SPDX-License-Identifier: Apache-2.0

package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// An entry is a file of a release. A name that ends with a slash is a directory.
type entry struct {
	name  string // with slashes
	data  []byte
	mode  fs.FileMode
	owner int
	link  string // its target, if it is a symbolic link
}

// extras are the files beside the program: completions, man pages, changes, the licenses, and files for Prometheus,
// Grafana and containers.
func (b *build) extras(native, dir string) (extras []entry, err error) {
	for shell, name := range map[string]string{"bash": "evensong", "zsh": "_evensong", "fish": "evensong.fish"} {
		text, err := output("", native, "completion", shell)
		if err != nil {
			return nil, err
		}
		extras = append(extras, entry{name: "completions/" + shell + "/" + name, data: []byte(text + "\n"), mode: 0o644})
	}
	if _, err := output("", native, "man", filepath.Join(dir, "man")); err != nil {
		return nil, err
	}
	pages, err := files(dir)
	if err != nil {
		return nil, err
	}
	extras = append(extras, pages...)
	for _, name := range []string{"CHANGELOG.md", "LICENSE", "release/files/alerts.yml", "release/files/dashboard.json"} {
		text, err := os.ReadFile(filepath.Join(b.source, name))
		if err != nil {
			return nil, err
		}
		extras = append(extras, entry{name: path.Base(name), data: text, mode: 0o644})
	}
	packages, err := linked(b.source)
	if err != nil {
		return nil, err
	}
	text, err := licenses(packages)
	if err != nil {
		return nil, err
	}
	extras = append(extras, entry{name: thirdParty, data: text, mode: 0o644})
	deploy, err := files(filepath.Join(b.source, "deploy"))
	if err != nil {
		return nil, err
	}
	for _, e := range deploy {
		if !strings.HasPrefix(e.name, "test/") && !strings.HasPrefix(e.name, ".") {
			e.name = "deploy/" + e.name
			extras = append(extras, e)
		}
	}
	slices.SortFunc(extras, func(a, b entry) int { return strings.Compare(a.name, b.name) })
	return extras, nil
}

// archive writes the program with its extras as one compressed archive, in a directory with the name of the archive.
func (b *build) archive(t target, program string, extras []entry) error {
	data, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	name := "evensong-" + b.version + "-" + t.system + "-" + t.arch
	entries := []entry{{name: name + "/", mode: 0o755}, {name: name + "/" + t.program(), data: data, mode: 0o755}}
	for _, e := range extras {
		e.name = name + "/" + e.name
		entries = append(entries, e)
	}
	return b.pack(name+".tar.gz", entries)
}

// pack writes entries, and the directories above them, to a compressed archive.
func (b *build) pack(name string, entries []entry) error {
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	w := tar.NewWriter(z)
	seen := map[string]bool{"./": true}
	var add func(e entry) error
	add = func(e entry) error {
		if up := path.Dir(strings.TrimSuffix(e.name, "/")) + "/"; !seen[up] {
			if err := add(entry{name: up, mode: 0o755}); err != nil {
				return err
			}
		}
		h := &tar.Header{
			Name: e.name, Mode: int64(e.mode.Perm()), Size: int64(len(e.data)), Uid: e.owner, Gid: e.owner,
			ModTime: b.time.Truncate(time.Second), Format: tar.FormatUSTAR,
		}
		if e.mode&fs.ModeSticky != 0 {
			h.Mode |= 0o1000
		}
		if strings.HasSuffix(e.name, "/") {
			seen[e.name] = true
			h.Typeflag = tar.TypeDir
		}
		if e.link != "" {
			h.Typeflag, h.Linkname = tar.TypeSymlink, e.link
		}
		if err := w.WriteHeader(h); err != nil {
			return err
		}
		_, err := w.Write(e.data)
		return err
	}
	for _, e := range entries {
		if err := add(e); err != nil {
			return err
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	return write(filepath.Join(b.out, name), out.Bytes(), 0o644)
}
