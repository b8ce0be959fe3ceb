// SPDX-License-Identifier: Apache-2.0

package node

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/session"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// askPlain sends a request from a client of the Spread protocol.
func (c *cluster) askPlain(k *testConn, me, request string) {
	daemon := me[strings.LastIndexByte(me, '#'):]
	c.send(k, frame.AppendMulticast(nil, me, frame.MulticastType(evs.Agreed, false), 7, []string{"#!data" + daemon}, []byte(request)))
}

// answers are the messages that a client of the Spread protocol got, which must be from the data.
func (c *cluster) answers(k *testConn, from string) (list []string) {
	c.t.Helper()
	for _, m := range c.messages(k) {
		if string(m.Name) != from || m.Groups.Len() != 1 {
			c.t.Errorf("a message from %s to %v", m.Name, m.Groups.Strings())
		}
		list = append(list, string(m.Data))
	}
	return list
}

// TestAsks: clients of both protocols change and read the same data at different daemons.
func TestAsks(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	x, y := c.connect(0, "x", false), c.dialNative(1, "y")
	c.askPlain(x, "#x#a", `{"id":"1","do":"put","map":"m","key":"k","value":7}`)
	c.Pass(50 * time.Millisecond)
	if got := c.answers(x, "#!data#a"); len(got) != 1 || got[0] != `{"id":"1","outcome":"done","version":5}` {
		t.Errorf("put: %q", got)
	}
	c.send(y.testConn, castNative(9, evs.Safe, []byte(`{"do":"get","map":"m","key":"k"}`), "#!data#b"))
	c.Pass(50 * time.Millisecond)
	want := []string{"receipt 9", `message "#!data#b" FIFO 0 ["#y#b"] "{\"outcome\":\"done\",\"version\":5,\"value\":7}"`}
	if got := c.events(y, map[evs.ViewID]string{}); !reflect.DeepEqual(got, want) {
		t.Errorf("get: %q, want %q", got, want)
	}
	// A request that came by another way.
	n := c.nodes[2]
	n.m.HandleJSONRequest(c.Now, &dataserver.JSONRequest{From: Outside + 5, Body: []byte(`{"do":"get","map":"m","key":"k","stale":true}`), Most: 1000}, &n.fx)
	n.handed, n.fx.Data = n.fx.Data, nil
	n.apply()
	if r := n.fx.Replies; len(r) != 1 || r[0].To != Outside+5 || string(r[0].Body) != `{"outcome":"done","version":5,"value":7}` {
		t.Errorf("replies %+v", r)
	}
	c.after(2)
	for _, n := range c.nodes {
		if n.m.unhandled != 0 {
			t.Errorf("%d bytes of requests are counted", n.m.unhandled)
		}
	}
	// Messages that only look like requests go where messages go.
	c.send(x, frame.AppendMulticast(nil, "#x#a", frame.MulticastType(evs.Agreed, false), 7, []string{"#!data#b"}, []byte(`{"id":"4","do":"status"}`)))
	if got := c.answers(x, "#!data#a"); len(got) != 1 || got[0] != `{"id":"4","outcome":"invalid","text":"send this request to the daemon to which the client is connected: #!data#a"}` {
		t.Errorf("a request to another daemon: %q", got)
	}
	for _, to := range [][]string{{"#!data#a", "chat"}, {"chat", "#!data#a"}, {"#!dat#a"}} {
		c.send(x, frame.AppendMulticast(nil, "#x#a", frame.MulticastType(evs.Agreed, false), 7, to, []byte(`{"do":"status"}`)))
	}
	if c.Pass(50 * time.Millisecond); len(c.messages(x)) != 0 {
		t.Error("other messages are taken for requests")
	}
}

