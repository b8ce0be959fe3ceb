// SPDX-License-Identifier: Apache-2.0

package webtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
	"evensong/internal/admin/web"
	"evensong/internal/testing/testbrowser"
)

// nasty is a name that would run as code if the page took it as HTML, and that changes the order of a line. The page
// shows it as the text in seen.
const (
	nasty = `<img src=x onerror="document.title='owned'">` + "\u202e"
	seen  = `<img src=x onerror="document.title='owned'">\u202e`
)

// scene is a cluster that does not exist. Its daemons answer as real ones do.
type scene struct {
	name      string
	daemons   int
	missing   int // the last daemons
	starved   int // the first daemons
	partition bool
	tooOld    bool              // the missing daemons run a release that is refused
	edit      func(*api.Status) // may be nil
	clients   int               // of each daemon
	groups    int
	long      bool // names are as long as they can be
	sees      []string
	began     time.Time
	asked     *atomic.Int32 // requests for the status of all daemons
}

var scenes = []scene{
	{name: "three", daemons: 3, clients: 2, groups: 2, sees: []string{"All 3 daemons are connected.", "6 clients", "too slow, 40 s without reading", seen, `\u001b[31mthis daemon`}},
	{name: "alone", daemons: 1, sees: []string{"The daemon is running.", "No clients are connected.", "There are no groups."}},
	{name: "twelve", daemons: 12, clients: 9, groups: 30, sees: []string{"108 clients", "30 changes of 30 groups"}},
	{name: "dead", daemons: 3, missing: 1, clients: 2, groups: 2, sees: []string{"Missing: c.", "c left", "Member stopped responding", "The token did not come from c"}},
	{name: "sides", daemons: 6, missing: 3, partition: true, clients: 3, groups: 4, sees: []string{"a, b, c | d, e, f", "cut off by the partition"}},
	{name: "many", daemons: 5, clients: 10_000, groups: 300, sees: []string{"The 2 slowest of 50,000 clients", "20 of 300 groups"}},
	{name: "long", daemons: 4, missing: 1, clients: 4, groups: 9, long: true, sees: []string{"customer0#frankfurt-rack17-d0", "Missing: frankfurt-rack17-d3."}},
	{name: "hundred", daemons: 100, missing: 2, clients: 1, groups: 1, sees: []string{"98 of 100 daemons connected. Missing: node-98, node-99."}},
	{name: "overload", daemons: 128, missing: 1, starved: 3, clients: 1, groups: 1,
		sees: []string{"node-00, node-01, node-02: too little CPU time", "It asks the others every 1 min"}},
}

func (s *scene) daemon(i int) string {
	if s.long {
		return "frankfurt-rack17-d" + strconv.Itoa(i) // 19 characters are the limit
	}
	if s.daemons > 26 {
		return fmt.Sprintf("node-%02d", i)
	}
	return string(rune('a' + i))
}

func (s *scene) group(i int) string {
	switch {
	case i == 0:
		return "demo"
	case i == 1:
		return nasty
	case s.long:
		return strings.Repeat("WWWWWWWWWW", 25) + strconv.Itoa(i)
	}
	return fmt.Sprintf("orders-%03d", i)
}

func (s *scene) client(i, daemon int) string {
	name := fmt.Sprintf("shop%d", i)
	if s.long {
		name = strings.Repeat("customer", 20) + strconv.Itoa(i)
	}
	return "#" + name + "#" + s.daemon(daemon)
}

// sessions are the first clients of a daemon. Two lag.
func (s *scene) sessions(daemon int) []api.Session {
	list := []api.Session{}
	for i := range min(s.clients, 100) {
		x := api.Session{ID: uint64(i + 1), Name: s.client(i, daemon), State: "open"}
		if daemon == 0 && i < 2 {
			x.QueuedBytes = 5 << 20 >> (5 * i)
			x.Stalled = api.Duration(time.Duration(40-39*i) * time.Second)
			x.Slow = i == 0
		}
		list = append(list, x)
	}
	return list
}

