// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/replica"
	"evensong/internal/server/config"
	"evensong/internal/server/setup"
	"evensong/internal/server/wal"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testrig"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// startDaemon starts a daemon without package daemon, which imports this package.
func startDaemon(t *testing.T, dir string) *setup.Daemon {
	c := setup.Loopback("export", []uint16{0}, func(int) string { return "d" })
	c.Local = config.Local{Listen: []string{"127.0.0.1:0"}, UnixSockets: []string{}, StateDir: dir}
	return testrig.OnSockets(t).Serve(c, 0, nil)
}

// startCluster starts daemons with their data in memory.
func startCluster(t *testing.T, size int) (daemons []*setup.Daemon) {
	ports, rig := make([]uint16, size), testrig.OnSockets(t)
	for i := range ports {
		ports[i] = testport.Addr(t).Port()
	}
	c := setup.Loopback("export", ports, func(i int) string { return fmt.Sprint("d", i) })
	c.Local = config.Local{Listen: []string{"127.0.0.1:0"}, UnixSockets: []string{}}
	for i := range ports {
		daemons = append(daemons, rig.Serve(c, i, nil))
	}
	return daemons
}

func open(t *testing.T, d *setup.Daemon) *kv.Session {
	return must(kv.Open(t.Context(), cli.Options{Address: d.ListenAddrs()[0].String(), Timeout: time.Minute}))(t)
}

// TestDirectory: the state directory of a daemon has the daemon's data, with and without snapshots. Reading changes
// nothing there.
func TestDirectory(t *testing.T) {
	dir := t.TempDir()
	if _, err := OpenDirectory(dir, false); status(err) != cli.ExitFailure || !strings.Contains(err.Error(), "has no replicated data") {
		t.Errorf("an empty directory: %v", err)
	}
	value := []byte(`"` + strings.Repeat("x", 1e6) + `"`)
	for round := range testlong.Size(t, 1, 2) { // only the second round has a snapshot
		d := startDaemon(t, dir)
		s := open(t, d)
		for i := range 3 + 15*round { // the second time more than the log keeps, in few entries
			r := datajson.Request{Do: datajson.DoPut, Map: fmt.Sprint("m", round), Key: fmt.Sprint("k", i%2), Value: value}
			must(s.Ask(t.Context(), r))(t)
		}
		must(s.Ask(t.Context(), datajson.Request{Do: datajson.DoAdd, Counter: "visits"}))(t)
		entries := func(s Session) string {
			var out strings.Builder
			must(Export(t.Context(), s, "main", ExportOptions{}, &out))(t)
			lines := strings.SplitAfter(out.String(), "\n")
			return strings.Join(lines[1:len(lines)-2], "")
		}
		want := entries(s)
		testwait.Until(t, func() bool {
			files, _ := filepath.Glob(filepath.Join(dir, "data", "snapshot-*"))
			return len(files) == round
		}, round, " snapshots")
		s.Close()
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		paths := []string{dir, filepath.Join(dir, "data"), dir}
		for _, path := range paths[:3-2*round] { // much data takes long with the race detector
			stored := must(OpenDirectory(path, false))(t)
			if got := entries(stored); got != want {
				t.Errorf("round %d: %s has %d bytes, want %d", round, path, len(got), len(want))
			}
		}
	}
}

// TestDamagedDirectory: on request, the data before a damage on the disk can be saved.
func TestDamagedDirectory(t *testing.T) {
	dir := t.TempDir()
	d := startDaemon(t, dir)
	s := open(t, d)
	for i := range 20 {
		r := datajson.Request{Do: datajson.DoPut, Map: "m", Key: fmt.Sprint("k", i), Bytes: bytes.Repeat([]byte("x"), 1000)}
		must(s.Ask(t.Context(), r))(t)
	}
	s.Close()
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(filepath.Join(dir, "data", "log-*"))
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	content := must(os.ReadFile(files[0]))(t)
	copy(content[len(content)/2:], "damaged")
	testtext.WriteFile(t, files[0], content)
	if _, err := OpenDirectory(dir, false); status(err) != cli.ExitFailure || !strings.Contains(err.Error(), "add --stale") {
		t.Errorf("%v", err)
	}
	stored := must(OpenDirectory(dir, true))(t)
	var out bytes.Buffer
	if x, err := Export(t.Context(), stored, "main", ExportOptions{Stale: true}, &out); err != nil || x.Entries < 5 || x.Entries > 15 {
		t.Errorf("%+v, %v", x, err)
	}
}

// TestMissingSnapshot: a directory without its snapshot counts as damaged, not as missing.
func TestMissingSnapshot(t *testing.T) {
	dir := t.TempDir()
	log, _, err := wal.Open(wal.Folder(dir), 1)
	if err != nil {
		t.Fatal(err)
	}
	c := replica.Nothing()
	c.Epoch, c.Committed, c.From, c.Snapshot = 1, 5, 5, &replica.Snapshot{At: 5}
	if err := log.Write(c); err != nil {
		t.Fatal(err)
	}
	log.Close()
	files, _ := filepath.Glob(filepath.Join(dir, "snapshot-*"))
	if len(files) != 1 || os.Remove(files[0]) != nil {
		t.Fatal(files)
	}
	if _, err := OpenDirectory(dir, false); status(err) != cli.ExitFailure || !strings.Contains(err.Error(), "damaged") {
		t.Error(err)
	}
}
