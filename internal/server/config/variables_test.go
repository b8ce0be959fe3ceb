// SPDX-License-Identifier: Apache-2.0

package config

import (
	"strings"
	"testing"
)

func TestMisspeltVariables(t *testing.T) {
	for _, x := range []struct{ variable, meant string }{
		{"EVENSONG_CLUSTER_KEY_FILE=/key", ""},
		{"EVENSONG_CLUSTERKEYFILE=/key", "did you mean EVENSONG_CLUSTER_KEY_FILE?"},
		{"EVENSONG_CLUSTERKEYFILE=", ""}, // as if it were not set
		{"EVENSONG_TLS_REQUIRE=yes", "did you mean EVENSONG_TLS_REQUIRED?"},
		{"EVENSONG_ACCESS_RULES_FILE=rules", "did you mean EVENSONG_ACCESS_RULES?"}, // the name of the directive
		{"EVENSONG_CLIENT_BYTE=1", "did you mean EVENSONG_CLIENT_BYTES?"},
		{"EVENSONG_WINDOV=80", "did you mean EVENSONG_WINDOW?"},
		{"EVENSONG_LISTN=:4803", "did you mean EVENSONG_LISTEN?"},
		{"EVENSONG_UNIX_SOCKTE=none", "did you mean EVENSONG_UNIX_SOCKET?"},
		{"EVENSONG_PORT_4803_TCP=tcp://10.0.0.1:4803", ""},
		{"EVENSONG_SERVICE_PORT=4803", ""},
		{"EVENSONG_ENV_NAME=x", ""}, // as links between containers do
		{"EVENSONG_PASSWORD=x", ""},
		{"EVENSONG_ADMIN=a", ""},
		{"EVENSONG_PORT=tcp://10.0.0.1:4803", ""},
		{"EVENSONG_SERVICE_HOST=10.0.0.1", ""},
		{"EVENSONG_SERVER=4803", ""},
		{"EVENSONGNAME=a", ""},
		{"HOME=/root", ""},
	} {
		got := new(Config).MisspeltVariables([]string{x.variable})
		isGuard := strings.Contains(x.meant, "KEY_FILE") || strings.Contains(x.meant, "TLS_") || strings.Contains(x.meant, "RULES")
		switch {
		case x.meant == "" && len(got) > 0:
			t.Errorf("%s: %v", x.variable, got)
		case x.meant != "" && (len(got) != 1 || got[0].Hint != x.meant || (got[0].Severity == Error) != isGuard):
			t.Errorf("%s: %v, want %q", x.variable, got, x.meant)
		}
	}
}

// The protection is in force if another source has the setting.
func TestMisspeltVariableBesideItsSetting(t *testing.T) {
	siteFiles(t)
	c, err := readSite(t, "AccessRulesFile = rules", "")
	if got := c.MisspeltVariables([]string{"EVENSONG_ACCESS_RULE=rules"}); err != nil || len(got) != 1 || got.Errors() > 0 {
		t.Errorf("%v, %v", got, err)
	}
}
