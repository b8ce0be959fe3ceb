// SPDX-License-Identifier: Apache-2.0

package scratch

import (
	"os"
	"path/filepath"
	"strings"
)

// A Partial is a hidden file that will replace a target. It needs a name for that, so it outlives a killed process. The
// next Partial of the same target removes it then.
type Partial struct {
	*os.File
	// Release lets other processes remove the file. Call it after the file is closed, and renamed or removed.
	Release func()
}

// CreatePartial removes the partial files of a target that no process holds, and creates a new one.
func CreatePartial(target string) (Partial, error) {
	dir, prefix := filepath.Dir(target), "."+filepath.Base(target)+".partial-"
	entries, _ := os.ReadDir(dir) // the user may only have the right to write there
	for _, e := range entries {
		number, found := strings.CutPrefix(e.Name(), prefix)
		isNumber := number != "" && strings.Trim(number, "0123456789") == ""
		if found && isNumber && e.Type().IsRegular() {
			removeAbandoned(filepath.Join(dir, e.Name()))
		}
	}
	for {
		f, err := os.CreateTemp(dir, prefix+"*")
		if err != nil {
			return Partial{}, err
		}
		p := Partial{f, hold(f)}
		_, err = os.Lstat(f.Name())
		if !os.IsNotExist(err) {
			return p, nil
		}
		// Another process has removed the file before this one held it.
		_ = p.Close()
		p.Release()
	}
}
