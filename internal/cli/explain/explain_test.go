// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
	"evensong/internal/cli/monitor"
	"evensong/internal/server/config"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// cluster is three daemons of this process. Each has a runtime and a state directory of its own, as on a host of its
// own.
type cluster struct {
	fixture *testdaemon.Fixture
	t       *testing.T
	dir     string
	conf    config.Config
	hosts   map[string]*setup.Daemon
}

func (c *cluster) start(i int) {
	name := c.conf.Daemons[i].Name
	conf := c.conf
	conf.Local.RuntimeDir, conf.Local.StateDir = filepath.Join(c.dir, name), filepath.Join(c.dir, name, "state")
	addSocket := func(cfg *setup.Config) { cfg.Admin.UseDefaultSocket(&conf, i) }
	c.hosts[name] = c.fixture.Serve(conf, i, nil, addSocket)
}

func newCluster(t *testing.T) *cluster {
	dir := testcluster.ShortDir(t)
	c := &cluster{fixture: testdaemon.OnSockets(t), t: t, dir: dir, hosts: map[string]*setup.Daemon{}}
	t.Cleanup(c.stop)
	c.conf = config.Config{Cluster: dir, Ranked: true, DangerousMonitor: true}
	c.conf.Local.UnixSockets = []string{}
	c.conf.Local.Listen = []string{"127.0.0.1:0"}
	for i, name := range []string{"a", "b", "c"} {
		at := testport.Addr(t)
		c.conf.Daemons = append(c.conf.Daemons, config.Daemon{Name: name, Addr: at, Segment: i})
		c.conf.Segments = append(c.conf.Segments, config.Segment{Addr: at, Kind: config.Unicast, Daemons: []int{i}})
	}
	for i := range c.conf.Daemons {
		c.start(i)
	}
	return c
}

func (c *cluster) stop() {
	for _, h := range c.hosts {
		h.Stop()
		<-h.Done()
	}
	clear(c.hosts)
}

// members waits until a daemon has so many members.
func (c *cluster) members(name string, n int) {
	c.t.Helper()
	testwait.Until(c.t, func() bool {
		m, err := c.hosts[name].Members(c.t.Context())
		return err == nil && len(m) == n
	}, name, " has ", n, " members")
}

// explained waits until daemon a explains a change in these words. Events reach the log a moment after the change.
func (c *cluster) explained(what, want string) {
	c.t.Helper()
	var out bytes.Buffer
	testwait.Until(c.t, func() bool {
		out.Reset()
		if err := Explain(c.t.Context(), monitor.Reach{Dir: filepath.Join(c.dir, "a")}, what, false, false, &out); err != nil {
			fmt.Fprint(&out, err)
		}
		return strings.Contains(out.String(), want)
	}, "explain ", what, " says ", want, ", but\n", &out)
}

