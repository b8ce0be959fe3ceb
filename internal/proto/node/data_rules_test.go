// SPDX-License-Identifier: Apache-2.0

package node

import (
	"encoding/hex"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
)

// olderCluster returns three daemons, of which c knows only rules 1 if older is set.
func olderCluster(t *testing.T, older *bool) *cluster {
	return newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters, cfg.Membership.Features = []string{"a", "b", "c"}, evs.AllFeatures
		if cfg.Me.Name == "c" && *older {
			cfg.Membership.Features &^= evs.FeatureDataChecks
		}
	}, "a", "b", "c")
}

// An update that needs rules 2 is refused with the name of the daemon that is, or may be, too old.
func TestOlderDaemonKeepsRules(t *testing.T) {
	c := olderCluster(t, new(true))
	x := c.dialData(0, "x")
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, data.AppendRegister(nil, 77)))
	c.Pass(50 * time.Millisecond)
	o := data.Operation{Client: c.registration(77), Space: "main"}
	for _, want := range []string{"upgrade c first", "start c first"} {
		c.dataEvents(x)
		o.Number++
		c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendTransact(nil, nil, []data.Write{data.DeleteSpace()})))
		c.Pass(50 * time.Millisecond)
		got := strings.Join(c.dataEvents(x), "\n")
		if !strings.Contains(got, "invalid") || !strings.Contains(got, hex.EncodeToString([]byte(want))) {
			t.Errorf("got %q, want a refusal with %q", got, want)
		}
		c.side[2] = 1
		c.Pass(5 * time.Second)
	}
	if rules := c.nodes[0].m.DataRules(); rules != 1 {
		t.Errorf("the data follows rules %d", rules)
	}
}

// Copies with a range get only their keys, and an entry ends in time.
func TestRangesAndTTL(t *testing.T) {
	c := olderCluster(t, new(false))
	x, y := c.dialData(0, "x"), c.dialData(2, "y")
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, data.AppendRegister(nil, 77)))
	c.Pass(50 * time.Millisecond)
	o := data.Operation{Client: c.registration(77), Space: "main"}
	write := func(do data.WriteVerb, keys ...string) {
		var writes []data.Write
		for _, key := range keys {
			writes = append(writes, data.Write{Do: do, Kind: data.Map, Object: "m", Key: key, TTL: 2 * time.Second})
		}
		o.Number++
		c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendTransact(nil, nil, writes)))
		c.Pass(50 * time.Millisecond)
	}
	write(data.WritePut, "a", "b1", "c")
	c.send(y.testConn, frame.AppendNativeOpen(nil, &frame.NativeOpenInfo{
		Copy: 4, Kind: uint8(data.Map), Space: []byte("main"), Object: []byte("m"), From: []byte("b"), End: []byte("c"),
	}))
	c.Pass(50 * time.Millisecond)
	write(data.WriteExpiring, "a", "b2", "c")
	c.Pass(1900 * time.Millisecond)
	c.wantData(y, "copy 4 flags 3 at 5: b1=/5", "change 4 at 6: b2= false")
	c.Pass(time.Second)
	got := c.dataEvents(y)
	if len(got) != 1 || !strings.HasSuffix(got[0], "b2= true") {
		t.Errorf("a second after its time, the entry has the events %q", got)
	}
	before := c.nodes[0].m.replica.Len()
	c.Pass(5 * time.Second)
	if after := c.nodes[0].m.replica.Len(); before > 14 || after != before {
		t.Errorf("five ticks make a log of %d entries, and without leases it grows to %d", before, after)
	}
}
