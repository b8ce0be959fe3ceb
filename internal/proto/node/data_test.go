// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/session"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

func dataCluster(t *testing.T, names ...string) *cluster {
	return newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = names
	}, names...)
}

func (c *cluster) dialData(node int, user string) *nativeConn {
	c.t.Helper()
	return c.dialHello(node, &frame.NativeHello{User: user, Program: "test", Capabilities: []string{frame.NativeCapData}})
}

// durableCluster is dataCluster with disks, which write only when the test says so.
func durableCluster(t *testing.T, names ...string) *cluster {
	return newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters, cfg.DataDurable = names, true
	}, names...)
}

// dialRegistered returns a client of the first daemon that has registered with the id 77. It drops the frames so far.
func (c *cluster) dialRegistered(user string) *nativeConn {
	c.t.Helper()
	k := c.dialData(0, user)
	c.send(k.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	c.Pass(50 * time.Millisecond)
	c.dataEvents(k)
	return k
}

// registration returns the registration of the client with an id.
func (c *cluster) registration(id uint64) update.Registration {
	return c.nodes[0].serve.State().Registration(id)
}

// dataEvents are the frames about data that came, in words, without the random registrations.
func (c *cluster) dataEvents(k *nativeConn) (list []string) {
	c.t.Helper()
	epoch := c.nodes[k.node].m.replica.Epoch()
	for _, b := range c.bodies(k) {
		text, fault := b.t.String(), frame.NativeFine
		switch b.t {
		case frame.NativeData:
			var d frame.NativeDataInfo
			d, fault = frame.ParseNativeData(b.b)
			const known = frame.NativeDataOpenFlags | frame.NativeDataShares | frame.NativeDataTerms |
				frame.NativeDataEarly | frame.NativeDataBlockers
			text = fmt.Sprintf("data %d %t %s", d.Flags&^known, d.Epoch == uint64(epoch), d.Sentence)
		case frame.NativeAnswer:
			var a frame.NativeAnswerInfo
			a, fault = frame.ParseNativeAnswer(b.b)
			text = fmt.Sprintf("answer %d at %d: %v %d %x", a.Number, a.Position, update.Outcome(a.Outcome), a.Version, a.Value)
			if a.More > 0 {
				text += fmt.Sprintf("and %d more", a.More)
			}
		case frame.NativeReady:
			var r frame.NativeReadyInfo
			r, fault = frame.ParseNativeReady(b.b)
			text = fmt.Sprintf("ready %d at %d", r.Request, r.Position)
			if r.Early {
				text = "early " + text
			}
		case frame.NativeCopy:
			var p frame.NativeCopyPart
			p, fault = frame.ParseNativeCopy(b.b)
			text = fmt.Sprintf("copy %d flags %d at %d:", p.Copy, p.Flags, p.Position)
			for e := range p.Entries.All() {
				text += fmt.Sprintf(" %s=%s/%d", e.Key, e.Value, e.Version)
			}
		case frame.NativeChange:
			var x frame.NativeChangeInfo
			x, fault = frame.ParseNativeChange(b.b)
			text = ""
			for e := range x.Changes.All() {
				if text != "" {
					list = append(list, text)
				}
				text = fmt.Sprintf("change %d at %d: %s=%s %t", x.Copy, e.Position, e.Key, e.Value, e.Deleted)
			}
		case frame.NativeReject:
			var r frame.NativeRejectInfo
			r, fault = frame.ParseNativeReject(b.b)
			text = fmt.Sprintf("reject %d %v %d: %s", r.Request, r.Type, int(r.Code), r.Sentence)
		default:
		}
		if fault != frame.NativeFine {
			c.t.Fatalf("%v: %v", b.t, fault)
		}
		list = append(list, text)
	}
	return list
}

func (c *cluster) wantData(k *nativeConn, want ...string) {
	c.t.Helper()
	if got := c.dataEvents(k); fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
		c.t.Errorf("got  %q\nwant %q", got, want)
	}
}