// From the host of one daemon, operators learn the facts that the others know.
func TestExplain(t *testing.T) {
	t.Parallel() // it waits
	c := newCluster(t)
	c.members("a", 3)
	c.members("b", 3)
	c.explained("", "started")

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn, err := client.Dial(ctx, "evensong://"+c.hosts["b"].ListenAddrs()[0].String(), client.WithName("bob"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.Join(ctx, "chat"); err != nil {
		t.Fatal(err)
	}
	c.explained("chat", "certain: #bob#b joined")
	b := admin.NewClient(c.hosts["b"].AdminAddrs()[0], admin.DialOptions{})
	defer b.Close()
	s, err := b.Sessions(ctx, 0, 1)
	if err != nil || len(s.Sessions) != 1 {
		t.Fatal(s, err)
	}
	if _, err := b.CloseSession(ctx, s.Sessions[0].ID); err != nil {
		t.Fatal(err)
	}
	c.explained("chat", "certain: an operator closed the session of #bob#b")

	for _, h := range c.hosts {
		x := admin.NewClient(h.AdminAddrs()[0], admin.DialOptions{})
		if _, err := x.Partition(ctx, api.Partition{Components: map[string]int{"c": 1}}); err != nil {
			t.Fatal(err)
		}
		x.Close()
	}
	c.members("a", 2)
	c.explained("", "an operator's partition separates")
	for _, h := range c.hosts {
		x := admin.NewClient(h.AdminAddrs()[0], admin.DialOptions{})
		if _, err := x.Heal(ctx); err != nil {
			t.Fatal(err)
		}
		x.Close()
	}
	c.members("a", 3)
	c.explained("", "an operator's partition ended")

	c.hosts["b"].Stop()
	<-c.hosts["b"].Done()
	c.members("a", 2)
	c.explained("", "unknown: b does not answer")
	c.start(1)
	c.members("a", 3)
	c.explained("", "b started")
	c.explained("", "before that:\nchange ")

	if err := c.hosts["c"].Close(); err != nil {
		t.Fatal(err)
	}
	c.members("a", 2)
	c.explained("", "c shut down")
}

// An event that all daemons have seen is one line. Names of users do not make further ones.
func TestRows(t *testing.T) {
	at := time.Now()
	joined := func(daemon string, after time.Duration) history.Record {
		return history.Record{Daemon: daemon, Event: history.Event{Time: at.Add(after), Kind: history.Group, Group: "g\n\x1b[2J", Text: "#x#a joined"}}
	}
	list := []history.Record{joined("b", 0), joined("a", time.Millisecond), joined("a", 2*time.Millisecond), joined("b", time.Minute)}
	for _, d := range []string{"p", "q", "r", "s", "t"} {
		list = append(list, joined(d, time.Minute))
	}
	var got []string
	for _, r := range rows(list) {
		got = append(got, r.names()+": "+r.text)
	}
	const text = `: group g\n\u001b[2J: #x#a joined`
	if want := []string{"a b" + text, "a" + text, "b p q r +2" + text}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// output has the events that a command prints as JSON, one in each call of Write. Each must be there once.
type output struct {
	t    *testing.T
	mu   sync.Mutex // guards the rest
	text bytes.Buffer
	seen map[string]bool
	list []history.Record
}

func (o *output) Write(line []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var e history.Record
	if err := json.Unmarshal(line, &e); err != nil {
		o.t.Errorf("%s: %v", line, err)
	}
	id := fmt.Sprint(e.Daemon, e.ID)
	if o.seen[id] {
		o.t.Errorf("twice: %s", line)
	}
	o.seen[id], o.list = true, append(o.list, e)
	return o.text.Write(line)
}

func (o *output) count(daemon string, kind history.Kind) (n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i := range o.list {
		if e := &o.list[i]; e.Daemon == daemon && e.Kind == kind {
			n++
		}
	}
	return n
}

// The events of all daemons come through one of them. When that ends, they continue through another one, without a gap.
func TestFollow(t *testing.T) {
	t.Parallel() // it waits
	c := newCluster(t)
	for _, d := range []string{"a", "b", "c"} {
		c.members(d, 3) // the stream begins with what daemons recorded that can be reached
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := output{t: t, seen: map[string]bool{}}
	ended := make(chan error, 1)
	go func() {
		r := monitor.Reach{Admin: []string{c.hosts["a"].AdminAddrs()[0], c.hosts["b"].AdminAddrs()[0]}}
		ended <- Follow(ctx, r, Choice{Limit: 100}, true, &out, io.Discard)
	}()
	count := func(daemon string, kind history.Kind, n int) {
		t.Helper()
		testwait.Until(t, func() bool { return out.count(daemon, kind) == n || t.Failed() }, n, " events ", kind, " of ", daemon, "\n", &out.text)
	}
	for _, d := range []string{"a", "b", "c"} {
		count(d, history.Start, 1)
	}
	if err := c.hosts["a"].Close(); err != nil {
		t.Fatal(err)
	}
	c.members("b", 2)
	if err := c.hosts["c"].Close(); err != nil {
		t.Fatal(err)
	}
	c.start(0)
	c.start(2)
	for _, d := range []string{"a", "c"} {
		count(d, history.Stop, 1)
		count(d, history.Start, 2)
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
