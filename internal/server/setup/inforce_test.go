// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"testing"
	"time"

	"evensong/internal/server/config"
	"evensong/internal/server/host"
)

// TestInForce: settings that a configuration leaves open are shown with the values that the machine of a daemon gets.
func TestInForce(t *testing.T) {
	c := *parse(t, "Spread_Segment unicast:4810 { a 127.0.0.1\n b 127.0.0.2 }\nTokenTimeout = 1000\n")
	got, err := InForce(&c, 1)
	if err != nil {
		t.Fatal(err)
	}
	n, err := NodeConfig(&c, 1, host.Boot{})
	if err != nil {
		t.Fatal(err)
	}
	m := n.Membership.WithDefaults()
	for key, want := range map[string]string{
		"name": "b", "bind": "127.0.0.2:4810", "listen": "127.0.0.2:4810",
		"HurryTimeout": n.Ring.TokenRetransmit.String(), "GatherTimeout": m.ConsensusTimeout.String(), "LookupTimeout": m.ProbeInterval.String(),
		"FormTimeout": (400 * time.Millisecond).String(), "client-bytes": "8388608", "slow-client": "close",
		"PersonalWindow": "tuned, up to 512",
	} {
		if got[key] != want {
			t.Errorf("%s is %q, want %q", key, got[key], want)
		}
	}
	if got, err = InForce(&c, -1); err != nil || got["bind"] != "" || got["TokenTimeout"] != "1s" {
		t.Errorf("on a machine that is none of the daemons: %v, %v", got, err)
	}
	report := config.NewReport(&c, nil)
	report.FillDefaults(got)
	for _, v := range report.Values {
		if v.Value == "" {
			t.Errorf("%s has no value", v.Key)
		}
	}
}