// Clients at two daemons change a map, and see each other's changes.
func TestDataOfClients(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	x, y := c.dialData(0, "x"), c.dialData(2, "y")
	open := frame.NativeOpenInfo{Copy: 4, Kind: uint8(update.Map), Space: []byte("main"), Object: []byte("m")}
	c.send(y.testConn, frame.AppendNativeOpen(nil, &open))
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	c.Pass(50 * time.Millisecond)
	c.wantData(x, "answer 0 at 4: done 77 ")
	c.wantData(y, "copy 4 flags 3 at 3:")

	o := update.Operation{Client: c.registration(77), Number: 1, Space: "main", Object: "m"}
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, "k", []byte("v"))))
	o.Number, o.Object = 2, "n"
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendAdd(nil, 5)))
	c.Pass(50 * time.Millisecond)
	c.wantData(x, "answer 1 at 5: done 5 ", "answer 2 at 6: done 6 0000000000000005")
	c.wantData(y, "change 4 at 5: k=v false")

	c.send(y.testConn, frame.AppendNativeRead(nil, 9))
	open.Copy = 5
	c.send(x.testConn, frame.AppendNativeOpen(nil, &open))
	open.Kind = uint8(update.Counter)
	c.send(x.testConn, frame.AppendNativeOpen(nil, &open))
	c.Pass(50 * time.Millisecond)
	c.wantData(y, "ready 9 at 6")
	c.wantData(x, "copy 5 flags 3 at 6: k=v/5", `reject 5 OPEN -24: "m" in the space "main" is a map`)
}

// Without a majority updates wait, and clients know why.
func TestDataWaits(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	x := c.dialData(0, "x")
	c.side[0] = 1
	c.Pass(5 * time.Second)
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	c.Pass(time.Second)
	c.side[0] = 0
	c.Pass(5 * time.Second)
	got := c.dataEvents(x)
	if len(got) != 3 || !strings.Contains(got[0], "; start b, c, or") || got[2] != "data 1 true " {
		t.Errorf("%q", got)
	}
}

// After most voters have lost their memory, the daemons say what to do. It helps.
func TestDataLost(t *testing.T) {
	names := []string{"a", "b", "c"}
	c := dataCluster(t, names...)
	c.dialRegistered("x")
	restart := func(nodes ...int) {
		for _, i := range nodes {
			c.reboot(i, func(*Config) {})
		}
		c.Pass(10 * time.Second)
	}
	restart(1, 2)
	for i, n := range c.nodes {
		if s := n.m.DataStatus(); s.Text != "too many voters have lost the data. Choose the copy to continue with: evensong data recover" {
			t.Errorf("daemon %s: %+v", names[i], s)
		}
	}
	restart(0, 1, 2)
	if s := c.nodes[0].m.DataStatus(); !s.Commits {
		t.Errorf("after the restart: %+v", s)
	}
}

// Daemons with different lists of voters keep no data, and say why.
func TestDataVotersDiffer(t *testing.T) {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b"}[:1+cfg.Me.Rank]
	}, "a", "b")
	for i, n := range c.nodes {
		if s := n.m.DataStatus(); !strings.Contains(s.Text, "different lists of voters") {
			t.Errorf("daemon %d: %+v", i, s)
		}
	}
}

// While disks are full, updates do not commit. The log stays bounded, and clients send the dropped updates again.
func TestDataOnFullDisks(t *testing.T) {
	testlong.Test(t, "large data")
	c := durableCluster(t, "a")
	n := c.nodes[0]
	c.writeLog(0)
	x := c.dialRegistered("x")
	c.writeLog(0)
	c.dataEvents(x)
	o := update.Operation{Client: c.registration(77), Space: "main", Object: "m"}
	for range 80 {
		o.Number++
		c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, "k", make([]byte, update.MaxSmallValue))))
		c.Pass(50 * time.Millisecond)
	}
	if got := c.dataEvents(x); len(got) != 1 || !strings.HasPrefix(got[0], "data 0 true too many voters cannot write") || n.m.replica.Uncommitted() > uncommittedBytes+2*update.MaxSmallValue {
		t.Errorf("%q; %d bytes are not committed", got, n.m.replica.Uncommitted())
	}
	c.writeLog(0)
	if got := c.dataEvents(x); len(got) < 60 || len(got) > 70 || !slices.Contains(got, "data 3 true ") {
		t.Errorf("%d frames: %q", len(got), got)
	}
}

// The limit of one daemon's configuration goes into the log, and applies to all daemons.
func TestDataLimit(t *testing.T) {
	c := dataCluster(t, "a", "b")
	c.reconfigure(0, func(next *Config) { next.DataLimit = 5 << 20 })
	c.Pass(50 * time.Millisecond)
	c.reconfigure(1, func(next *Config) { next.MaxSessions = 7 }) // without a setting
	c.Pass(50 * time.Millisecond)
	for _, n := range c.nodes {
		if got := n.serve.State().Limit(); got != 5<<20 {
			t.Errorf("the limit is %d", got)
		}
	}
}

