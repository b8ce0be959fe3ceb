// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"os"
	"runtime/pprof"
)

// Profile writes a CPU profile of this process to a file until stop is called. Without a path, it does nothing.
func Profile(path string) (stop func() error, err error) {
	if path == "" {
		return func() error { return nil }, nil
	}
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(f); err != nil {
		f.Close()
		return nil, err
	}
	return func() error {
		pprof.StopCPUProfile()
		return f.Close()
	}, nil
}
