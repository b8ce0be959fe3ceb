// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"archive/zip"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"evensong/daemon"
)

// Release 0.7.0 has written the archive: the daemon's state directory with a trimmed log of 100 operations, the
// directories of the members, and their stores. Member a has all operations, b lacks the last three, and c has only
// trimmed ones. Never change the archive.
func TestDiskMachineAsReleased(t *testing.T) {
	archive, err := zip.OpenReader("testdata/4c7564cf.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	dir := t.TempDir()
	err = os.CopyFS(dir, archive)
	if err != nil {
		t.Fatal(err)
	}
	inStudioAt(t, dir, daemon.Config{}, func(s *studio) {
		stored := func(name string) *tape {
			text, err := os.ReadFile(filepath.Join(dir, name+".json"))
			s.must(err)
			var content reel
			s.must(json.Unmarshal(text, &content))
			return tapeOf(content)
		}
		b := s.open("b", stored("b")) // it has no donor, so it must apply the log
		a := s.open("a", stored("a"))
		c := s.open("c", stored("c"))
		s.wantEqual(100, a, b, c)
		if n := a.tape.state().restores + b.tape.state().restores; n != 0 {
			s.Errorf("FROZEN: %d transfers to stores that the log can continue", n)
		}
		s.write(c, 1)
		s.wantEqual(101, a, b, c)
	})
}
