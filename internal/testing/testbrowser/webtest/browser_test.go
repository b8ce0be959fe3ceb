// SPDX-License-Identifier: Apache-2.0

//go:build unix

package webtest

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/admin"
	"evensong/internal/testing/testbrowser"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
)

func TestMain(m *testing.M) { os.Exit(testcluster.Main(func() int { return testbrowser.Main(m) })) }

// named checks that a screen reader has a name for each control, and returns the names.
func named(t *testing.T, p *testbrowser.Page) (names []string) {
	t.Helper()
	for _, c := range p.Controls() {
		if c.Name == "" {
			t.Errorf("a control has no name: %+v", c)
		}
		names = append(names, c.Name)
	}
	return names
}

// join connects a client to a daemon, and joins groups.
func (c *cluster) join(daemon, name string, groups ...string) {
	c.t.Helper()
	conn, err := client.Dial(c.t.Context(), "evensong://"+c.daemons[daemon].clients, client.WithName(name))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(conn.Abort)
	go func() {
		for range conn.Events(c.t.Context()) { // until the daemon ends
		}
	}()
	for _, g := range groups {
		if err := conn.Join(c.t.Context(), g); err != nil {
			c.t.Fatalf("join %q: %v", g, err)
		}
	}
}

// TestPage clicks through the page while daemons die and the network splits.
func TestPage(t *testing.T) {
	t.Parallel() // it mostly waits
	b := testbrowser.Start(t)
	c := newCluster(t, "a", "b", "c")
	long := strings.Repeat("W", 255)
	c.join("b", "ada", "demo", nasty, long)
	c.join("b", "<i>ben</i>", "demo")

	p := b.Open("http://" + c.daemons["a"].page)
	p.Show(testbrowser.View{Still: true}) // drawing takes time from the daemons
	if names := named(t, p); !slices.Equal(names, []string{"Token", "Show"}) {
		t.Errorf("the controls are %q", names)
	}
	p.Type("wrong")
	p.Press("Enter")
	p.See("The daemon does not know this token.")
	p.Type(c.token)
	p.Press("Enter")
	p.See("All 3 daemons are connected.", "As daemon a sees it", "3 groups", "2 clients", "Daemons a, b, c started", seen, "WWWW…WWWW")

	// By keyboard, the reader finds each control, and closes and opens a group.
	tabs := 2 * len(named(t, p))
	for focus := ""; !strings.HasPrefix(focus, "demo"); tabs-- {
		if tabs == 0 {
			t.Fatalf("the keyboard does not reach the group: %q", named(t, p))
		}
		p.Press("Tab")
		p.Eval("document.activeElement.textContent", &focus)
	}
	p.Press("Enter")
	p.Wait("!document.activeElement.parentElement.open")
	p.Press("Enter")
	p.Wait("document.activeElement.parentElement.open")
	p.See("#ada#b", "#<i>ben</i>#b")

	c.crash("c")
	p.See("2 of 3 daemons connected. Missing: c.", "c left", "Connected: a, b")
	lacks(t, p, "()", "a left the ring")
	c.start("c")
	p.See("All 3 daemons are connected.", "c joined", "its last run ended without a shutdown")

	c.run("monitor", "partition", "a,b/c", "--lease", "1m")
	p.See("An operator has partitioned the daemons: a, b | c.", "Missing: c.", "An operator ran: partition a,b/c for 1m0s")
	c.run("monitor", "heal")
	p.See("All 3 daemons are connected.", "An operator ran: heal")
	p.Wait("document.getElementById('partition').hidden")

	// The daemon of the page pauses, and then dies. Its last data stay, with their time.
	for _, end := range []func(){
		func() {
			c.signal("a", syscall.SIGSTOP)
			p.See("Daemon a does not answer.", "as of ")
			time.Sleep(tokenTimeout) // an idle daemon notices only a stall that far outlasts its next timer
			c.signal("a", syscall.SIGCONT)
		},
		func() {
			c.crash("a")
			p.See("Daemon a does not answer.", "as of ")
			c.start("a")
		},
	} {
		end()
		p.See("All 3 daemons are connected.", "3 groups", "#ada#b")
		p.Wait("!document.querySelector('.old')")
	}
	p.See("Daemon a got no CPU time for")

	p.Click("Forget token")
	p.Wait("!document.getElementById('ask').hidden")
	var rest string
	if p.Eval("document.querySelector('main').textContent", &rest); strings.Contains(rest, "ada") {
		t.Errorf("without a token, the page still has: %s", rest)
	}
	if errs := p.Errors(); len(errs) > 0 {
		t.Errorf("errors of the page: %q", errs)
	}
	if hosts := p.Hosts(); !slices.Equal(hosts, []string{c.daemons["a"].page}) {
		t.Errorf("the page has asked %q", hosts)
	}
}

// startDev starts "evensong dev". It returns the address of its page, and the input for its steps.
func startDev(t *testing.T) (process *testcluster.Process, address string, steps io.Writer) {
	dev := newCluster(t).Command("dev", "--port", strconv.Itoa(testport.Reserve(t)))
	in, err := dev.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := dev.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	process = testcluster.Launch(t, dev)
	lines := bufio.NewScanner(out)
	for address == "" && lines.Scan() {
		address = regexp.MustCompile(`http://127\S*#token=\S+`).FindString(lines.Text())
	}
	go func() {
		for lines.Scan() { // or dev would wait
		}
	}()
	return process, address, in
}

