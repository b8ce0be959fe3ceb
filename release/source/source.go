// SPDX-License-Identifier: Apache-2.0

// Package source extracts the files of a commit, for releases and for comparisons with them.
package source

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
)

// Export writes the files of a commit into dir, or only those below the given paths. root is the checkout. It
// overwrites no file.
func Export(root, commit, dir string, paths ...string) error {
	cmd := exec.Command("git", append([]string{"archive", "--format=zip", "-0", commit}, paths...)...)
	cmd.Dir = root
	data, err := cmd.Output()
	if e, ok := errors.AsType[*exec.ExitError](err); ok {
		return fmt.Errorf("the history lacks commit %.7s; in a shallow clone, git fetch --unshallow brings it: %s",
			commit, bytes.TrimSpace(e.Stderr))
	}
	if err != nil {
		return err
	}
	files, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		return err
	}
	return os.CopyFS(dir, files)
}
