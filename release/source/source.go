// SPDX-License-Identifier: Apache-2.0

// Package source extracts the files of a commit, for releases and for comparisons with them.
package source

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
)

// Export writes the files of a commit into dir, or only those below the given paths. root is the checkout.
func Export(root, commit, dir string, paths ...string) error {
	cmd := exec.Command("git", append([]string{"archive", "--format=tar", commit}, paths...)...)
	cmd.Dir = root
	data, err := cmd.Output()
	if e, ok := errors.AsType[*exec.ExitError](err); ok {
		return fmt.Errorf("the history lacks commit %.7s; in a shallow clone, git fetch --unshallow brings it: %s",
			commit, bytes.TrimSpace(e.Stderr))
	}
	if err := errors.Join(err, os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}
	r := tar.NewReader(bytes.NewReader(data))
	for {
		h, err := r.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		name := filepath.Join(dir, filepath.FromSlash(h.Name))
		switch h.Typeflag {
		case tar.TypeDir:
			err = os.MkdirAll(name, 0o755)
		case tar.TypeReg:
			var text []byte
			if text, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(name, text, fs.FileMode(h.Mode).Perm())
			}
		}
		if err != nil {
			return err
		}
	}
}