// TestAsksUnderRules: the access rules decide about requests for data.
func TestAsksUnderRules(t *testing.T) {
	c := dataCluster(t, "a")
	x, y := c.connect(0, "x", false), c.connect(0, "y", false)
	c.setAccess(0, &access.Rules{List: []access.Rule{{Allow: true, Points: access.PointsOf(access.Read), User: []access.Pattern{"x"}}}}, session.Null())
	c.askPlain(x, "#x#a", `{"do":"list"}`)
	c.askPlain(x, "#x#a", `{"do":"add","counter":"n"}`)
	c.askPlain(y, "#y#a", `{"do":"list"}`)
	c.Pass(50 * time.Millisecond)
	for i, k := range []*testConn{x, y} {
		got := fmt.Sprint(c.answers(k, "#!data#a"))
		if strings.Contains(got, `"done"`) != (i == 0) || !strings.Contains(got, `"refused"`) {
			t.Errorf("client %d: %s", i, got)
		}
	}
}

// TestNoRights: a client without a right to data can neither register nor disturb the registrations of others.
func TestNoRights(t *testing.T) {
	c := dataCluster(t, "a")
	x := c.dialRegistered("x")
	client := c.registration(77)
	c.setAccess(0, &access.Rules{List: []access.Rule{{Points: access.PointsOf(access.Join), Group: []access.Pattern{"secret"}}}}, session.Null())
	o := update.Operation{Client: client, Number: 1, Space: "main", Object: "m"}
	for _, u := range [][]byte{update.AppendRegister(nil, 78), update.AppendLeave(nil, client), o.AppendCancel(nil)} {
		c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, u))
	}
	c.send(x.testConn, frame.AppendNativeRead(nil, 9))
	c.Pass(50 * time.Millisecond)
	if got := c.dataEvents(x); len(got) != 4 || !strings.HasPrefix(got[0], "reject 0 UPDATE -9") || !strings.HasPrefix(got[2], "reject 1 UPDATE -9") || !strings.HasPrefix(got[3], "reject 9 READ -9") {
		t.Errorf("%q", got)
	}
	if last, ok := c.nodes[0].serve.State().Client(client, 77); last != 0 || !ok {
		t.Errorf("the registration is there: %v, its last operation is %d", ok, last)
	}
}

// TestRightsEnd: a client loses its copies when new rules forbid them.
func TestRightsEnd(t *testing.T) {
	c := dataCluster(t, "a")
	x := c.dialData(0, "x")
	for i, space := range []string{"main", "other"} {
		c.send(x.testConn, frame.AppendNativeOpen(nil, &frame.NativeOpenInfo{Copy: uint32(i), Kind: uint8(update.Map), Space: []byte(space), Object: []byte("m")}))
	}
	c.dataEvents(x)
	c.setAccess(0, &access.Rules{List: []access.Rule{{Allow: true, Points: access.SpacePoints, Space: []access.Pattern{"main"}}}}, session.Null())
	c.wantData(x, `reject 1 OPEN -9: the access rules no longer permit reading the space "other"`)
}

// TestReloadKeepsData: how a daemon keeps data does not change while it runs.
func TestReloadKeepsData(t *testing.T) {
	c := dataCluster(t, "a")
	was := c.nodes[0].m.DataStatus()
	c.reconfigure(0, func(next *Config) { next.DataDurable, next.DataVoters, next.DataID = !next.DataDurable, nil, 7 })
	if got := c.nodes[0].m.DataStatus(); got != was || !got.Commits || len(c.nodes[0].m.cfg.DataVoters) != 1 {
		t.Errorf("status %+v, was %+v", got, was)
	}
}

// TestAsksWithoutMajority: the client hears in time that nothing was done, or that perhaps it was.
func TestAsksWithoutMajority(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	x := c.connect(0, "x", false)
	c.askPlain(x, "#x#a", `{"do":"add","counter":"n"}`)
	c.Pass(50 * time.Millisecond)
	c.side[0] = 1
	c.askPlain(x, "#x#a", `{"do":"add","counter":"n"}`) // before the daemon knows
	c.Pass(3 * time.Second)
	c.askPlain(x, "#x#a", `{"do":"add","counter":"n"}`)
	c.Pass(10 * time.Second)
	got := c.answers(x, "#!data#a")
	if len(got) != 3 || !strings.Contains(got[0], `"value":1`) || !strings.Contains(got[1], `"outcome":"unknown"`) || !strings.Contains(got[2], `"outcome":"no majority"`) {
		t.Errorf("%q", got)
	}
	c.side[0] = 0
	c.Pass(3 * time.Second)
	c.askPlain(x, "#x#a", `{"do":"get","counter":"n"}`)
	c.Pass(50 * time.Millisecond)
	if got := c.answers(x, "#!data#a"); len(got) != 1 || !strings.Contains(got[0], `"value":1`) && !strings.Contains(got[0], `"value":2`) {
		t.Errorf("after the split: %q", got)
	}
}

