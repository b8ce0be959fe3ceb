// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"testing"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/sim/virtual"
)

// The address at which a daemon sees another one needs a named cluster, and a client that checks the name.
func TestSeenAddress(t *testing.T) {
	const onlyName = "[{b [b:7]}]"
	for _, row := range []struct {
		cluster string
		checks  bool
		want    string
	}{
		{"prod", true, fmt.Sprintf("[{b [b:7 %v:7]}]", virtual.Address(1).Addr())},
		{"prod", false, onlyName},
		{"", true, onlyName},
	} {
		c := newTunedCluster(t, func(cfg *Config) {
			cfg.Cluster = row.cluster
			cfg.Listeners, cfg.WildcardPort = []string{cfg.Me.Name + ":7"}, 7
		}, "a", "b")
		x := c.dialHello(0, &frame.NativeHello{User: "x", ChecksCluster: row.checks})
		got := fmt.Sprint(x.welcome.Daemons)
		if got != row.want {
			t.Errorf("%+v: %s", row, got)
		}
		c.nodes[1].m.SetListeners(c.Now, nil, &c.nodes[1].fx)
		c.after(1)
		c.Pass(50 * time.Millisecond)
		c.want(x, nil, "daemons []")
	}
}
