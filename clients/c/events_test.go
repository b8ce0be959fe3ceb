// SPDX-License-Identifier: Apache-2.0

package c_test

import (
	"path/filepath"
	"testing"

	"evensong/internal/testing/testlong"
)

// TestEventLoop runs the event loop without a daemon: as make builds it, and with sanitizers.
func TestEventLoop(t *testing.T) {
	testlong.Test(t, "the sanitizers of the C compiler")
	t.Parallel()
	dir := build(t)
	plain := []string{filepath.Join(dir, "build", "libevensong.a")}
	for _, args := range [][]string{plain, sanitized(t, dir, "address,undefined"), sanitized(t, dir, "thread")} {
		command(t, dir, nil, compile(t, dir, []string{"test/events_loop.c"}, args...))
	}
}
