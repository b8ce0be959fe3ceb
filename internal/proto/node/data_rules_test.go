// SPDX-License-Identifier: Apache-2.0

package node

import (
	"encoding/hex"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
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
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	c.Pass(50 * time.Millisecond)
	o := update.Operation{Client: c.registration(77), Space: "main"}
	for _, want := range []string{"upgrade c first", "start c first"} {
		c.dataEvents(x)
		o.Number++
		c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendTransact(nil, nil, []update.Write{update.DeleteSpace()})))
		c.Pass(50 * time.Millisecond)
		got := strings.Join(c.dataEvents(x), "\n")
		if !strings.Contains(got, "invalid") || !strings.Contains(got, hex.EncodeToString([]byte(want))) {
			t.Errorf("got %q, want a refusal with %q", got, want)
		}
		c.side[2] = 1
		c.Pass(5 * time.Second)
	}
	if rules := c.nodes[0].m.DataRules(); rules != 1 {
		t.Errorf("the data has format version %d", rules)
	}
}

// Copies with a range get only their keys, and an entry ends in time.
func TestRangesAndTTL(t *testing.T) {
	c := olderCluster(t, new(false))
	x, y := c.dialData(0, "x"), c.dialData(2, "y")
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	c.Pass(50 * time.Millisecond)
	o := update.Operation{Client: c.registration(77), Space: "main"}
	write := func(do update.WriteVerb, keys ...string) {
		var writes []update.Write
		for _, key := range keys {
			writes = append(writes, update.Write{Do: do, Kind: update.Map, Object: "m", Key: key, TTL: 2 * time.Second})
		}
		o.Number++
		c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendTransact(nil, nil, writes)))
		c.Pass(50 * time.Millisecond)
	}
	write(update.WritePut, "a", "b1", "c")
	c.send(y.testConn, frame.AppendNativeOpen(nil, &frame.NativeOpenInfo{
		Copy: 4, Kind: uint8(update.Map), Space: []byte("main"), Object: []byte("m"), From: []byte("b"),
		End: []byte("c"),
	}))
	c.Pass(50 * time.Millisecond)
	write(update.WriteExpiring, "a", "b2", "c")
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

// clusterOffering returns three voters. c offers only some features.
func clusterOffering(t *testing.T, features evs.Features) *cluster {
	return newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b", "c"}
		cfg.Membership.Features = evs.AllFeatures
		if cfg.Me.Name == "c" {
			cfg.Membership.Features = features
		}
	}, "a", "b", "c")
}

// The features of the releases that know rules 1, 2 and 3.
const (
	featuresOfRules1 = evs.FeatureDataChecks - 1
	featuresOfRules2 = evs.FeatureDataRecovery - 1
	featuresOfRules3 = evs.FeatureRules4 - 1
)

func TestRulesOfNewData(t *testing.T) {
	offers := []evs.Features{featuresOfRules1, featuresOfRules2, featuresOfRules3, evs.Level0, evs.Level3, evs.Level4}
	for i, features := range offers {
		c := clusterOffering(t, features)
		c.Pass(time.Second)
		got := c.nodes[0].m.DataRules()
		if got != uint64(i+1) {
			t.Errorf("beside a daemon with the features %#x, new data has format version %d, want %d", features, got, i+1)
		}
	}
}

// The command gives the data the newest rules that all daemons know. If there are none, it names the older daemon.
func TestUpgradeStepByStep(t *testing.T) {
	c := clusterOffering(t, featuresOfRules1)
	a := c.nodes[0]
	for i, next := range []evs.Features{featuresOfRules2, featuresOfRules3, evs.Level0, evs.Level3, evs.Level4} {
		_, err := a.m.UpgradeData(c.Now, &a.fx)
		if err == nil || !strings.Contains(err.Error(), "upgrade c first") {
			t.Fatalf("with rules %d, the error is %v", i+1, err)
		}
		c.restartWith(2, func(cfg *Config) { cfg.Membership.Features = next })
		c.Pass(5 * time.Second)
		if a.m.DataRules() != uint64(i+1) {
			t.Fatalf("without a command, rules %d became rules %d", i+1, a.m.DataRules())
		}
		rules, err := a.m.UpgradeData(c.Now, &a.fx)
		c.Pass(time.Second)
		if err != nil || rules != uint64(i+2) || a.m.DataRules() != rules {
			t.Fatalf("the command returns %d, %v, and the data has format version %d, want %d", rules, err, a.m.DataRules(), i+2)
		}
	}
}

// A write that needs rules 2 gets these, whether or not the daemons know later ones.
func TestAutomaticUpgradeEndsAtRules2(t *testing.T) {
	for _, next := range []evs.Features{featuresOfRules2, featuresOfRules3, evs.AllFeatures} {
		c := clusterOffering(t, featuresOfRules1)
		c.restartWith(2, func(cfg *Config) { cfg.Membership.Features = next })
		c.Pass(5 * time.Second)
		x := c.dialData(0, "x")
		c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
		c.Pass(50 * time.Millisecond)
		o := update.Operation{Client: c.registration(77), Number: 1, Space: "main"}
		c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendTransact(nil, nil, []update.Write{update.DeleteSpace()})))
		c.Pass(50 * time.Millisecond)
		got := c.nodes[0].m.DataRules()
		if got != 2 {
			t.Errorf("beside a daemon with the features %#x, the data has format version %d", next, got)
		}
	}
}
