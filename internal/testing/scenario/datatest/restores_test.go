// SPDX-License-Identifier: Apache-2.0

package datatest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/server/statedir"
	"evensong/internal/sim/rig"
	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testseed"
)

// restores runs a story on three daemons whose counter is 1.
func restores(t *testing.T, story func(s *scenario.Scenario, a, b, c *rig.Host)) {
	t.Helper()
	for seed := range testseed.Of(t, 2, 50) {
		scenario.Run(t, scenario.Config{Seed: seed, Delay: ms}, func(s *scenario.Scenario) {
			s.Start("a", "b", "c")
			s.AwaitVoters()
			if _, err := os.Stat(filepath.Join(s.Dir(s.Hosts[0]), statedir.IdentityFile)); err != nil {
				s.T.Skip("the file system does not keep inodes and times of birth")
			}
			raise(s, s.Hosts[0], 1)
			time.Sleep(time.Second) // until all disks have the update, so that a power failure tears no record
			story(s, s.Hosts[0], s.Hosts[1], s.Hosts[2])
		})
	}
}

func raise(s *scenario.Scenario, h *rig.Host, want int64) {
	space := s.Open(h, "main")
	n, err := space.Counter("n").Add(s.T.Context(), 1)
	s.Require(err == nil && n == want, "DATA-5", "the counter has risen to %d (%v), want %d", n, err, want)
	_ = space.Close()
}

// wantStatus requires that a daemon accepts updates or waits, and that its reason has a text.
func wantStatus(s *scenario.Scenario, h *rig.Host, commits bool, text string) {
	time.Sleep(20 * time.Second)
	isAsked := h.Ask(func(m *node.Machine, _ time.Duration) {
		if status := m.DataStatus(); status.Commits != commits || !strings.Contains(status.Text, text) {
			s.Violate("DATA-5", "%s has the status %+v, want commits %v and %q", h.Name, status, commits, text)
		}
	})
	s.Require(isAsked, "DAEMONS", "%s does not run", h.Name)
}

func wantNotices(s *scenario.Scenario, want int) {
	for _, h := range s.Hosts {
		notices := h.Daemon().DataNotices()
		s.Require(len(notices) == want, "DATA-6", "%s has the notices %v, want %d", h.Name, notices, want)
	}
}

// Only a and b have an update, and b's files are restored. The data waits for a, also after restarts of b.
func TestRestoredFilesAreInDoubt(t *testing.T) {
	restores(t, func(s *scenario.Scenario, a, b, c *rig.Host) {
		backup := b.Snapshot(s.Dir(b))
		s.Crash(c)
		raise(s, a, 2)
		s.Crash(a)
		b.RestoreFiles(s.Dir(b), backup)
		s.StartDaemon(c)
		for range 3 {
			b.CutPower()
			s.StartDaemon(b)
			wantStatus(s, b, false, "the files of b are copies")
			wantStatus(s, c, false, "the log of b is a restored or moved copy")
		}
		s.StartDaemon(a)
		s.AwaitVoters()
		raise(s, c, 3)
		wantNotices(s, 0)

		s.Crash(a)
		s.Crash(b)
		s.StartDaemon(b)
		wantStatus(s, b, true, "")
	})
}

// No daemon can notice the rollback of a device. Restarts since its snapshot do not change that.
func TestRestoredDeviceIsNotInDoubt(t *testing.T) {
	restores(t, func(s *scenario.Scenario, a, b, _ *rig.Host) {
		backup := b.Snapshot(s.Dir(b))
		s.Crash(b)
		s.StartDaemon(b)
		s.AwaitVoters()
		s.Crash(a)
		b.RestoreDevice(s.Dir(b), backup)
		s.StartDaemon(b)
		wantStatus(s, b, true, "")
	})
}

// If all directories are copies, the data waits for all voters. None of them can rule out a loss, so each reports it.
func TestAllDirectoriesMove(t *testing.T) {
	restores(t, func(s *scenario.Scenario, a, b, c *rig.Host) {
		for _, h := range s.Hosts {
			h.Crash()
		}
		for _, h := range s.Hosts {
			h.RestoreFiles(s.Dir(h), h.Snapshot(s.Dir(h)))
		}
		s.StartDaemon(a)
		s.StartDaemon(b)
		wantStatus(s, a, false, "start c")
		s.StartDaemon(c)
		s.AwaitVoters()
		raise(s, c, 2)
		wantNotices(s, 1)
	})
}
