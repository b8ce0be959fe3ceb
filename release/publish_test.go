// SPDX-License-Identifier: Apache-2.0

package main

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"
)

type folder = map[string]string // the text of each file

func fill(t *testing.T, dir string, f folder) string {
	t.Helper()
	for name, text := range f {
		if err := write(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func contentOf(t *testing.T, dir string) folder {
	t.Helper()
	list, err := files(dir)
	if err != nil {
		t.Fatal(err)
	}
	f := folder{}
	for _, e := range list {
		f[e.name] = string(e.data)
	}
	return f
}

// TestPublishBesideOtherFiles: a release replaces the one before it. Other files stay, also those with similar names.
func TestPublishBesideOtherFiles(t *testing.T) {
	want := folder{"notes.txt": "keep", "arm64/photo.jpg": "keep", "evensong_0.0.9_amd64.deb": "keep"}
	dir := fill(t, t.TempDir(), want)
	first := folder{"evensong_1~rc1_amd64.deb": "1", "arm64/libevensong-1+5.g1-1.aarch64.rpm": "1", "evensong-1.rpm": "1"}
	if err := publish(fill(t, t.TempDir(), first), dir); err != nil {
		t.Fatal(err)
	}
	want["evensong-1.rpm"] = "signed"
	fill(t, dir, want)
	for range 2 {
		if err := publish(fill(t, t.TempDir(), folder{"evensong-2.tar.gz": "2"}), dir); err != nil {
			t.Fatal(err)
		}
	}
	want["evensong-2.tar.gz"], want[sumsFile] = "2", lineOf("evensong-2.tar.gz", []byte("2"))
	if got := contentOf(t, dir); !maps.Equal(got, want) {
		t.Errorf("the folder has %q, want %q", got, want)
	}
}

func TestPublishOverwritesNothing(t *testing.T) {
	for _, before := range []folder{
		{"debian.iso": "x", sumsFile: lineOf("debian.iso", []byte("x"))},
		{"evensong-1.rpm": "x", sumsFile: lineOf("sub/../evensong-1.rpm", []byte("x"))},
		{"evensong-2.rpm": "patched"},
	} {
		dir := fill(t, t.TempDir(), before)
		err := publish(fill(t, t.TempDir(), folder{"evensong-2.rpm": "2"}), dir)
		if got := contentOf(t, dir); err == nil || !strings.Contains(err.Error(), "move it away") || !maps.Equal(got, before) {
			t.Errorf("%q became %q: %v", before, got, err)
		}
	}
}
