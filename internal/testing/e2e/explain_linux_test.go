// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"evensong/client"
	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
	"evensong/internal/cli/explain"
)

// injected is a cause that a test brings about. begin and end run one after the other; between them, the change comes.
type injected struct {
	kind, what string
	about      []string // daemons that the answer names
	quick      bool     // also runs where minutes are too many
	group      string
	at         int // the daemon whose change is explained; not the one with the fault
	begin, end func(c *cluster)
}

// causes are twenty causes, at least three of each kind.
var causes = []injected{
	pause(1, 500*time.Millisecond, false), pause(2, time.Second, true), pause(0, time.Second, false), pause(1, 3*time.Second, false),
	loseToken(0, 1, true), loseToken(1, 2, false), loseToken(2, 0, false),
	{kind: history.CauseLink, what: "the cable of d3 is pulled", about: names(2), quick: true, begin: func(c *cluster) { c.net.cable(2, false) }, end: func(c *cluster) { c.net.cable(2, true) }},
	{kind: history.CauseLink, what: "the network splits: d1 d3 | d2", about: names(1), begin: func(c *cluster) { c.net.split(1) }, end: func(c *cluster) { c.net.split() }},
	{kind: history.CauseLink, what: "nothing from d2 reaches d3", begin: func(c *cluster) { c.net.cut(1, 2) }, end: func(c *cluster) { c.net.mend(1, 2) }},
	{kind: history.CauseLink, what: "d2 and d3 do not reach each other", begin: func(c *cluster) { c.net.strangers(true, 1, 2) }, end: func(c *cluster) { c.net.strangers(false, 1, 2) }},
	dropLong(0, 1, true), dropLong(1, 0, false), dropLong(2, 0, false),
	neglect(0, false), neglect(1, true), neglect(2, false),
	{kind: history.CauseOperator, what: "an operator separates d3", about: names(2), begin: func(c *cluster) {
		c.operate(func(ctx context.Context, x *admin.Client) error {
			_, err := x.Partition(ctx, api.Partition{Components: map[string]int{"d3": 1}})
			return err
		})
	}, end: func(c *cluster) {
		c.operate(func(ctx context.Context, x *admin.Client) error { _, err := x.Heal(ctx); return err })
	}},
	stopByCommand("terminates", true, func(ctx context.Context, x *admin.Client) error { _, err := x.Terminate(ctx); return err }),
	stopByCommand("drains", false, func(ctx context.Context, x *admin.Client) error {
		_, err := x.Drain(ctx, api.Drain{Deadline: api.Duration(time.Microsecond)})
		return err
	}),
}

func names(daemons ...int) (out []string) {
	for _, i := range daemons {
		out = append(out, fmt.Sprintf("d%d", i+1))
	}
	return out
}

// pause stops the process of a daemon.
func pause(i int, d time.Duration, quick bool) injected {
	return injected{kind: history.CauseProcess, what: fmt.Sprintf("d%d is paused for %v", i+1, d), about: names(i), quick: quick, at: (i + 1) % 3,
		begin: func(c *cluster) { c.daemons[i].hold(); time.Sleep(d); c.daemons[i].resume() }}
}

// loseToken loses tokens between two daemons, and nothing else, until the daemons notice it.
func loseToken(from, to int, quick bool) injected {
	return injected{kind: history.CauseToken, what: fmt.Sprintf("tokens from d%d to d%d are lost", from+1, to+1), about: names(from, to), quick: quick, at: to, begin: func(c *cluster) {
		since := time.Now()
		// The fourth byte of a packet, after 28 bytes of IP and UDP, is its kind.
		c.net.drop(to, "match", "ip", "src", c.net.addr(from)+"/32", "match", "u8", "2", "0xff", "at", "31")
		c.until("a daemon to miss the token", func() bool {
			return slices.ContainsFunc(c.daemons, func(d *daemon) bool {
				return d.event(since, func(e *history.Event) bool { return e.Kind == history.RingLeft || e.Kind == history.Membership }) != nil
			})
		})
		c.net.dropNothing(to)
	}}
}

// dropLong loses packets of 256 bytes and more on their way to a daemon, while clients send.
func dropLong(to, at int, quick bool) injected {
	return injected{kind: history.CausePacketSize, what: fmt.Sprintf("packets of 256 bytes and more do not reach d%d", to+1), about: names(to), quick: quick, at: at, begin: func(c *cluster) {
		for bit := 0x0100; bit <= 0x8000; bit *= 2 { // of the length of an IP packet
			mask := fmt.Sprintf("%#04x", bit)
			c.net.drop(to, "match", "u16", mask, mask, "at", "2")
		}
		for _, m := range c.members {
			m.multicast(client.Agreed, 0, 5000, room)
		}
	}, end: func(c *cluster) { c.net.dropNothing(to) }}
}

// neglect adds a client that does not read its messages.
func neglect(i int, quick bool) injected {
	return injected{kind: history.CauseSlowClient, what: fmt.Sprintf("a client of d%d does not read", i+1), about: names(i), quick: quick, group: "crowd", at: (i + 1) % 3, begin: func(c *cluster) {
		ctx, cancel := context.WithTimeout(c.t.Context(), 30*time.Second)
		defer cancel()
		conn, err := client.Dial(ctx, "unix:"+c.daemons[i].socket(), client.WithName("lazy"), client.WithReceiveQueue(1))
		if err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(func() { conn.Close() })
		if err := conn.Join(ctx, "crowd"); err != nil {
			c.t.Fatal(err)
		}
		for range 200 {
			c.members[(i+1)%3].multicast(client.FIFO, 0, 50_000, "crowd")
		}
	}}
}