// All daemons know which disks cannot write. Updates wait only if most voters have this problem.
func TestDiskError(t *testing.T) {
	names := []string{"a", "b", "c"}
	c := durableCluster(t, names...)
	for i := range names {
		c.writeLog(i)
	}
	for _, x := range []struct {
		do   func()
		want string
	}{
		{func() { c.failDisks(replica.DiskFull, 0) }, ""},
		{func() { c.failDisks(replica.DiskSlow, 1) }, ""}, // its updates commit late
		{func() { c.writeLog(1) }, ""},
		{func() { c.failDisks(replica.DiskFails, 1) }, "the disk of a is full, the disk of b fails"},
		{func() { c.writeLog(0) }, ""},
	} {
		x.do()
		for i, n := range c.nodes {
			if s := n.m.DataStatus(); s.Commits != (x.want == "") || !strings.Contains(s.Text, x.want) {
				t.Errorf("%s: %+v, want %q", names[i], s, x.want)
			}
		}
	}
}

// A daemon whose data has failed keeps a bounded number of updates.
func TestFailedLog(t *testing.T) {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters, cfg.DataLog = []string{"b"}, 1000
	}, "a", "b")
	a, b := c.nodes[0], c.nodes[1]
	a.m.HandleDataFailed(c.Now, &a.fx)
	c.after(0)
	most := 0
	for range 300 {
		b.m.Update(c.Now, make([]byte, 100), &b.fx)
		c.after(1)
		c.Pass(10 * time.Millisecond)
		most = max(most, a.m.Replica().Bytes())
	}
	if most < 3000 || most > 5000 || a.m.Replica().Bytes() > 0 || b.m.Replica().Committed() < 300 {
		t.Errorf("the log had %d bytes, and now %d; %d updates are committed", most, a.m.Replica().Bytes(), b.m.Replica().Committed())
	}
	if s := a.m.DataStatus(); s.Commits || !strings.Contains(s.Text, "an internal error has stopped the replicated data") {
		t.Errorf("%+v", s)
	}

	c.partition(map[string]int{"a": 0, "b": 1}, time.Second)
	c.Pass(20 * time.Second)
	at := b.m.Replica().Committed()
	b.m.Update(c.Now, update.AppendLeave(nil, 1), &b.fx)
	c.after(1)
	c.Pass(time.Second)
	if b.m.Replica().Committed() == at || c.members(1) != "[a b]" {
		t.Errorf("after a partition with the members %v, no update commits at b: %+v", c.members(1), b.m.DataStatus())
	}
}

// A daemon that does not know the rules of the updates stops its data, and says what to do. Messages continue.
func TestLaterRules(t *testing.T) {
	c := dataCluster(t, "a", "b")
	x, y := c.dialData(0, "x"), c.connect(1, "y", true)
	c.dataEvents(x)
	a, b := c.nodes[0].m, c.nodes[1]
	b.m.Update(c.Now, update.AppendRules(nil, data.Rules+1), &b.fx)
	c.after(1)
	c.Pass(50 * time.Millisecond)
	committed := a.Replica().Committed()
	b.m.Update(c.Now, update.AppendLeave(nil, 1), &b.fx)
	c.after(1)
	c.send(y, frame.AppendJoin(nil, "#y#b", "g"))
	c.Pass(50 * time.Millisecond)
	const want = "the replicated data needs a later release; upgrade this daemon"
	if got := c.dataEvents(x); len(got) != 1 || got[0] != "data 0 false "+want {
		t.Errorf("%q", got)
	}
	if s := a.DataStatus(); s.Commits || s.Text != want {
		t.Errorf("%+v", s)
	}
	if n := len(slices.DeleteFunc(c.notes, func(text string) bool { return text != want })); n != 2 {
		t.Errorf("%d notes, want one of each daemon", n)
	}
	if a.Replica().Committed() != committed+1 || len(c.messages(y)) != 1 {
		t.Error("the log or the groups do not go on")
	}
}

// A daemon whose data has changed without an update detects this, and drops the data. The others continue.
func TestWrongData(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	b := c.nodes[1]
	change := func(u []byte) {
		b.m.Update(c.Now, u, &b.fx)
		c.after(1)
	}
	change(update.AppendRegister(nil, 77))
	c.Pass(50 * time.Millisecond)
	o := update.Operation{Client: c.registration(77), Number: 1, Space: "main", Object: "m"}
	change(o.AppendPut(nil, "k", []byte("value")))
	c.Pass(50 * time.Millisecond)
	v, _ := c.nodes[0].serve.State().Value("main", "m", "k")
	v[0]++
	for sent := 0; sent < data.SumEvery; sent += 100 {
		for range 100 {
			change(update.AppendLeave(nil, 1))
		}
		c.Pass(50 * time.Millisecond)
	}
	for i, n := range c.nodes {
		s := n.m.DataStatus()
		if wrong := i == 0; s.Commits == wrong || strings.Contains(s.Text, "differs from that of the other daemons") != wrong || n.m.diskData().Differs != wrong {
			t.Errorf("%d: %+v", i, s)
		}
	}
	if a := c.nodes[0].m.Replica(); a.Committed() != 0 {
		t.Errorf("the replica still has %d entries", a.Committed())
	}
}

