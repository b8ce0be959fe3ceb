// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"
)

// With 2>&1, lines of progress would damage the export.
func TestNoProgressInExport(t *testing.T) {
	create := func() *os.File {
		f, err := os.Create(filepath.Join(t.TempDir(), "file"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() })
		return f
	}
	one, other := create(), create()
	for name, c := range map[string]struct {
		out       *os.File
		file      string
		isVisible bool
	}{
		"another output":        {other, "-", true},
		"the same output":       {one, "-", false},
		"a new file":            {one, one.Name() + ".new", true},
		"the file of the error": {other, one.Name(), false},
	} {
		cmd := &cobra.Command{}
		cmd.SetOut(c.out)
		cmd.SetErr(one)
		if (exportProgress(cmd, c.file) != nil) != c.isVisible {
			t.Errorf("%s: the progress is visible: %t", name, !c.isVisible)
		}
	}
}
