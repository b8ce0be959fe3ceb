// SPDX-License-Identifier: Apache-2.0

// Package secret reads files with keys and tokens. It refuses a file that is open to other users.
//
// Only the owner may have permissions for such a file. If root owns it, its group may also read it: the daemon then
// cannot change the file. Kubernetes mounts a Secret that way, behind symbolic links. Windows has no modes to check.
package secret

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// maxSize is the size of the largest file, in bytes. Read refuses a larger one, because a cut line has another meaning.
const maxSize = 1 << 20

// ExposedError reports a file that is open to other users.
type ExposedError struct {
	Path string
	Mode fs.FileMode
	Fix  string // a command that protects the file, and leaves it readable for its user
}

func (e *ExposedError) Error() string {
	return fmt.Sprintf("%s: other users can read or write this file (mode %04o); protect it with: %s",
		e.Path, e.Mode, e.Fix)
}

// Read returns the content of a file. No error repeats that content.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w%s", err, howToOpen(path))
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		return nil, fmt.Errorf("%s is a directory", path)
	}
	if err := checkMode(path, info); err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(f, maxSize+1))
	if err == nil && len(data) > maxSize {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, maxSize)
	}
	return data, err
}
