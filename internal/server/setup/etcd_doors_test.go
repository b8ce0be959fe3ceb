// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"strings"
	"testing"
)

func TestOpenDoors(t *testing.T) {
	const (
		byRule   = oneDaemon + "AccessRules {; allow read,change space=etcd cert=*; "
		twoHosts = "Spread_Segment unicast { a 10.0.0.1; b 10.0.0.2 }; EtcdListen = :2379; "
		open     = "a rule gives etcd's keys to clients without credentials"
	)
	texts := []string{open, "user= opens", "no cluster key", "cannot reach"}
	for settings, want := range map[string]string{
		byRule + "}": "",
		byRule + "allow read,change from=unix uid=0; }":              "",
		byRule + "allow read,change space=main; }":                   "",
		byRule + "deny read,change space=etcd; allow read,change; }": "",
		byRule + "allow read,change from=unix; }":                    open,
		byRule + "allow read space=* from=10.1.0.0/16; }":            open,
		byRule + "deny open from=unix; allow change from=unix; }":    "",
		byRule + "allow read,change space=etcd user=patroni; }":      "user= opens",
		twoHosts: "",
		strings.Replace(twoHosts, "10.0.0.1", "10.0.0.1 {; D 10.0.0.1; C 127.0.0.1; }", 1): "cannot reach",
		twoHosts + "AllowedAuthMethods = PWORD; AccessPasswordFile = USERS":                "no cluster key",
	} {
		var got strings.Builder
		for _, p := range etcdPreflight(etcdConfig(t, settings), 0) {
			for _, text := range texts {
				if strings.Contains(p.Text, text) {
					got.WriteString(text)
				}
			}
		}
		if got.String() != want {
			t.Errorf("%s: got %q, want %q", settings, &got, want)
		}
	}
}
