// SPDX-License-Identifier: Apache-2.0

// Package testrelease gives tests the source of the releases that this source must work with.
package testrelease

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// The releases. Their daemons, and those of this source, form one ring.
const (
	First    = "2c9308f97e7f8d5d6be0ca74b9efecc53ca1ae55" // 0.0.1
	WithData = "9a6e7e613e1d4c12364d403c8b3824ee431a025c" // 0.1.0, the first one with replicated data
)

// Source writes a release's files into dir, or only those below the given paths. It takes them from the history of
// the repository of the test. The error says why that is impossible, for example in a shallow clone.
func Source(commit, dir string, paths ...string) error {
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		return fmt.Errorf("there is no repository here: %w", err)
	}
	archive := exec.Command("git", append([]string{"archive", "--format=tar", commit}, paths...)...)
	archive.Dir = strings.TrimSpace(string(root))
	files, err := archive.Output()
	if e := (*exec.ExitError)(nil); errors.As(err, &e) {
		return fmt.Errorf("the history lacks commit %.7s; in a shallow clone, git fetch --unshallow brings it: %s",
			commit, bytes.TrimSpace(e.Stderr))
	}
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for r := tar.NewReader(bytes.NewReader(files)); ; {
		h, err := r.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		switch h.Typeflag {
		case tar.TypeDir:
			err = os.MkdirAll(path, 0o755)
		case tar.TypeReg:
			var b []byte
			if b, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(path, b, 0o644)
			}
		}
		if err != nil {
			return err
		}
	}
}
