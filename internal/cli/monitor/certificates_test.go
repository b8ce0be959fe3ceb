// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
)

func TestStatusNamesRefusedFiles(t *testing.T) {
	s := &api.Status{RefusedFiles: []api.RefusedFiles{{Setting: "AdminCertificate", Reason: "no key"}}}
	var short strings.Builder
	r := &Report{Status: s, when: time.Now()}
	writeSummary(&short, 500, r)
	for _, got := range []string{statusOf(r), short.String()} {
		if strings.Count(got, "the files for AdminCertificate differ from the certificate in use: no key") != 1 {
			t.Errorf("the status is:\n%s", got)
		}
	}
	if got := remark(s, r.when, listAll); !strings.HasPrefix(got, "the files for AdminCertificate differ") {
		t.Errorf("the remark is %q", got)
	}
}
