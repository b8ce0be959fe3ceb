// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// besideNoStorage starts the voters a, b and c, of which c lacks storage.
func besideNoStorage(t *testing.T, tune func(*Config)) *cluster {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b", "c"}
		cfg.DataLacksStorage = cfg.Me.Name == "c"
		tune(cfg)
	}, "a", "b", "c")
	c.Pass(10 * time.Second) // the first data waits for earlier leases
	return c
}

const addInJSON = `{"do":"add","space":"main","counter":"json","value":1}`

// askOutside gives a daemon a request in JSON. The answer will be among its replies.
func (c *cluster) askOutside(i int, body string) {
	n := c.nodes[i]
	n.m.HandleJSONRequest(c.Now, &dataserver.JSONRequest{From: Outside, Body: []byte(body), Most: 1 << 10}, &n.fx)
	c.after(i)
}

// A connected voter that never gets the log stalls nothing: reads succeed, and updates get the refusal.
func TestNoStorageBesideVoterWithoutLog(t *testing.T) {
	c := besideNoStorage(t, func(cfg *Config) { cfg.DataID = uint64(cfg.Me.Name[0]) })
	c.restartWith(1, func(cfg *Config) { cfg.DataNeeds = 1 << 40 })
	c.askOutside(0, addInJSON)
	c.askOutside(0, `{"do":"get","space":"main","map":"m","key":"k"}`)
	c.Pass(time.Second)
	r := c.nodes[0].replies
	if len(r) != 2 || !strings.Contains(string(r[0].Body), "refuses") || !strings.Contains(string(r[1].Body), "not found") {
		t.Errorf("STORAGE: the requests get %+v", r)
	}
}

// While b is connected, the hold of c does not replace that of b, whose disk never answers.
func TestNoStorageDoesNotCommit(t *testing.T) {
	c := besideNoStorage(t, func(cfg *Config) { cfg.DataDurable = cfg.Me.Name == "b" })
	r := c.nodes[0].m.replica
	if r.Len() == 0 || r.Committed() > 0 {
		t.Errorf("STORAGE: %d of %d entries have committed without b", r.Committed(), r.Len())
	}
}

// Updates are under way when b fails, and commit with the hold of c. Their clients must get no acknowledgement.
func TestNoStorageWithholdsAnswers(t *testing.T) {
	c := besideNoStorage(t, func(*Config) {})
	a := c.nodes[0]
	x := c.dialData(0, "x")
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	ask := func() { c.askOutside(0, addInJSON) }
	ask()
	c.Pass(time.Second)
	c.dataEvents(x)

	c.side[1] = 1
	before := a.m.replica.Committed()
	o := update.Operation{Client: c.registration(77), Number: 1, Space: "main", Object: "m"}
	put := frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, "k", []byte("v")))
	c.send(x.testConn, put)
	ask()
	c.Pass(3 * time.Second)
	if got := a.m.replica.Committed(); got < before+3 {
		t.Fatalf("the log has grown from %d to %d, so it lacks a term and both updates", before, got)
	}
	c.send(x.testConn, put)
	c.Pass(time.Second)
	events := c.dataEvents(x)
	isAnswer := func(e string) bool { return strings.HasPrefix(e, "answer") }
	if slices.ContainsFunc(events, isAnswer) || !strings.Contains(events[len(events)-1], "refuses updates") {
		t.Errorf("STORAGE: the client gets %q", events)
	}
	if len(a.replies) != 2 || !strings.Contains(string(a.replies[1].Body), `"unknown"`) {
		t.Errorf("STORAGE: the requests in JSON get %+v", a.replies)
	}
}
