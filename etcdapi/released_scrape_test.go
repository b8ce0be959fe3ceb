// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"io"
	"net/http/httptest"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"evensong/daemon"
)

// Both ports keep each series since 0.4.0, with its type, labels and buckets. The files are scrapes of the releases on
// Linux, after one put, without help texts and values. Package scrape tests process_* on other systems.
func TestReleasedScrapes(t *testing.T) {
	for _, commit := range []string{"5ccaf3e3", "139d1700", "641cde42", "4c7564cf"} {
		t.Run(commit, func(t *testing.T) { checkScrapes(t, "testdata/"+commit) })
	}
}

func checkScrapes(t *testing.T, prefix string) {
	values := regexp.MustCompile(`(?m) [-\d]\S*$|(version|server_id)="[^"]*"`)
	synctest.Test(t, func(t *testing.T) {
		r := newVirtualRig(t, func(c *daemon.Config) { c.StateDir = t.TempDir() })
		must(r.Put(r.ctx, &pb.PutRequest{Key: []byte("k")}))
		synctest.Wait()
		w := httptest.NewRecorder()
		r.MetricsHandler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
		for port, body := range map[string]io.Reader{"admin": w.Body, "etcd": r.request("GET", "/metrics", nil).Body} {
			today := values.ReplaceAllString(string(must(io.ReadAll(body))), "$1")
			for line := range strings.Lines(string(must(os.ReadFile(prefix + "-" + port + "-scrape.txt")))) {
				applies := runtime.GOOS == "linux" || !strings.Contains(line, "process_")
				if applies && !strings.Contains(today, "\n"+line) {
					t.Errorf("the %s port lacks %s", port, line)
				}
			}
		}
	})
}
