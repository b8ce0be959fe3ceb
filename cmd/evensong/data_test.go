// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"evensong/daemon"
	"evensong/internal/cli"
	"evensong/internal/shared/backupfile"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testtext"
)

// wantRun runs a command, and checks its status and a part of its texts.
func wantRun(t *testing.T, wantCode int, want string, args ...string) {
	t.Helper()
	code, stdout, stderr := evensong(args...)
	if code != wantCode || !strings.Contains(stdout+stderr, want) {
		t.Errorf("%v: status %d, want %d and %q:\n%s%s", args, code, wantCode, want, stdout, stderr)
	}
}

func TestExportWithDiskMachine(t *testing.T) {
	d := testdaemon.OnSockets(t).Start(daemon.Config{Voters: []string{"d"}, StateDir: t.TempDir()})
	openIdleStores(t, d, "a")
	file := filepath.Join(t.TempDir(), "backup")
	export := []string{"data", "export", "--all", "-f", file, "-s", d.ListenAddrs()[0].String()}
	wantRun(t, cli.ExitFailure, "add --without-disk-machines, or set "+envWithoutDiskMachines, export...)
	wantRun(t, 0, `without the state of 1 disk machine ("db" in space "shop")`, "data", "check", file)
	wantRun(t, 0, "exported", append(export, "--without-disk-machines")...)
	for value, code := range map[string]int{"true": 0, "1": 0, "false": cli.ExitFailure, "perhaps": cli.ExitUsage} {
		t.Setenv(envWithoutDiskMachines, value)
		wantRun(t, code, "", export...)
	}
}

func TestCheckDiskBackup(t *testing.T) {
	var b bytes.Buffer
	err := backupfile.Write(&b, "mark", func(w io.Writer) error {
		_, err := w.Write(make([]byte, 3<<20))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	whole, file := b.String(), filepath.Join(t.TempDir(), "backup")
	for want, content := range map[string]string{
		"is intact: the backup of a disk machine, with 3145728 bytes": whole,
		"truncated":             whole[:len(whole)-1],
		"damaged before byte":   whole[:2<<20] + "x" + whole[2<<20+1:],
		"other bytes follow":    whole + "\n",
		"curl --data-binary":    strings.ReplaceAll(whole, "\n", ""),
		"a later release":       strings.Replace(whole, "1\n", "2\n", 1),
		"the file is empty":     "",
		"the file is not from ": "hello\n",
	} {
		testtext.WriteFile(t, file, content)
		code := cli.ExitFailure
		if content == whole {
			code = 0
		}
		wantRun(t, code, want, "data", "check", file)
	}
}