// TestAsksOfFailedData: a daemon whose data has failed answers with that reason.
func TestAsksOfFailedData(t *testing.T) {
	c := dataCluster(t, "a")
	x := c.connect(0, "x", false)
	c.nodes[0].m.HandleDataFailed(c.Now, &c.nodes[0].fx)
	c.after(0)
	c.askPlain(x, "#x#a", `{"id":"3","do":"add","counter":"n"}`)
	if got := c.answers(x, "#!data#a"); len(got) != 1 || !strings.HasPrefix(got[0], `{"id":"3","outcome":"failed","text":"an internal error has stopped the replicated data`) {
		t.Errorf("%q", got)
	}
	if c.nodes[0].m.unhandled != 0 {
		t.Error("the request is still counted")
	}
}

// TestManyAsks: the daemon stops reading requests of a client that has many without an answer.
func TestManyAsks(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	x := c.connect(0, "x", false)
	c.side[0] = 1
	c.Pass(3 * time.Second)
	request := `{"do":"put","map":"m","key":"k","value":"` + strings.Repeat("x", 10000) + `"}`
	for range 100 {
		c.askPlain(x, "#x#a", request)
	}
	if n := c.nodes[0].m.unhandled; n < 256<<10 || n > 400<<10 || len(x.rest) < 50*10000 {
		t.Errorf("%d bytes of requests wait, and %d were not read", n, len(x.rest))
	}
	c.side[0] = 0
	c.Pass(20 * time.Second)
	if got := c.answers(x, "#!data#a"); len(got) != 100 || len(x.rest) != 0 || c.nodes[0].m.unhandled != 0 {
		t.Errorf("%d answers, want 100", len(got))
	}
}

// TestNoSessionHasTheNameOfTheData: no session number leads to this name.
func TestNoSessionHasTheNameOfTheData(t *testing.T) {
	if s := evs.ShortPrivate("#Ångström#a", "Ångström", evs.DataSession, "a"); s != frame.PrivateName(evs.DataUser, "a") {
		t.Fatalf("session %d is %s", evs.DataSession, s)
	}
	c := newCluster(t, "a")
	c.nodes[0].m.lastID = evs.DataSession - 1
	if k := c.dialNative(0, "Ångström"); k.id != evs.DataSession+1 || k.welcome.Short == "#!data#a" {
		t.Errorf("session %d is %s", k.id, k.welcome.Short)
	}
}

// TestDataUnderRules: the rights of spaces hold for clients with a copy, too.
func TestDataUnderRules(t *testing.T) {
	c := dataCluster(t, "a")
	x := c.dialData(0, "x")
	c.setAccess(0, &access.Rules{List: []access.Rule{
		{Allow: true, Points: access.SpacePoints, Space: []access.Pattern{"main"}},
		{Allow: true, Points: access.PointsOf(access.Read), Space: []access.Pattern{"shown"}},
	}}, session.Null())
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	c.Pass(50 * time.Millisecond)
	o := update.Operation{Client: c.registration(77), Number: 1, Space: "main", Object: "m"}
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, "k", []byte("v"))))
	o.Number, o.Space = 2, "shown"
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, "k", []byte("v"))))
	open := frame.NativeOpenInfo{Copy: 7, Kind: uint8(update.Map), Space: []byte("shown"), Object: []byte("m")}
	c.send(x.testConn, frame.AppendNativeOpen(nil, &open))
	open.Copy, open.Space = 5, []byte("other")
	c.send(x.testConn, frame.AppendNativeOpen(nil, &open))
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendCancel(nil)))
	c.Pass(50 * time.Millisecond)
	got := slices.DeleteFunc(c.dataEvents(x), func(s string) bool { return strings.HasPrefix(s, "data ") })
	slices.Sort(got)
	want := []string{"answer 0 at 4: done 77 ", "answer 1 at 5: done 5 ", "answer 2 at 6: canceled 0 ",
		"copy 7 flags 3 at 5:",
		"reject 2 UPDATE -9: the access rules do not permit this: no rule allows change space=shown",
		"reject 5 OPEN -9: the access rules do not permit this: no rule allows read space=other"}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}