// stopByCommand ends d3 by a command of an operator.
func stopByCommand(what string, quick bool, command func(context.Context, *admin.Client) error) injected {
	return injected{kind: history.CauseOperator, what: "an operator " + what + " d3", about: names(2), quick: quick, begin: func(c *cluster) {
		d := c.daemons[2]
		d.operate(command)
		<-d.proc.Ended
	}, end: func(c *cluster) { c.daemons[2].start() }}
}

// drop loses packets on their way to a daemon that match a filter of tc.
func (n *network) drop(to int, match ...string) {
	n.t.Helper()
	n.must("", slices.Concat([]string{"tc", "-n", n.sw, "filter", "add", "dev", port(to), "egress", "protocol", "ip", "u32"}, match,
		[]string{"action", "mirred", "egress", "redirect", "dev", "null0"})...)
}

func (n *network) dropNothing(to int) {
	n.t.Helper()
	n.must("", "tc", "-n", n.sw, "filter", "del", "dev", port(to), "egress")
}

// operate gives a daemon a command over its admin socket.
func (d *daemon) operate(command func(context.Context, *admin.Client) error) {
	d.c.t.Helper()
	x := admin.NewClient(d.path(".admin"), admin.DialOptions{})
	defer x.Close()
	if err := command(d.c.t.Context(), x); err != nil {
		d.c.t.Fatal(err)
	}
}

func (c *cluster) operate(command func(context.Context, *admin.Client) error) {
	c.t.Helper()
	for _, d := range c.daemons {
		d.operate(command)
	}
}

// event is the first event that a daemon has recorded after some time; nil if there is none.
func (d *daemon) event(since time.Time, match func(*history.Event) bool) *history.Event {
	x := admin.NewClient(d.path(".admin"), admin.DialOptions{})
	defer x.Close()
	after := uint64(since.UnixMicro()) // IDs are times unless a clock was set back
	p, err := x.Events(d.c.t.Context(), history.Query{After: &after, Limit: api.MaxPage})
	i := slices.IndexFunc(p.Events, func(e history.Event) bool { return match(&e) })
	if err != nil || i < 0 {
		return nil
	}
	return &p.Events[i]
}

// recorded waits for an event.
func (d *daemon) recorded(since time.Time, match func(*history.Event) bool) (found *history.Event) {
	d.c.t.Helper()
	d.c.until("an event of "+d.name, func() bool {
		found = d.event(since, match)
		return found != nil
	})
	return found
}

// explained runs "evensong explain" at a daemon.
func (d *daemon) explained(what string) (x explain.Explanation) {
	d.c.t.Helper()
	var out, bad bytes.Buffer
	cmd := exec.Command(setup.binary, "explain", what, "--admin", d.path(".admin"), "-o", "json")
	cmd.Stdout, cmd.Stderr = &out, &bad
	if err := errors.Join(cmd.Run(), json.Unmarshal(out.Bytes(), &x)); err != nil {
		d.c.t.Fatalf("explain %s: %v\n%s%s", what, err, &bad, &out)
	}
	return x
}

// inject brings a cause about, and returns what explain says of the change that follows.
func (c *cluster) inject(x *injected) explain.Explanation {
	c.t.Helper()
	at, since := c.daemons[x.at], time.Now()
	x.begin(c)
	what := x.group
	e := at.recorded(since, func(e *history.Event) bool {
		if x.group != "" {
			return e.Group == x.group && e.Reason == "disconnect"
		}
		return e.Kind == history.Membership && (len(e.Gone) > 0 || len(e.Joined) == 0)
	})
	if what == "" {
		what = e.Ring
	}
	if x.end != nil {
		x.end(c)
	}
	c.settled(30 * time.Second)
	return at.explained(what)
}

// TestCausesExplained injects causes into a cluster of three daemons: "evensong explain" names them, and calls no wrong
// one certain. It injects one cause of each kind, or those with EVENSONG_E2E_CAUSES in their description. All twenty:
//
//	EVENSONG_E2E=1 EVENSONG_E2E_CAUSES=all go test -v -count=1 -run TestCausesExplained ./internal/testing/e2e
func TestCausesExplained(t *testing.T) {
	cables(t)
	c := newCluster(t, 3)
	for _, d := range c.daemons {
		d.env = []string{"EVENSONG_DANGEROUS_MONITOR=true", "EVENSONG_CLIENT_BYTES=1000000", "EVENSONG_CLIENT_HARD_BYTES=2000000"}
	}
	c.started()
	which := os.Getenv("EVENSONG_E2E_CAUSES")
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "injected\tcause\texplained\tcertain\twords")
	tried, named := 0, 0
	for i := range causes {
		x := &causes[i]
		if which == "" && !x.quick || which != "all" && !strings.Contains(x.what, which) {
			continue
		}
		tried++
		said := c.inject(x).Causes
		if len(said) == 0 {
			t.Errorf("%s: no cause", x.what)
			continue
		}
		if said[0].Kind == x.kind && !slices.ContainsFunc(x.about, func(d string) bool { return !slices.Contains(said[0].Daemons, d) }) {
			named++
		}
		for _, f := range said {
			fmt.Fprintf(w, "%s\t%s\t%s\t%v\t%s\n", x.what, x.kind, f.Kind, f.Certain, f.Text)
			if f.Certain && f.Kind != x.kind {
				t.Errorf("%s: explain is certain of a wrong cause: %s", x.what, f.Text)
			}
		}
	}
	w.Flush()
	t.Logf("%d of %d causes are named\n%s", named, tried, &table)
	if named < tried-1 {
		t.Errorf("explain names %d of %d causes", named, tried)
	}
}