func (s *scene) status(i int) api.Status {
	up := time.Since(s.began)
	st := api.Status{
		Name: s.daemon(i), ID: s.daemon(i) + "/1", Cluster: "shop", Uptime: api.Duration(time.Hour + up), Ready: true,
		LastEvent: s.history(i).Next, Leader: s.daemon(0), Primary: "yes", Changes: []api.Change{}, Slow: api.Slow{Sessions: []api.Session{}},
	}
	st.Ring = strconv.Itoa(4+min(s.missing, 1)) + ".1"
	n := uint64(up.Milliseconds())
	st.Order.DeliveredMessages, st.Packets.Sent, st.Clients.Deliveries = 12*n, 3*n, 4*n
	st.Clients.Sessions, st.Clients.Groups = s.clients, s.groups
	st.Host.Starved = i < s.starved
	st.Data.Commits = s.missing*2 < s.daemons
	if !st.Data.Commits {
		st.Data.Reason = fmt.Sprintf("only %d of %d voters are connected, and %d are needed", s.daemons-s.missing, s.daemons, s.daemons/2+1)
		st.Primary = "no"
	}
	for k := range min(s.daemons, 7) {
		st.Data.Voters = append(st.Data.Voters, api.DataVoter{Name: s.daemon(k), Complete: true})
	}
	for k := range s.daemons - s.missing {
		st.Members = append(st.Members, api.Member{Name: s.daemon(k)})
	}
	for k := s.daemons - s.missing; k < s.daemons; k++ {
		st.Missing = append(st.Missing, api.Member{Name: s.daemon(k)})
		if s.tooOld {
			st.TooOld = append(st.TooOld, api.TooOld{Name: s.daemon(k), Address: "192.0.2.3:4803"})
		}
	}
	if s.edit != nil {
		s.edit(&st)
	}
	if i == 0 && s.clients > 0 {
		st.Slow.Sessions = s.sessions(0)[:min(s.clients, 2)]
	}
	if s.partition {
		st.Partition = &api.PartitionState{Components: map[string]int{}, Remaining: api.Duration(42 * time.Second)}
		for k := range s.missing {
			st.Partition.Components[s.daemon(s.daemons-1-k)] = 1
		}
	}
	return st
}

// history is the recorded history of a daemon.
func (s *scene) history(i int) history.Page {
	p := history.Page{Daemon: s.daemon(i), Events: []history.Event{}}
	add := func(ago time.Duration, e history.Event) {
		e.Time = s.began.Add(-ago)
		e.ID = uint64(e.Time.UnixMicro())
		p.Events, p.Next = append(p.Events, e), e.ID
	}
	var all []string
	for k := range s.daemons {
		all = append(all, s.daemon(k))
	}
	add(26*time.Hour, history.Event{Kind: history.Start, Text: "the daemon started (0.1.0)"})
	add(25*time.Hour, history.Event{Kind: history.Membership, Ring: "4.1", Members: all, Joined: all[1:], Causes: []history.Cause{{Reason: "daemons found each other", Daemons: all[1:]}}})
	for k := range min(s.groups, 40) {
		add(50*time.Minute-time.Duration(k)*time.Second, history.Event{Kind: history.Group, Group: s.group(k), Client: s.client(0, 0), Size: 1, Reason: "join", Text: s.client(0, 0) + " joined; 1 member"})
	}
	if i == 0 && s.clients > 0 {
		add(9*time.Minute, history.Event{Kind: history.Client, Client: s.client(0, 0), Text: "client is reading too slowly: its queue is over its limit (--client-bytes)"})
		add(8*time.Minute, history.Event{Kind: history.Operator, Command: "set", By: "token " + nasty + " from 10.0.0.7:40312", Result: "refused", Text: "an operator ran: set window 200 (refused: \x1b[31mthis daemon does not permit changes to its windows" + nasty + ")"})
		if s.groups == 300 {
			for k := range 15 {
				add(time.Duration(400-k)*time.Second, history.Event{Kind: history.Stall, Text: fmt.Sprintf("the daemon got no CPU time for %ds", k+1)})
			}
		}
		add(7*time.Minute, history.Event{Kind: history.Stall, Seconds: 1.2, Text: "the daemon got no CPU time for 1.2s"})
	}
	if gone := all[s.daemons-s.missing:]; len(gone) > 0 {
		reason := "member stopped responding"
		if s.partition {
			reason = "an operator partitioned the daemons"
			add(20*time.Second, history.Event{Kind: history.Operator, By: "uid 0, process 4711", Result: "done", Text: "an operator ran: partition " + strings.Join(all[:3], ",") + "/" + strings.Join(gone, ",") + " for 1m0s"})
		} else {
			add(18300*time.Millisecond, history.Event{Kind: history.RingLeft, Ring: "4.1", Daemons: gone[:1], Text: "the token did not come from " + gone[0]})
		}
		add(18*time.Second, history.Event{Kind: history.Membership, Ring: "5.1", Members: all[:s.daemons-s.missing], Gone: gone, Causes: []history.Cause{{Reason: reason, Daemons: gone}}})
	}
	return p
}

