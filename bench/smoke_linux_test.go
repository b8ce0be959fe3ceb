// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"os/exec"
	"strings"
	"testing"

	"evensong/internal/testing/testcluster"
)

// TestSmoke runs the parts that need neither root nor etcd's server, with tiny sizes. It judges no figure.
func TestSmoke(t *testing.T) {
	program, err := testcluster.BuildCheckout(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for command, rows := range map[string][]string{
		"./consensus -parts loopback,memory -rounds 1 -time 20ms -states 1": {
			"| asynchronous writes | ", "| daemon, during a restart | ", "`Freeze` | ",
		},
		"./features -rounds 1 -scale 0.001 -rows ^(message/20.of|list/100.k).*/(C|Python.TLS|port.users|Go.TCP)$": {
			"| message | 20 of 100 B | C | ", "| list | 100 keys | port+users | ",
		},
		"./features -rounds 1 -scale 0.001 -rows import/100.keys": {"| import | 100 keys | command | "},
	} {
		args := append(strings.Fields("run "+command), "-quiet", "-o", "markdown", "-binary", program)
		out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
		for _, row := range rows {
			if err != nil || !strings.Contains(string(out), row) {
				t.Fatalf("%s: %v; want %q in\n%s", command, err, row, out)
			}
		}
	}
}
