// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"archive/zip"
	"io/fs"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testrelease"
)

// archivedReleases are the releases whose state directories are in testdata.
var archivedReleases = testrelease.Since(testrelease.WithLevel)

// releasedService returns a stopped service with state directories that a release has written. Never change the
// archives. They omit the files boot, events, lock and reserve, which have no replicated data.
func releasedService(t *testing.T, commit, folder string) *service {
	s := newService(t, "")
	archive := must(zip.OpenReader("testdata/" + commit[:8] + ".zip"))
	defer archive.Close()
	s.check(os.CopyFS(s.dir, must(fs.Sub(archive, folder))))
	time.Sleep(time.Hour) // the recording began at the same virtual time
	return s
}

// Voters b and c have only the absent voter a as their peer. They meet at the addresses that a release has stored.
func TestVotersOfRelease(t *testing.T) { testrelease.Run(t, archivedReleases, votersOfRelease) }

func votersOfRelease(t *testing.T, commit string) {
	synctest.Test(t, func(t *testing.T) {
		s := releasedService(t, commit, "voters")
		s.join("b", "a", &lockedLog{})
		s.join("c", "a", &lockedLog{})
		s.add("b", 1, 2)
	})
}

// Data that a release has set aside in [TestWipedFirstMember] stays so, until an operator decides.
func TestSetAsideByRelease(t *testing.T) { testrelease.Run(t, archivedReleases, setAsideByRelease) }

func setAsideByRelease(t *testing.T, commit string) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) { releasedService(t, commit, "aside").recoverSetAside() })
}