// all is the answer of all daemons.
func (s *scene) all(answer func(i int) any) (list []admin.Answer) {
	for i := range s.daemons {
		x := admin.Answer{Name: s.daemon(i)}
		if i < s.daemons-s.missing {
			x.Answer, _ = json.Marshal(answer(i)) // the answers are plain structures
		} else {
			x.Error = &api.Error{Code: api.CodeUnavailable, Text: "daemon " + x.Name + " is not connected: member stopped responding, 18s ago"}
		}
		list = append(list, x)
	}
	return list
}

// serve starts a server that answers for the cluster.
func (s *scene) serve(t *testing.T) string {
	server := httptest.NewServer(s.handler(t))
	t.Cleanup(server.Close)
	return server.URL
}

func (s *scene) handler(t *testing.T) http.Handler {
	s.began, s.asked = time.Now(), new(atomic.Int32)
	mux := http.NewServeMux()
	for pattern, file := range web.Handlers() {
		mux.HandleFunc(pattern, file)
	}
	answer := func(pattern string, f func(r *http.Request) any) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			body, err := json.Marshal(f(r))
			if err != nil {
				t.Error(err)
			}
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write(body) // the browser may have gone
		})
	}
	answer("/v1/status", func(*http.Request) any { return s.status(0) })
	status := func(i int) any { return s.status(i) }
	answer("/v1/findings", func(*http.Request) any {
		own, _ := json.Marshal(s.status(0)) // a plain structure
		return admin.JudgeAnswers(time.Now(), s.daemon(0), []admin.Answer{{Name: s.daemon(0), Answer: own}})
	})
	answer("/v1/all/findings", func(*http.Request) any {
		s.asked.Add(1)
		return admin.JudgeAnswers(time.Now(), s.daemon(0), s.all(status))
	})
	answer("/v1/all/sessions", func(*http.Request) any {
		return admin.Answers{Daemons: s.all(func(i int) any {
			return api.SessionPage{Total: s.clients, Sessions: s.sessions(i)}
		})}
	})
	answer("/v1/spaces", func(*http.Request) any { return admin.SpacePage{Entries: []admin.Space{}} })
	answer("/v1/groups", func(r *http.Request) any {
		limit, _ := strconv.Atoi(r.URL.Query().Get("limit"))
		p := api.GroupPage{Total: s.groups, Groups: []api.GroupSummary{}}
		for i := range min(s.groups, limit) {
			p.Groups = append(p.Groups, api.GroupSummary{Name: s.group(i), Members: 1 + i})
		}
		if limit < s.groups {
			p.Next = s.group(limit - 1)
		}
		return p
	})
	answer("/v1/groups/{$}", func(*http.Request) any { return api.Group{Size: 1, Names: []string{s.client(0, 0)}} })
	answer("/v1/daemons/{name}/events", func(r *http.Request) any {
		if after := r.URL.Query().Get("after"); after != "" {
			next, _ := strconv.ParseUint(after, 10, 64)
			return history.Page{Events: []history.Event{}, Next: next}
		}
		for i := range s.daemons {
			if s.daemon(i) == r.PathValue("name") {
				return s.history(i)
			}
		}
		return history.Page{}
	})
	return mux
}

