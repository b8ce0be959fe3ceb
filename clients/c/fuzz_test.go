// SPDX-License-Identifier: Apache-2.0

package c_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"evensong/internal/testing/testlong"
)

// fuzzTime is how long the fuzzer runs. Longer: EVENSONG_C_FUZZ=10m.
func fuzzTime(t *testing.T) time.Duration {
	if text := os.Getenv("EVENSONG_C_FUZZ"); text != "" {
		d, err := time.ParseDuration(text)
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	return 5 * time.Second
}

// TestFuzz records the daemon's output to the clients of some cases. A program changes these streams at random, and
// reads them with the library under the address sanitizer.
func TestFuzz(t *testing.T) {
	if os.Getenv("EVENSONG_C_FUZZ") == "" {
		testlong.Test(t, "the sanitizers of the C compiler")
	}
	t.Parallel()
	dir := build(t)
	unix, _ := start(t)
	streams := record(t, unix, func(port string) {
		archive := filepath.Join(dir, "build", "libevensong.a")
		checks := compile(t, dir, nil, append(objects(t, dir, "test/checks*.c"), archive)...)
		command(t, dir, []string{"SPREAD=" + port}, checks, "views", "services_and_types", "many_groups", "scatter_both_ways", "short_buffers", "drop_recv", "flush_layer")
	})
	fuzz := compile(t, dir, []string{"test/fuzz.c"}, sanitized(t, dir, "address,undefined")...)
	seed := int64(1)
	if os.Getenv("EVENSONG_C_FUZZ") != "" {
		seed = time.Now().UnixNano()
	}
	args := append([]string{number(t), fmt.Sprint(seed), fmt.Sprint(int(fuzzTime(t).Seconds()))}, streams...)
	t.Log(command(t, dir, []string{"ASAN_OPTIONS=max_allocation_size_mb=64"}, fuzz, args...))
}

// record runs clients at a port that leads to the daemon's, and returns files with the daemon's output to each.
func record(t *testing.T, unix string, clients func(port string)) (files []string) {
	t.Helper()
	port, dir := number(t), t.TempDir()
	ln, err := net.Listen("unix", "/tmp/"+port)
	if err != nil {
		t.Fatal(err)
	}
	var sessions sync.WaitGroup
	sessions.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			d, err := net.Dial("unix", "/tmp/"+unix)
			if err != nil {
				t.Error(err)
				return
			}
			var stream bytes.Buffer
			name := filepath.Join(dir, fmt.Sprint(len(files)))
			files = append(files, name)
			sessions.Go(func() {
				_, _ = io.Copy(d, c)
				d.Close()
			})
			sessions.Go(func() {
				_, _ = io.Copy(c, io.TeeReader(d, &stream))
				c.Close()
				if err := os.WriteFile(name, stream.Bytes(), 0o644); err != nil {
					t.Error(err)
				}
			})
		}
	})
	clients(port)
	ln.Close()
	sessions.Wait()
	return files
}
