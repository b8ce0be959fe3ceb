// SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/simui"
	"evensong/internal/sim"
	"evensong/internal/testing/testbrowser"
)

var update = flag.Bool("update", false, "write the pictures of the manual")

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(testbrowser.Main(m))
}

// visit opens the page in a browser.
func visit(t testing.TB) (p *testbrowser.Page, address string) {
	t.Helper()
	b := testbrowser.Start(t)
	page, err := simui.Build(t.Context(), "../../../admin/simui", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d bytes compressed", len(page))
	if len(page) > 5_000_000 {
		t.Error("the page is larger than 5 MB")
	}
	server := httptest.NewServer(simui.Page(page))
	t.Cleanup(server.Close)
	p = b.Open(server.URL)
	t.Cleanup(func() {
		if errs := p.Errors(); len(errs) > 0 {
			t.Errorf("errors of the page: %s", strings.Join(errs, "\n"))
		}
	})
	return p, server.URL
}

// picture writes a picture to the directory that EVENSONG_PICTURES names.
func picture(p *testbrowser.Page, name string) {
	if dir := os.Getenv("EVENSONG_PICTURES"); dir != "" {
		p.Picture(filepath.Join(dir, name+".png"))
	}
}

// TestPlay: the page draws its first picture, and keeps playing without an error while all programs talk.
func TestPlay(t *testing.T) {
	p, _ := visit(t)
	p.Wait(`performance.getEntriesByName("picture").length > 0`)
	p.Click("Let all talk")
	p.Eval(`window.moments = new Set(); (function note() {
		moments.add(document.getElementById("time").value); requestAnimationFrame(note); })()`, nil)
	p.Wait(`moments.size >= 10`)
}

// TestPage: a visitor cuts the network, crashes a daemon, steps back, and shares a moment.
func TestPage(t *testing.T) {
	p, address := visit(t)
	p.See("One order for all", "Ada, Ben and Dee speak at the same time.")
	for _, c := range p.Controls() {
		if c.Name == "" {
			t.Errorf("a %s has no name", c.Role)
		}
	}
	p.Eval(`document.getElementById("speed").value = "120"`, nil)

	p.Click("Cut off: d e") // d and e are chosen
	p.See("The network is cut between a, b and c and d and e.", "New view of Dee and Eli.", "New view of Ada, Ben and Cem.")
	p.Click("Heal the network")
	p.See("The sides are together again.")
	p.Click("d Dee")
	p.Click("Crash: e")
	p.See("New view of Ada, Ben, Cem and Dee.")
	p.Click("Start again: e")
	p.See("Host e starts again.", "New view of all five")
	p.Click("Pause")

	// The link of an earlier moment shows it again.
	for range 3 {
		p.Click("Back to the event before")
	}
	p.Click("Share this moment")
	var link, events string
	p.Eval(`document.getElementById("address").value`, &link)
	p.Eval(`document.getElementById("events").innerText`, &events)
	p.Go("about:blank")
	p.Go(link)
	p.See("A shared moment.")
	p.Wait(`document.getElementById("events").innerText === ` + strconv.QuoteToASCII(events))

	// A line between b and c cuts the network.
	p.Eval(`{
		const svg = document.getElementById("ring"), box = svg.getBoundingClientRect();
		svg.setPointerCapture = () => {}; // it refuses events of scripts
		const point = (type, x, y) => svg.dispatchEvent(new PointerEvent(type, { buttons: 1, clientX: box.left + x * box.width, clientY: box.top + y * box.height }));
		point("pointerdown", 0.3, 0.6);
		point("pointermove", 0.9, 0.6);
		point("pointerup", 0.9, 0.6);
	}`, nil)
	p.See("The network is cut between a, b and e and c and d.")

	for _, bad := range []string{"#seed=x&do=", "#seed=1&do=5dance", "#seed=1&do=1say.<b>"} {
		p.Go("about:blank")
		p.Go(address + bad)
		p.See("This link does not work")
	}
	p.Go("about:blank")
	p.Go(address + "#at=0&seed=1&do=&build=00000000")
	p.See("This link is from build 00000000")
	if strings.Contains(p.Text(), "Loading") {
		t.Error("before the first event, the page says that it is loading")
	}
	compareHistories(t, p)
}

// TestLock: the visitor steps through the history of the lock. The holder on the small side gives up, and only then the
// waiter gets the lock.
func TestLock(t *testing.T) {
	p, _ := visit(t)
	p.Show(testbrowser.View{Still: true})
	p.See("One order for all")
	p.Click("A minority loses its lock")
	holders := `[...document.querySelectorAll("#ring .padlock")].filter((e) => e.style.display !== "none")
		.map((e) => e.parentElement.querySelector(".name").textContent).join()`
	for _, step := range []struct{ name, event, holder, sees string }{
		{"cut", "Daemon d has no quorum", "Dee", "waits for the lock"},
		{"free", "Dee stops working and gives up the lock", "", "gives up"},
		{"passed", "Ada gets the lock", "Ada", "lease: "},
	} {
		p.Wait(fmt.Sprintf(`document.getElementById("events").textContent.includes(%q) ||
			document.getElementById("next").click()`, step.event))
		p.See(step.sees, "no quorum")
		var holder string
		if p.Eval(holders, &holder); holder != step.holder {
			t.Errorf("at %q, the picture has the holder %q, want %q", step.event, holder, step.holder)
		}
		picture(p, "lock-"+step.name)
	}
	p.Show(testbrowser.View{Width: 360, Dark: true, Still: true})
	picture(p, "lock-narrow")
	p.Click("Ask for the lock: d e")
	p.See("Eli asks for the lock.", "Release the lock")
	var pauses int
	p.Click("Play")
	p.Eval(`[...document.querySelectorAll("button")].filter((b) => b.textContent === "Pause").length`, &pauses)
	if pauses != 1 {
		t.Errorf("%d buttons are named Pause", pauses)
	}
}

// TestLooks: the page fits each screen, and readers without a pointer or without motion can use it.
func TestLooks(t *testing.T) {
	p, address := visit(t)
	for _, moment := range []string{"turn", "cut"} {
		at := map[string]string{"turn": "#at=88000&seed=1&do=60say.abd", "cut": "#at=1423000&seed=1&do=40say.bd,150cut.de,1400say.ae"}[moment]
		p.Go("about:blank")
		p.Go(address + at)
		p.See("A shared moment.")
		for _, view := range []testbrowser.View{{Width: 360, Height: 740}, {Width: 1280}, {Width: 2560, Height: 1300}} {
			for _, view.Dark = range []bool{false, true} {
				p.Show(view)
				var wide int
				if p.Eval(`document.documentElement.scrollWidth`, &wide); wide > view.Width {
					t.Errorf("at %d pixels, the page is %d wide", view.Width, wide)
				}
				picture(p, fmt.Sprintf("%s-%d-%v", moment, view.Width, view.Dark))
			}
		}
	}
	p.Show(testbrowser.View{Still: true})
	p.Click("A crash in mid-sentence")
	p.Press("Tab") // to the next history
	p.Press("Enter")
	p.See("The network fails between a, b, c and d, e.")
	p.Click("On to the next event")
	p.See("Ben sends b1.")
}

// TestPictures: a visitor saves the page as a picture. The manual has some of them.
func TestPictures(t *testing.T) {
	p, address := visit(t)
	p.Show(testbrowser.View{Width: 1280})
	for name, at := range map[string]string{
		"cut":   "#at=1450000&seed=1&do=40say.bd,150cut.de,1400say.ae",
		"crash": "#at=1550000&seed=1&do=100lose.ab,101say.c,121kill.c,1500say.a",
	} {
		p.Go("about:blank")
		p.Go(address + at)
		p.See("A shared moment.")
		p.Eval(`URL.createObjectURL = (file) => { window.saved = file.text(); return "#"; }; 0`, nil)
		p.Click("Save as picture")
		var svg string
		if p.Eval(`window.saved`, &svg); !strings.HasPrefix(svg, "<svg") || !strings.Contains(svg, ">a1<") || len(svg) > 20_000 {
			t.Errorf("%s: %d bytes: %.200s", name, len(svg), svg)
		}
		if *update {
			if err := os.WriteFile(filepath.Join("..", "..", "..", "..", "docs", "pictures", name+".svg"), []byte(svg+"\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// compareHistories: the browser and this program make the same of a link.
func compareHistories(t *testing.T, p *testbrowser.Page) {
	t.Helper()
	const seed, actions = 5, "0talk,500cut.bd,1500kill.a,2500heal,3000start.a,4000pause.c,4600resume.c"
	list, err := sim.ParseActions(actions)
	if err != nil {
		t.Fatal(err)
	}
	d, err := sim.NewDemo(seed, list)
	if err != nil {
		t.Fatal(err)
	}
	d.Scene()
	d.Advance(7 * time.Second)
	want, err := json.Marshal(d.Scene())
	if err != nil {
		t.Fatal(err)
	}
	var text string
	p.Eval(fmt.Sprintf(`evensong.open("%d", %q) && evensong.advance(7e6)`, seed, actions), &text)
	var got struct{ Scene json.RawMessage }
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		t.Fatal(err)
	}
	if string(got.Scene) != string(want) {
		t.Errorf("the browser has another history: %d bytes, here %d", len(got.Scene), len(want))
	}
}

// TestShortcuts: the keys work after a click on a button. Steps after the last event keep the diagram in view.
func TestShortcuts(t *testing.T) {
	p, address := visit(t)
	p.Go("about:blank")
	p.Go(address + "#seed=1&do=60say.abd")
	p.See("A shared moment.")
	const playing = `(document.getElementById("play").textContent === "Pause")`
	const time = `document.getElementById("time").valueAsNumber`
	p.Click("On to the next event")
	p.Press("Space")
	p.Wait(playing)
	p.Press("Space")
	p.Wait("!" + playing)
	p.Eval(`for (let i = 0; i < 40; i++) document.getElementById("next").click()`, nil)
	p.Wait(time + ` < 1e6 && document.querySelector("#lanes rect.message")`)
	var last float64
	p.Eval(time, &last)

	// A reader without a pointer presses buttons with Space.
	p.Press("Tab")
	p.Eval(`document.getElementById("back").focus()`, nil)
	p.Press("Space")
	p.Wait(fmt.Sprintf("!%s && %s < %f", playing, time, last))

	p.Eval(`location.hash = "#seed=abc"`, nil)
	p.See("This link does not work: its seed must be a whole number")
}
