// SPDX-License-Identifier: Apache-2.0

package host

import (
	"os"
	"strings"
	"testing"

	"evensong/internal/admin/api"
	"evensong/internal/server/statedir"
)

// TestOnlyVoterReportsCopiedFiles: it continues at once, and keeps one notice until the operator acknowledges it.
func TestOnlyVoterReportsCopiedFiles(t *testing.T) {
	for _, durability := range []string{"disk", "memory"} {
		t.Run(durability, func(t *testing.T) {
			k, _ := filled(t, durability, 0)
			restart := func(wantNotices int) {
				t.Helper()
				k.run(durability)
				k.confirmed()
				k.await("the notices", func(s *api.DataState) bool {
					return len(s.Notices) == wantNotices &&
						(wantNotices == 0 || strings.Contains(s.Notices[0].Text, "are copies"))
				})
			}
			stop := func() {
				k.host.Close()
				<-k.host.core.stateDir.Done()
			}
			stop()
			if len(k.files(statedir.IdentityFile)) == 0 {
				t.Skip("the file system does not keep inodes and times of birth")
			}
			old := k.dir
			k.dir = t.TempDir()
			if err := os.CopyFS(k.dir, os.DirFS(old)); err != nil {
				t.Fatal(err)
			}
			restart(1)
			stop()
			restart(1)
			if _, err := k.host.AcknowledgeData(); err != nil {
				t.Fatal(err)
			}
			stop()
			restart(0)
			log := k.log.String()
			if strings.Count(log, "so the daemon may lack updates") != 1 || strings.Contains(log, lostNumberLine) ||
				strings.Contains(log, "check the disk") {
				t.Errorf("the daemon must doubt once, and name the true cause:\n%s", log)
			}
		})
	}
}