// TestAsksUnderFaults: while the network splits and heals, each answer is true. A successful operation takes effect
// once, and none succeeds without a majority.
func TestAsksUnderFaults(t *testing.T) {
	seen := map[string]int{}
	for seed := range testseed.Of(t, 8, 60) {
		r := rand.New(rand.NewPCG(seed, 38)) // few seeds show all outcomes
		c := dataCluster(t, "a", "b", "c")
		var clients []*testConn
		for i, name := range []string{"a", "b", "c"} {
			clients = append(clients, c.connect(i, "x"+name, false))
		}
		me := func(i int) string { return []string{"#xa#a", "#xb#b", "#xc#c"}[i] }
		outcomes := map[string]string{}
		collect := func() {
			for i, k := range clients {
				for _, text := range c.answers(k, "#!data"+me(i)[3:]) {
					var a datajson.Answer
					if err := json.Unmarshal([]byte(text), &a); err != nil || outcomes[a.ID] != "" {
						t.Fatalf("seed %d: answer %s, %v", seed, text, err)
					}
					outcomes[a.ID] = a.Outcome
				}
			}
		}
		asked := 0
		for range 40 {
			switch r.IntN(8) {
			case 0:
				c.side[r.IntN(3)] = r.IntN(2)
			case 1:
				c.Pass(time.Duration(r.Int64N(int64(10*time.Second))) >> r.IntN(12))
			default:
				i := r.IntN(3)
				c.askPlain(clients[i], me(i), fmt.Sprintf(`{"id":"%d","do":"add","counter":"n%[1]d"}`, asked))
				asked++
				c.Pass(time.Duration(r.IntN(int(3 * time.Millisecond))))
			}
			collect()
		}
		c.side = []int{0, 0, 0}
		c.Pass(15 * time.Second)
		collect()
		state := c.nodes[1].serve.State()
		for i := range asked {
			v, _ := state.Value("main", fmt.Sprint("n", i), "")
			n := 0
			if v != nil {
				n = int(v[7])
			}
			outcome := outcomes[fmt.Sprint(i)]
			seen[outcome]++
			if outcome == "" || outcome == datajson.Done && n != 1 || outcome == datajson.NoMajority && n != 0 || n > 1 {
				t.Fatalf("seed %d: request %d counts %d times, and its sender heard %q", seed, i, n, outcome)
			}
		}
	}
	if testseed.Several() && (seen[datajson.Done] == 0 || seen[datajson.NoMajority] == 0 || seen[datajson.Unknown] == 0) {
		t.Errorf("outcomes %v", seen)
	}
	t.Log(seen)
}

// A request waits for a majority while an operator recovers the data. The answer belongs to this request, not to an
// older one, which the daemon applies again.
func TestAskAcrossRecovery(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	c.Pass(time.Second)
	a, x := c.nodes[0], c.connect(0, "x", true)
	c.askPlain(x, "#x#a", `{"id":"old","do":"put","map":"m","key":"old","value":1}`)
	c.Pass(time.Second)
	c.partition(map[string]int{"a": 0, "b": 1, "c": 1}, time.Hour)
	c.Pass(20 * time.Second)
	c.answers(x, "#!data#a")
	c.askPlain(x, "#x#a", `{"id":"new","do":"put","map":"m","key":"new","value":2}`)
	if err := a.m.RecoverData(c.Now, "a", &a.fx); err != nil {
		t.Fatal(err)
	}
	c.after(0)
	c.Pass(10 * time.Second)
	got := c.answers(x, "#!data#a")
	v, version := a.serve.State().Value("main", "m", "new")
	if version == 0 || len(got) != 1 || !strings.Contains(got[0], `"outcome":"done"`) {
		t.Errorf("answers %q; the value is %q, version %d", got, v, version)
	}
}
