// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"strings"
	"testing"

	"evensong/internal/admin/api"
)

func TestJudgeURLs(t *testing.T) {
	daemons := []Daemon{{Name: "silent"}}
	for i, url := range []string{"http://x:2379", "", "http://y:2379", "", "http://x:2379"} {
		s := &api.Status{Host: api.HostState{EtcdURL: url}}
		daemons = append(daemons, Daemon{Name: fmt.Sprint("d", i), status: s})
	}
	found := judgeURLs(daemons)
	if len(found) != 1 || found[0].Daemon != "d0, d4" || !strings.Contains(found[0].Text, "http://x:2379") {
		t.Errorf("%+v", found)
	}
}
