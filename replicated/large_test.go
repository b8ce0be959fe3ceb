// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"

	"evensong/daemon"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// textOf returns a string whose JSON has so many bytes.
func textOf(encodedBytes int) string { return strings.Repeat("x", encodedBytes-len(`""`)) }

// byteCount is a state machine that counts the bytes of its operations.
type byteCount struct{ Bytes int }

func (c *byteCount) Apply(_ replicated.Moment, operation string) int {
	c.Bytes += len(operation)
	return c.Bytes
}

// largeUser is a program with a map and a state machine.
type largeUser struct {
	*testing.T
	files   *replicated.Map[string]
	machine *replicated.Object[*byteCount, string, int]
}

func largeUserAt(t *testing.T, d *daemon.Daemon) *largeUser {
	u := &largeUser{T: t}
	space, err := d.Open(t.Context(), "large")
	u.want(err, "")
	t.Cleanup(func() { _ = space.Close() })
	u.files, err = replicated.OpenMap[string](t.Context(), space, "files")
	u.want(err, "")
	u.machine, err = replicated.OpenMachine(t.Context(), space, "count", func() *byteCount { return new(byteCount) })
	u.want(err, "")
	return u
}

// want checks a part of an error's text. The empty text stands for success.
func (u *largeUser) want(err error, text string) {
	u.Helper()
	if (err == nil) != (text == "") || (err != nil && !strings.Contains(err.Error(), text)) {
		u.Fatalf("the error is %v, want %q", err, text)
	}
}

// write puts a value, and performs an operation, of an encoded size.
func (u *largeUser) write(size int, refusal string) {
	u.Helper()
	u.want(u.files.Put(u.Context(), "file", textOf(size)), refusal)
	_, err := u.machine.Do(u.Context(), textOf(size))
	u.want(err, refusal)
}

// wantOnce checks that the data has exactly one write of a size.
func (u *largeUser) wantOnce(size int) {
	u.Helper()
	count, err := u.machine.Do(u.Context(), "")
	u.want(err, "")
	file, err := u.files.Get(u.Context(), "file")
	if file != textOf(size) || count != len(file) {
		u.Fatalf("the value has %d bytes and the operations %d, want %d: %v", len(file), count, len(textOf(size)), err)
	}
}

func TestLargestWritesSurviveExport(t *testing.T) {
	testlong.Test(t, "large data")
	synctest.Test(t, func(t *testing.T) {
		start := func() *daemon.Daemon { return testdaemon.New(t).Start(daemon.Config{Voters: []string{"d"}}) }
		d := start()
		u, other := largeUserAt(t, d), largeUserAt(t, d)
		u.write(update.MaxValue+1, "use at most 10485760")
		u.write(update.MaxValue, "")
		var backup bytes.Buffer
		u.want(d.Export(t.Context(), &backup, daemon.ExportOptions{}), "")
		if backup.Len() < 2*update.MaxValue {
			t.Fatalf("the export has %d bytes, so it lacks the value or the operation", backup.Len())
		}
		other.wantOnce(update.MaxValue)
		for _, isExact := range []bool{false, true} {
			d = start()
			u.want(d.Import(t.Context(), bytes.NewReader(backup.Bytes()), daemon.ImportOptions{Exact: isExact}), "")
			largeUserAt(t, d).wantOnce(update.MaxValue)
		}
	})
}
