// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"evensong/daemon"
)

// Releases have written the archives of these tests. Each has the daemon's state directory, the directories of the
// members, and their stores. Never change the archives.

// storedTape returns the store of a member, as an archive has it.
func (s *studio) storedTape(name string) *tape {
	var content reel
	s.readJSON(filepath.Join(s.dir, name+".json"), &content)
	return tapeOf(content)
}

// wantTexts checks that all stores have the operations of a file of the archive.
func (s *studio) wantTexts(name string, players ...*player) {
	s.Helper()
	want := s.storedTape(name).state().committed.Texts
	s.wantEqual(len(want), players...)
	if got := players[0].tape.state().committed.Texts; !slices.Equal(got, want) {
		s.Errorf("FROZEN: the stores have %q, want %q", got, want)
	}
}

// The trimmed log has 100 operations, and in 0.7.0 no roster. Member a has all operations, b lacks the last three, and
// c has only trimmed ones. In 0.8.0, a restore has begun the log, an operator has removed member d, and a stranger was
// refused. The release has also exported the log.
func TestDiskMachineAsReleased(t *testing.T) {
	for archive, refused := range map[string][]string{"4c7564cf": nil, "6dbe0fd1": {"stranger"}} {
		inStudioAt(t, unpack(t, archive), daemon.Config{}, func(s *studio) {
			b := s.open("b", s.storedTape("b")) // it has no donor, so it must apply the log
			a := s.open("a", s.storedTape("a"))
			c := s.open("c", s.storedTape("c"))
			s.wantTexts("a", a, b, c)
			if n := a.tape.state().restores + b.tape.state().restores; n != 0 {
				s.Errorf("FROZEN: %d transfers to stores that the log can continue", n)
			}
			s.write(c, 1)
			s.wantEqual(101, a, b, c)
			time.Sleep(time.Minute)
			status, err := s.daemon.Status(s.Context())
			s.must(err)
			m := status.DiskMachines[0]
			if !slices.Equal(m.Roster, []string{"a", "b", "c"}) || m.Copies != 2 || !slices.Equal(m.Refused, refused) {
				s.Errorf("FROZEN: the machine of %s is %+v", archive, m)
			}
		})
		dir := unpack(t, archive)
		must(t, os.RemoveAll(filepath.Join(dir, "daemon")))
		inStudioAt(t, dir, daemon.Config{}, func(s *studio) {
			s.importFile(filepath.Join("testdata", archive+".export"))
			a, b, c := s.openAll(s.storedTape("a"), s.storedTape("b"), s.storedTape("c"))
			s.wantTexts("a", a, b, c)
		})
	}
}

// All programs of 0.8.0 have died during a restore, after the store of member a had taken the backup.
func TestRestoreAsReleased(t *testing.T) {
	dir := unpack(t, "restore-6dbe0fd1")
	inStudioAt(t, dir, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll(s.storedTape("a"), s.storedTape("b"), s.storedTape("c"))
		s.wantTexts("a", a, b, c)
		s.write(b, 5)
		backup, err := os.Open(filepath.Join(dir, "backup"))
		s.must(err)
		defer backup.Close()
		s.must(c.Restore(s.Context(), backup))
		s.wantTexts("a", a, b, c)
	})
}
