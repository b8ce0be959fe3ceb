// SPDX-License-Identifier: Apache-2.0

//go:build unix

package webtest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
	"evensong/internal/testing/testbrowser"
	"evensong/internal/testing/testport"
	"evensong/replicated"
)

// allOld is true if each visible card, and the notices above them, say since when they are old.
const allOld = `[...document.querySelectorAll("main section:not([hidden]), #notices-part")]
	.filter((e) => e.matches(".old") && e.querySelector(".age").innerText.startsWith("as of ")).length === 7`

// TestNoDaemonLeft: no card looks current without a daemon, whether a proxy answers or not. The reader's choices stay.
func TestNoDaemonLeft(t *testing.T) {
	t.Parallel()
	b := testbrowser.Start(t)
	dev, address, steps := startDev(t)
	p := b.Open(address)
	p.Show(testbrowser.View{Still: true})
	p.See("Keys of lines", "To break this demo, press k c", "Simulator")
	p.Click("Keys that begin with")
	p.Type("zzz")
	p.See("None begins with this.")
	fmt.Fprint(steps, "kill a\nkill b\nkill c\n")
	p.Wait(`document.getElementById("headline").innerText === 'No daemon answers. Start one where "evensong dev" runs.'`)
	p.Wait(allOld)
	time.Sleep(5 * time.Second) // each card asks again
	p.Wait(allOld)
	look(t, p, "no-daemon")
	fmt.Fprint(steps, "start a\nstart b\nstart c\n")
	p.See("All 3 daemons are connected.", "Keys of lines", "None begins with this.")
	p.Wait(`!document.querySelector(".old") && document.getElementById("keys-prefix").value === "zzz"`)
	dev.Kill()
	p.See("If it has ended, open the address that the next one prints.")
	p.Wait(allOld)
	lacks(t, p, "tries again")
}

// TestSecretsAndLocks: the table hides secrets of all maps. The locks stay in view beside etcd's keys, and do not look
// current without a quorum.
func TestSecretsAndLocks(t *testing.T) {
	t.Parallel()
	b := testbrowser.Start(t)
	c := prepare(t, "DataVoters = { a b }", "a", "b")
	port := testport.Addr(t).String()
	c.start("a", "--etcd-listen", port)
	c.start("b")
	c.send("PUT", "main/conf/secrets/pw", "hunter2")
	c.send("PUT", "main/conf/color", "green")
	c.send("PUT", "main/secrets/pw", "hunter3")
	putByEtcd(t, port, "k", "v")
	holder := c.open(replicated.WithName("the holder"))
	var holding sync.WaitGroup
	t.Cleanup(holding.Wait)
	holding.Go(func() {
		_ = holder.Lock(t.Context(), "backup", func(ctx context.Context, _ replicated.Token) error {
			<-ctx.Done()
			return nil
		})
	})
	p := b.Open("http://" + c.daemons["a"].page + "/#token=" + c.token)
	p.Show(testbrowser.View{Still: true})
	p.See("Keys of etcd's programs", "Locks and elections in main", "the holder", "asked ")

	p.Eval(`[...document.querySelectorAll("#spaces button")].at(-1).click()`, nil)
	p.See("Keys of conf", "green", "hidden until you open the key")
	lacks(t, p, "hunter")
	p.Click("secrets 1 key")
	p.See("Keys of secrets", "hidden until you open the key")
	lacks(t, p, "hunter")
	p.Click("pw")
	p.See("hunter3")
	p.Click("Close")

	c.crash("b")
	p.See("last known; it may have ended")
	p.Wait(`["data", "locks"]
		.every((x) => document.querySelector("#" + x + "-part.old .age")?.innerText.includes("may be old"))`)
	lacks(t, p, "asked ")
}

// TestGroupSearch: a reader finds a group beyond the first page. No client is called slow.
func TestGroupSearch(t *testing.T) {
	t.Parallel()
	b := testbrowser.Start(t)
	c := newCluster(t, "a")
	var groups []string
	for i := range 131 {
		groups = append(groups, fmt.Sprint("g", i))
	}
	c.join("a", "ada", groups...)
	for i := range 6 {
		c.join("a", fmt.Sprint("idle", i))
	}
	p := b.Open("http://" + c.daemons["a"].page + "/#token=" + c.token)
	p.Show(testbrowser.View{Still: true})
	p.See("20 of 131 groups", "6 of 7 clients")
	lacks(t, p, "slowest")
	p.Click("Groups that begin with")
	p.Type("g13")
	p.Wait(`[...document.querySelectorAll("#groups summary .name")].map((e) => e.textContent).join() === "g13,g130"`)
	p.Wait(`document.getElementById("more-groups").hidden`)
}

// TestHistoryOrderAndRepeats: a change has the time of its event, although a status reports it first, with an age that
// is too high and a better text. Repeats of an event are one line.
func TestHistoryOrderAndRepeats(t *testing.T) {
	t.Parallel()
	at := time.Now().Add(-time.Minute)
	events := []history.Event{
		{Kind: history.Membership, Ring: "3.1", Members: []string{"a"}, Gone: []string{"b", "c"}},
		{Kind: history.Membership, Ring: "4.1", Members: []string{"a", "b", "c"}, Joined: []string{"b", "c"}},
	}
	for range 15 {
		events = append(events, history.Event{Kind: history.Client, Text: "the name is in use"})
	}
	for i := range events {
		events[i].Time = at.Add(time.Duration(i) * 100 * time.Millisecond)
		events[i].ID = uint64(events[i].Time.UnixMicro())
	}
	s := &scene{daemons: 3, edit: func(s *api.Status) {
		s.Changes = []api.Change{{Ring: "4.1", Members: events[1].Members, Joined: []string{"a"},
			Age: api.Duration(time.Since(at) + 700*time.Millisecond)}}
	}}
	mux := http.NewServeMux()
	mux.Handle("/", s.handler(t))
	var isTold atomic.Bool
	mux.HandleFunc("/v1/daemons/{name}/events", func(w http.ResponseWriter, r *http.Request) {
		page := history.Page{Events: []history.Event{}, Next: s.history(0).Next}
		if r.PathValue("name") == "a" && !isTold.Swap(true) {
			page.Events = events
		}
		_ = json.NewEncoder(w).Encode(page) // the browser may have gone
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	p := testbrowser.Start(t).Open(server.URL + "/#token=x")
	p.Show(testbrowser.View{Still: true})
	p.See("15 times since ")
	var order []string
	p.Eval(`[...document.querySelectorAll("#changes > li > .name")].map((e) => e.textContent)`, &order)
	if got := strings.Join(order, " | "); got != "The name is in use | a joined b, c | b, c left" {
		t.Errorf("from the newest event down, the page has: %s", got)
	}
}