// TestDev: the page of "evensong dev" continues with another daemon when its own one dies, and shows each step. The
// printed address opens the page without a question for the token, also after that death.
func TestDev(t *testing.T) {
	t.Parallel()
	b := testbrowser.Start(t)
	_, address, in := startDev(t)
	p := b.Open(address)
	p.Show(testbrowser.View{Still: true}) // drawing takes time from the daemons
	p.See("All 3 daemons are connected.", "As daemon a sees it", "demo", "Keys of lines")
	for _, s := range []struct{ step, sees string }{
		{"kill a", "2 of 3 daemons connected. Missing: a."},
		{"start a", "All 3 daemons are connected."},
		{"cut c", "An operator has partitioned the daemons: a, b | c."},
		{"heal", "All 3 daemons are connected."},
	} {
		fmt.Fprintln(in, s.step)
		p.See(s.sees)
		if s.step == "kill a" {
			b.Open(address).See("demo")
		}
	}
	if errs := p.Errors(); len(errs) > 0 {
		t.Errorf("errors of the page: %q", errs)
	}
}

// TestOtherSites: pages of other sites learn nothing from a daemon, also if they know a token, or have a name that
// points to this machine.
func TestOtherSites(t *testing.T) {
	t.Parallel()
	b := testbrowser.Start(t, "other.example")
	c := newCluster(t, "a")
	page := "http://" + c.daemons["a"].page
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "<!DOCTYPE html><title>other</title><iframe src=%q></iframe>", page)
	}))
	defer other.Close()
	at, _ := url.Parse(other.URL)
	for _, site := range []string{other.URL, "http://other.example:" + at.Port()} {
		p := b.Open(site)
		for _, path := range []string{"/v1/status", "/livez", "/page.js"} {
			for _, header := range []string{"", "{Authorization: 'Bearer " + c.token + "'}"} {
				var got string
				p.Eval(fmt.Sprintf("fetch('%s%s', {headers: %s}).then((a) => a.text(), (e) => 'no: ' + e.name)", page, path, cmp.Or(header, "{}")), &got)
				if got != "no: TypeError" {
					t.Errorf("%s reads %s: %q", site, path, got)
				}
			}
		}
		if errs := strings.Join(p.Errors(), " "); !strings.Contains(errs, "frame") {
			t.Errorf("%s shows the page in a frame; errors: %s", site, errs)
		}
	}
	_, port, _ := strings.Cut(c.daemons["a"].page, ":")
	b.Open("http://other.example:" + port).See("this daemon does not know the host name")
}

// TestCost measures the processor time that an open page costs the daemon that serves it. It takes minutes.
func TestCost(t *testing.T) {
	each, err := time.ParseDuration(cmp.Or(os.Getenv("EVENSONG_PAGE_COST"), "0s"))
	if err != nil || each <= 0 {
		t.Skip("NOT RUN: EVENSONG_PAGE_COST=1m measures for a minute with the page, and for one without")
	}
	b := testbrowser.Start(t)
	rows := []struct{ daemons, clients, keys int }{{3, 0, 0}, {12, 0, 0}, {3, 10_000, 0}, {3, 0, 1_000_000}}
	for _, row := range rows {
		t.Run(fmt.Sprintf("%d daemons, %d clients, %d keys", row.daemons, row.clients, row.keys), func(t *testing.T) {
			c := newCluster(t, strings.Split("abcdefghijkl"[:row.daemons], "")...)
			for i := range row.clients {
				c.join("a", fmt.Sprintf("c%d", i), fmt.Sprintf("group %d", i%300))
			}
			c.fill(row.keys)
			for i := range min(row.keys, 20) { // the first page has only the largest values
				c.send("PUT", fmt.Sprintf("main/orders/k%07d?raw=true", i), strings.Repeat("x", 1<<20))
			}
			a := admin.NewClient(c.daemons["a"].page, admin.DialOptions{Token: c.token})
			used := func() time.Duration {
				s, err := a.Status(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				return time.Duration(s.Host.CPU)
			}
			p := b.Open("about:blank")
			var sums [2]time.Duration
			const turns = 3
			for i := range 2 * turns {
				if i%2 == 1 {
					p.Go("http://" + c.daemons["a"].page + "/#token=" + c.token)
					p.See(fmt.Sprintf("All %d daemons are connected.", row.daemons))
					if row.keys > 0 {
						p.See("1,000,000 keys", "1.0 MiB")
					}
				} else {
					p.Go("about:blank")
				}
				before := used()
				time.Sleep(each / turns)
				sums[i%2] += used() - before
			}
			cost := float64(sums[1]-sums[0]) / float64(each)
			t.Logf("without the page %.2f %% of a core, with it %.2f %%: it costs %.2f %%", 100*float64(sums[0])/float64(each), 100*float64(sums[1])/float64(each), 100*cost)
			if cost > 0.01 {
				t.Errorf("the page costs more than 1 %% of a core")
			}
		})
	}
}
