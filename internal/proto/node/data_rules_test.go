// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// Copies with a range get only their keys, and an entry ends in time.
func TestRangesAndTTL(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	x, y := c.dialRegistered("x"), c.dialData(2, "y")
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

// oldState returns the durable state of a voter whose log has begun with old rules.
func oldState(t *testing.T, voters []string, rules uint64, updates ...[]byte) *replica.DurableState {
	const epoch, kindBegin = 1000, 8
	var list replica.List
	for i, name := range voters {
		list.Voters = append(list.Voters, replica.Voter{Name: name, ID: uint64(1 + i)})
	}
	list.Since = 1
	log := [][]byte{list.Append(binary.BigEndian.AppendUint64([]byte{kindBegin}, epoch))}
	if rules > 1 {
		updates = slices.Insert(updates, 0, update.AppendRules(nil, rules))
	}
	for _, u := range updates {
		log = append(log, replica.AppendUpdate(nil, u)[1:])
	}
	durable := new(replica.DurableState)
	err := durable.Apply(&replica.Change{
		Epoch: epoch, LastTerm: evs.RingID{Seq: 1, Rep: 1}, Committed: update.Position(len(log)),
		Entries: slices.Values(log),
	})
	if err != nil {
		t.Fatal(err)
	}
	return durable
}

// withRules gives the voters data of old rules.
func withRules(t *testing.T, cfg *Config, rules uint64, updates ...[]byte) {
	cfg.NewCluster = false
	cfg.Stable = false
	cfg.StoredRingSeq = 1
	if i := slices.Index(cfg.DataVoters, cfg.Me.Name); i >= 0 {
		cfg.DataID, cfg.DataDurableState = uint64(1+i), oldState(t, cfg.DataVoters, rules, updates...)
	}
}

// Daemons raise old rules without a client or an operator, also while a voter is absent. Then they come to rest.
func TestRaise(t *testing.T) {
	for rules := uint64(1); rules <= data.LiveRules; rules++ {
		c := newTunedCluster(t, func(cfg *Config) {
			cfg.DataVoters = []string{"a", "b", "c"}
			withRules(t, cfg, rules, update.AppendRegister(nil, 77))
		}, "a", "b")
		c.Pass(time.Second)
		for _, n := range c.nodes {
			if n.m.DataRules() != data.LiveRules || n.serve.State().Registration(77) == 0 {
				t.Fatalf("RAISE: rules %d have become rules %d", rules, n.m.DataRules())
			}
		}
		raises := c.raises()
		if (raises > 0) != data.NeedsRaise(rules) || raises > 2 {
			t.Errorf("RAISE: two daemons have raised rules %d with %d updates", rules, raises)
		}
		c.side[1] = 1
		c.Pass(3 * time.Second)
		c.side[1] = 0
		c.Pass(3 * time.Second)
		a := c.nodes[0]
		err := a.m.UpgradeData(c.Now, &a.fx)
		c.after(0)
		c.Pass(time.Second)
		if c.raises() != raises {
			t.Errorf("RAISE: a merge and the command have added %d updates", c.raises()-raises)
		}
		if err == nil || a.m.DataRules() != data.LiveRules {
			t.Errorf("RAISE: without a voter, the command has given the data rules %d: %v", a.m.DataRules(), err)
		}
	}
}

// The newest rules wait for the operator.
func TestUpgradeData(t *testing.T) {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b"}
		withRules(t, cfg, data.LiveRules)
	}, "a", "b")
	c.Pass(time.Second)
	a := c.nodes[0]
	before := a.m.DataRules()
	err := a.m.UpgradeData(c.Now, &a.fx)
	c.after(0)
	c.Pass(time.Second)
	if after := c.nodes[1].m.DataRules(); err != nil || before != data.LiveRules || after != data.Rules {
		t.Errorf("RAISE: the command has changed rules %d to %d: %v", before, after, err)
	}
}

// raises counts the updates with LiveRules after the first entries of the log.
func (c *cluster) raises() (n int) {
	r := c.nodes[0].m.replica
	for u := range r.Updates(2, r.Committed()) {
		if bytes.Equal(u, update.AppendRules(nil, data.LiveRules)) {
			n++
		}
	}
	return n
}

// A client sends an update that needs newer rules before the daemon has applied its log. The raise precedes it.
func TestRaisePrecedesUpdate(t *testing.T) {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a"}
		withRules(t, cfg, 1, update.AppendRegister(nil, 77))
	}, "a")
	o := update.Operation{Client: c.registration(77), Number: 1, Space: "main"}
	c.lags = true
	c.restartWith(0, func(cfg *Config) { withRules(t, cfg, 1, update.AppendRegister(nil, 77)) })
	x := c.dialData(0, "x")
	write := update.Write{Do: update.WriteExpiring, Kind: update.Map, Object: "m", Key: "k", TTL: time.Hour}
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendTransact(nil, nil, []update.Write{write})))
	c.Pass(50 * time.Millisecond)
	c.lags = false
	c.nodes[0].apply()
	c.after(0)
	c.Pass(time.Second)
	if c.nodes[0].serve.State().Len("main", "m") != 1 {
		t.Errorf("RAISE: the entry with a time to live is missing; the client got %q", c.dataEvents(x))
	}
}

// Two voters run an old release. The third one names them, and begins no data of its own until they have stopped.
func TestBesideTooOld(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	c.writer()(0, 1, true)
	for i := 1; i <= 2; i++ {
		c.restartWith(i, func(cfg *Config) { cfg.Membership.Level = 3 })
	}
	a := c.nodes[0]
	const want = "refusing daemons of a release before 0.8.0: b, c;"
	texts := []string{a.m.DataStatus().Text, a.m.DataUnready(c.Now).String()}
	refusals := []error{a.m.RecoverData(c.Now, "a", &a.fx), a.m.RecoverData(c.Now, "", &a.fx)}
	for _, err := range append(refusals, a.m.Bootstrap(c.Now, true, &a.fx)) {
		texts = append(texts, fmt.Sprint(err))
	}
	for i, text := range texts {
		if !strings.Contains(text, want) {
			t.Errorf("OLDER: text %d is %q", i, text)
		}
	}
	c.Hosts[1], c.Hosts[2] = nil, nil
	c.Pass(time.Minute)
	err := a.m.RecoverData(c.Now, "a", &a.fx)
	if err != nil {
		t.Errorf("OLDER: after the old daemons have stopped: %v", err)
	}
}
