// SPDX-License-Identifier: Apache-2.0

package c_test

import (
	"bufio"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
)

// example compiles the program of the README that includes a header. It connects to the daemon at the address.
func example(t *testing.T, header, daemon string) string {
	t.Helper()
	page := testtext.ReadFile(t, "README.md")
	begin := "#include <evensong/" + header + ">\n"
	_, text, _ := strings.Cut(string(page), "```c\n"+begin)
	text, _, _ = strings.Cut(text, "```")
	text = begin + strings.ReplaceAll(text, "4803@localhost", daemon)
	dir, source := build(t), filepath.Join(t.TempDir(), "example.c")
	testtext.WriteFile(t, source, text)
	return compile(t, dir, nil, source, "-I"+filepath.Join(dir, "include"), filepath.Join(dir, "build", "libevensong.a"))
}

// run starts a program for at most a minute. It returns the program's input and output.
func run(t *testing.T, program string) (io.Writer, *bufio.Reader) {
	t.Helper()
	cmd := interop.Command(t, program)
	in, out := interop.Start(t, cmd)
	limit := time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() })
	t.Cleanup(func() {
		limit.Stop()
		_ = cmd.Wait()
	})
	return in, bufio.NewReader(out)
}

// TestReadme runs the first program of the README.
func TestReadme(t *testing.T) {
	testlong.Test(t, "a build of the C library")
	t.Parallel()
	_, tcp := start(t)
	_, out := run(t, example(t, "sp.h", tcp))
	if line, err := out.ReadString('\n'); line != "#alice#d: hello\n" {
		t.Errorf("it prints %q: %v", line, err)
	}
}

// TestReadmeFlush runs the program with virtual synchrony three times. After the view, each member's mailbox is
// readable without a message for the program. Still each one reads its input.
func TestReadmeFlush(t *testing.T) {
	testlong.Test(t, "a build of the C library")
	t.Parallel()
	_, tcp := start(t)
	program := example(t, "fl.h", tcp)
	var in [3]io.Writer
	var out [3]*bufio.Reader
	for i := range in {
		in[i], out[i] = run(t, program)
	}
	await := func(i int, want string) {
		for {
			line, err := out[i].ReadString('\n')
			if err != nil {
				t.Fatalf("member %d ends without %q: %v", i, want, err)
			}
			if strings.HasSuffix(line, want) {
				return
			}
		}
	}
	for i := range out {
		await(i, "members: 3\n")
	}
	for _, typed := range in {
		if _, err := io.WriteString(typed, "hello\n"); err != nil {
			t.Fatal(err)
		}
		for i := range out {
			await(i, ": hello\n")
		}
	}
}