// TestHeadline: the headline follows the page's own daemon, while the request to all daemons waits for a dead one.
func TestHeadline(t *testing.T) {
	t.Parallel()
	b := testbrowser.Start(t)
	before, after := (&scene{daemons: 3}).handler(t), (&scene{daemons: 3, missing: 1}).handler(t)
	var dead atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !dead.Load():
			before.ServeHTTP(w, r)
		case strings.HasPrefix(r.URL.Path, "/v1/all/"):
			<-t.Context().Done()
		default:
			after.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	p := b.Open(server.URL + "/#token=x")
	p.Show(testbrowser.View{Still: true})
	p.See("All 3 daemons are connected.")
	dead.Store(true)
	p.See("Missing: c.")
}

// TestCloseEvents: events of one millisecond keep their order, also a membership change that the status reports too.
func TestCloseEvents(t *testing.T) {
	t.Parallel()
	at := time.Now().Add(-time.Hour).Truncate(time.Second)
	events := []history.Event{
		{Kind: history.Group, Group: "demo", Text: "first"},
		{Kind: history.Group, Group: "demo", Text: "second"},
		{Kind: history.Membership, Ring: "5.1", Members: []string{"a", "b"}, Gone: []string{"c"}},
		{Kind: history.Stall, Text: "fourth"},
		{Kind: history.Group, Group: "demo", Text: "fifth"},
	}
	for i := range events {
		events[i].Time = at.Add(time.Duration(i) * time.Microsecond)
		events[i].ID = uint64(events[i].Time.UnixMicro())
	}
	s := &scene{daemons: 3, missing: 1}
	mux := http.NewServeMux()
	mux.Handle("/", s.handler(t))
	mux.HandleFunc("/v1/daemons/{name}/events", func(w http.ResponseWriter, r *http.Request) {
		page := history.Page{Events: []history.Event{}, Next: s.history(0).Next}
		if r.PathValue("name") == "a" && !r.URL.Query().Has("after") {
			page.Events = events
		}
		_ = json.NewEncoder(w).Encode(page) // the browser may have gone
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	p := testbrowser.Start(t).Open(server.URL + "/#token=x")
	p.Show(testbrowser.View{Still: true})
	p.See("fifth")
	var order string
	p.Eval(`[...document.querySelectorAll("#changes > li > .name")].map((e) => e.textContent).join(", ")`, &order)
	if !strings.Contains(order, "demo: fifth, Fourth, c left, demo: second, demo: first") {
		t.Errorf("from the newest event down, the page has: %s", order)
	}
}

// faults finds visible errors: a page that is wider than the screen, texts of the picture that overlap or are cut off,
// controls that are too small for a finger, and colors without contrast.
const faults = `(() => {
  const found = [], wide = document.documentElement.clientWidth;
  if (document.documentElement.scrollWidth > wide) found.push("the page is " + document.documentElement.scrollWidth + " wide");
  const texts = [...document.querySelectorAll("#ring text")].filter((e) => e.textContent && e.getBoundingClientRect().width);
  const boxes = texts.map((e) => e.getBoundingClientRect());
  boxes.forEach((a, i) => {
    if (a.left < 0 || a.right > wide) found.push("cut off: " + texts[i].textContent);
    boxes.slice(0, i).forEach((b, k) => {
      const x = Math.min(a.right, b.right) - Math.max(a.left, b.left), y = Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top);
      if (x > 1 && y > 5) found.push(texts[i].textContent + " overlaps " + texts[k].textContent);
    });
  });
  for (const e of document.querySelectorAll("button, input, summary")) {
    const b = e.getBoundingClientRect();
    if (b.height && b.height < 24) found.push("too small: " + e.textContent);
  }
  const channels = (color) => color.match(/[\d.]+/g).map(Number);
  const light = (color) => channels(color).slice(0, 3).reduce((sum, c, i) => {
    c /= 255;
    return sum + [.2126, .7152, .0722][i] * (c <= .04045 ? c / 12.92 : ((c + .055) / 1.055) ** 2.4);
  }, 0);
  const ground = (e) => {
    const color = e ? getComputedStyle(e).backgroundColor : "rgb(255, 255, 255)";
    return channels(color)[3] === 0 ? ground(e.parentElement) : color;
  };
  const seen = new Set();
  for (const e of document.querySelectorAll("body *")) {
    if (![...e.childNodes].some((n) => n.nodeType === 3 && n.data.trim()) || !e.getClientRects().length || e.closest(".old")) continue;
    const style = getComputedStyle(e), ink = e.closest("svg") ? style.fill : style.color;
    const [a, b] = [light(ink), light(ground(e))].sort((a, b) => b - a), contrast = (a + .05) / (b + .05);
    if (contrast < 4.5 && !seen.has(ink + ground(e))) found.push(e.textContent.slice(0, 40) + " has a contrast of " + contrast.toFixed(1));
    seen.add(ink + ground(e));
  }
  return found;
})()`

// TestScenes: clusters of all kinds fit on screens of all sizes, in light and dark, and the page takes no text as HTML.
// EVENSONG_PICTURES names a directory for pictures.
func TestScenes(t *testing.T) {
	t.Parallel()
	b := testbrowser.Start(t)
	pictures := os.Getenv("EVENSONG_PICTURES")
	only := os.Getenv("EVENSONG_SCENE")
	p := b.Open("about:blank")
	p.Show(testbrowser.View{Still: true})
	for _, s := range scenes {
		if only != "" && only != s.name {
			continue
		}
		p.Go(s.serve(t) + "/#token=x")
		p.Wait(`document.querySelector("#ring .total")?.textContent > "0"`) // a rate needs two answers
		p.Wait(`["history", "clients", "groups"].every((x) => !document.getElementById(x + "-part").hidden)`)
		p.See(s.sees...)
		if n := s.asked.Load(); s.daemons == 128 && n > 1+int32(time.Since(s.began)/time.Minute) {
			t.Errorf("%s: the page has asked all daemons %d times", s.name, n)
		}
		for _, width := range []int{360, 768, 1280, 2560} {
			for _, dark := range []bool{false, true} {
				p.Show(testbrowser.View{Width: width, Height: max(640, width*9/16), Dark: dark, Still: true})
				var found []string
				if p.Eval(faults, &found); len(found) > 0 {
					t.Errorf("%s, %d pixels, dark %v: %q", s.name, width, dark, found)
				}
				if pictures != "" {
					p.Picture(filepath.Join(pictures, fmt.Sprintf("%s-%d-%v.png", s.name, width, map[bool]string{false: "light", true: "dark"}[dark])))
				}
			}
		}
		if s.daemons == 100 {
			p.Click("Show all daemons")
			p.See("node-97")
		}
		if s.groups == 300 {
			p.Click("Show more groups")
			p.See("100 of 300 groups")
			p.Click("Show earlier changes")
			p.See("Daemons a, b, c, d, e started")
		}
		var running, images int
		p.Eval("document.getAnimations().length", &running)
		p.Eval(`document.querySelectorAll("main img, main script, main iframe").length`, &images)
		if errs := p.Errors(); running > 0 || images > 0 || len(errs) > 0 {
			t.Errorf("%s: %d animations for a reader who wants none, %d elements from names, errors: %q", s.name, running, images, errs)
		}
	}
}
