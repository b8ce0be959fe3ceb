// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
)

func TestStatusNamesRefusedFiles(t *testing.T) {
	s := &api.Status{RefusedFiles: []api.RefusedFiles{{Setting: "AdminCertificate", Reason: "no key"}}}
	var short strings.Builder
	r := &Report{Status: s, when: time.Now()}
	writeTroubles(func(_, format string, a ...any) { fmt.Fprintf(&short, format, a...) }, r)
	for _, got := range []string{statusOf(t, r), short.String()} {
		if strings.Count(got, "the files for AdminCertificate differ from the certificate in use: no key") != 1 {
			t.Errorf("the status is:\n%s", got)
		}
	}
	if got := remark(s, r.when, listAll); got != "the files for AdminCertificate are not in use" {
		t.Errorf("the remark is %q", got)
	}
}
