// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"fmt"
	"runtime/debug"
	"strings"
	"testing"

	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testtext"
)

func TestPreflightReadsAdminCertificate(t *testing.T) {
	c := etcdConfig(t, oneDaemon)
	pair := testcert.New(t).Named("a")
	c.Admin.CertFile, c.Admin.KeyFile = pair.Files(t, t.TempDir(), "admin")
	problems := fmt.Sprint(Preflight(c, 0))
	if strings.Contains(problems, "AdminKey") {
		t.Errorf("with a whole key: %s", problems)
	}
	testtext.WriteFile(t, c.Admin.KeyFile, string(pair.Key[:len(pair.Key)/2]))
	problems = fmt.Sprint(Preflight(c, 0))
	if !strings.Contains(problems, "admin.key:1: this block is damaged or incomplete") {
		t.Errorf("with half a key: %s", problems)
	}
}

func TestPreflightComparesDataLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 30))
	for limit, want := range map[string]bool{"64MiB": false, "1GiB": true} {
		problems := fmt.Sprint(Preflight(etcdConfig(t, oneDaemon+"\nDataLimit = "+limit+"\n"), 0))
		if strings.Contains(problems, "DataLimit is") != want {
			t.Errorf("DataLimit = %s with 1 GiB of memory: %s", limit, problems)
		}
	}
}
