// SPDX-License-Identifier: Apache-2.0

//go:build unix

package statedir

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"evensong/internal/proto/advice"
)

// lockFile locks path until the file is closed or the process ends.
func lockFile(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, advice.Errorf("another daemon uses this directory; stop that daemon, or choose another %s",
				advice.StateDir)
		}
		return nil, fmt.Errorf("lock: %w", err)
	}
	return f, nil
}