// A client cannot act for another one whose space it may not change: it cannot guess registrations.
func TestForeignOperations(t *testing.T) {
	c := dataCluster(t, "a")
	rule := func(user, space access.Pattern) access.Rule {
		return access.Rule{Allow: true, Points: access.PointsOf(access.Change), User: []access.Pattern{user}, Space: []access.Pattern{space}}
	}
	c.setAccess(0, &access.Rules{List: []access.Rule{rule("x", "main"), rule("y", "other")}}, session.Null())
	x, y := c.dialRegistered("x"), c.dialData(0, "y")
	o := update.Operation{Number: 1, Space: "other", Object: "m"}
	for i := range uint64(10) { // y knows when the data began, and can count positions
		o.Client = update.Registration(c.nodes[0].m.replica.Epoch().Plus(i))
		c.send(y.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, "k", nil)))
	}
	c.Pass(50 * time.Millisecond)
	o.Client, o.Space = c.registration(77), "main"
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, "k", []byte("v"))))
	c.Pass(50 * time.Millisecond)
	if v, version := c.nodes[0].serve.State().Value("main", "m", "k"); string(v) != "v" {
		t.Errorf("the value is %q, with version %d", v, version)
	}
}

// A daemon whose data has failed continues without it, and tells its clients.
func TestDataFail(t *testing.T) {
	c := dataCluster(t, "a", "b")
	x, y := c.dialData(0, "x"), c.connect(0, "y", true)
	c.send(x.testConn, frame.AppendNativeRead(nil, 1))
	c.nodes[0].m.HandleDataFailed(c.Now, &c.nodes[0].fx)
	c.after(0)
	z := c.dialData(0, "z")
	c.send(z.testConn, append(frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)), frame.AppendNativeRead(nil, 1)...))
	c.send(y, frame.AppendJoin(nil, "#y#a", "g"))
	c.Pass(50 * time.Millisecond)
	if got := c.dataEvents(x); len(got) != 1 || !strings.HasPrefix(got[0], "data 0 false an internal error has stopped the replicated data") {
		t.Errorf("%q", got)
	}
	if got := c.messages(y); len(got) != 1 {
		t.Errorf("%d views for another client", len(got))
	}
	if m := c.nodes[0].m; m.unhandled != 0 {
		t.Errorf("requests still count %d bytes", m.unhandled)
	}
}

// The owner of the data is slow. Entries wait in the log, its clients are not read, and other clients do not notice.
func TestDataLags(t *testing.T) {
	c := dataCluster(t, "a")
	c.lags = true
	n := c.nodes[0]
	x, y := c.dialData(0, "x"), c.connect(0, "y", true)
	n.catchUp()
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	c.Pass(50 * time.Millisecond)
	n.catchUp()
	c.dataEvents(x)
	o := update.Operation{Client: n.serve.State().Registration(77), Space: "main", Object: "m"}
	for range 40 {
		o.Number++
		c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, "k", make([]byte, 100_000))))
		c.Pass(10 * time.Millisecond)
	}
	bytes := 0
	for _, in := range n.handed {
		for _, e := range in.Entries {
			bytes += len(e)
		}
	}
	if bytes < unappliedBytes/2 || bytes > unappliedBytes+200_000 || n.m.replica.Committed() < 40 {
		t.Errorf("%d bytes are handed over, %d entries committed", bytes, n.m.replica.Committed())
	}
	for i := range uint32(1000) {
		c.send(x.testConn, frame.AppendNativeRead(nil, i))
	}
	if len(x.rest) == 0 || n.m.unhandled > n.m.cfg.InputBytes+requestCost {
		t.Errorf("%d bytes of the client wait, its requests count %d", len(x.rest), n.m.unhandled)
	}
	c.send(y, frame.AppendJoin(nil, "#y#a", "g"))
	c.Pass(50 * time.Millisecond)
	if got := c.messages(y); len(got) != 1 {
		t.Errorf("%d views for another client", len(got))
	}
	n.catchUp()
	c.Pass(50 * time.Millisecond)
	n.catchUp()
	if got := c.dataEvents(x); len(got) != 40+1000 {
		t.Errorf("%d answers", len(got))
	}
}
