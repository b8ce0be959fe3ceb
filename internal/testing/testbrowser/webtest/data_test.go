// SPDX-License-Identifier: Apache-2.0

//go:build unix

package webtest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"evensong/internal/testing/testbrowser"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// send sends a request for data to daemon a, and repeats it until the daemons have a majority.
func (c *cluster) send(method, path, body string) {
	c.t.Helper()
	var answer []byte
	testwait.Until(c.t, func() bool {
		address := "http://" + c.daemons["a"].page + "/v1/kv/" + path
		r, err := http.NewRequestWithContext(c.t.Context(), method, address, strings.NewReader(body))
		if err != nil {
			c.t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+c.token)
		a, err := http.DefaultClient.Do(r)
		if err != nil {
			c.t.Fatal(err)
		}
		defer a.Body.Close()
		answer, _ = io.ReadAll(a.Body)
		if a.StatusCode != http.StatusOK && a.StatusCode != http.StatusServiceUnavailable {
			c.t.Fatalf("%s %.80s: %s", method, path, answer)
		}
		return a.StatusCode == http.StatusOK
	}, method, path, func() string { return string(answer) })
}

// fill gives the map "orders" of the space "main" the keys k0000000 and so on.
func (c *cluster) fill(keys int) {
	c.t.Helper()
	for first := 0; first < keys; first += 1000 {
		var steps []string
		for i := first; i < min(first+1000, keys); i++ {
			steps = append(steps, fmt.Sprintf(`{"do":"put","map":"orders","key":"k%07d","value":{"items":%d}}`, i, i%7))
		}
		c.send("POST", "main", `{"then":[`+strings.Join(steps, ",")+`]}`)
	}
}

// open opens the space "main" as a program of its own.
func (c *cluster) open(options ...replicated.Option) *replicated.Space {
	c.t.Helper()
	s, err := replicated.Open(c.t.Context(), "evensong://"+c.daemons["b"].clients, "main", options...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { s.Close() })
	return s
}

// tally is a state machine.
type tally struct{ Sum int }

func (m *tally) Apply(_ replicated.Moment, n int) int {
	m.Sum += n
	return m.Sum
}

// look checks the page on narrow and wide screens, and draws it if EVENSONG_PICTURES names a directory.
func look(t *testing.T, p *testbrowser.Page, name string) {
	t.Helper()
	for _, v := range []testbrowser.View{{Width: 360, Height: 740, Dark: true}, {Width: 1920}, {Width: 1280}} {
		v.Still = true
		p.Show(v)
		var found []string
		if p.Eval(faults, &found); len(found) > 0 {
			t.Errorf("%s, %d pixels: %q", name, v.Width, found)
		}
		if dir := os.Getenv("EVENSONG_PICTURES"); dir != "" {
			p.Picture(filepath.Join(dir, fmt.Sprintf("%s-%d.png", name, v.Width)))
		}
	}
	named(t, p)
}

func lacks(t *testing.T, p *testbrowser.Page, texts ...string) {
	t.Helper()
	var all string
	p.Eval("document.body.textContent", &all)
	for _, text := range texts {
		if strings.Contains(all, text) {
			t.Errorf("the page has %q:\n%s", text, p.Text())
		}
	}
}

// TestData: a reader browses the data of real daemons, with several tokens, and also without a majority.
func TestData(t *testing.T) {
	t.Parallel()
	b := testbrowser.Start(t)
	c := newCluster(t, "a", "b", "c")
	c.fill(40)
	c.send("PUT", "main/orders/k0000001?ttl=2h", "for a while")
	c.send("POST", "main", `{"then":[{"do":"add","counter":"visits","value":9007199254740993}]}`)
	c.send("PUT", "shop/prices/tea", "3")
	machine, err := replicated.OpenMachine(t.Context(), c.open(), "tally", func() *tally { return &tally{} })
	if err == nil {
		_, err = machine.Do(t.Context(), 1)
	}
	if err != nil {
		t.Fatal(err)
	}
	page := "http://" + c.daemons["a"].page + "/#token="
	p := b.Open(page + c.token)
	p.Show(testbrowser.View{Still: true})
	p.See("Voters", "40 keys", "counter: 9,007,199,254,740,993", "tally\nstate machine")
	p.See("k0000014", `{"items":3}`, "2 h")
	lacks(t, p, "k0000015")

	seeLocks(c, p)
	look(t, p, "data")
	p.Click("Next keys")
	p.See("k0000015", "Page 2")
	p.Click("Previous keys")
	p.See("k0000014", "Page 1")
	p.Click("Keys that begin with")
	p.Type("k000003")
	p.Wait(`document.querySelectorAll("#keys tr").length === 10`)
	p.See("k0000039")
	p.Type("x")
	p.See("None begins with this.")

	seeHostileText(c, p)

	// Each token shows what it may read, and says what it lacks.
	p.Go(page + operatorToken)
	p.See("This token has no right to read the data.", "All 3 daemons are connected.", "Voters")
	lacks(t, p, "orders", "backup", "shop")
	p.Go(page + shopToken)
	p.See("This token shows only data.", "This token has no right to read other spaces.", "tea")
	lacks(t, p, "orders", "backup")

	// Daemon a is alone. It shows its copy, and offers no recovery for what an operator has done on purpose.
	c.run("monitor", "partition", "a/b,c", "--lease", "2m")
	p.See("This may be old: the daemon shows its own copy")
	look(t, p, "only-data")
	p.Go(page + c.token)
	p.See("may be old", "k0000014", "backup", "b: not connected", "this side of the partition has too few voters")
	lacks(t, p, "data recover")
	look(t, p, "minority")

	p.Click("Forget token")
	p.Wait("!document.getElementById('ask').hidden")
	lacks(t, p, "orders", "k0000014", "backup")
	if errs := p.Errors(); len(errs) > 0 {
		t.Errorf("errors of the page: %q", errs)
	}
}

// seeLocks lets programs hold and wait until the test ends, and finds them in their order.
func seeLocks(c *cluster, p *testbrowser.Page) {
	var programs sync.WaitGroup
	hold := func(ctx context.Context, _ replicated.Token) error {
		<-ctx.Done()
		return nil
	}
	holder, first, second := c.open(), c.open(replicated.WithName(nasty)), c.open(replicated.WithName("second in line"))
	c.t.Cleanup(programs.Wait)
	host, _ := os.Hostname()
	own := fmt.Sprintf("%s process %d", host, os.Getpid())
	programs.Go(func() { _ = second.Lead(c.t.Context(), "scheduler", hold) })
	for i, s := range []*replicated.Space{holder, first, second} {
		programs.Go(func() { _ = s.Lock(c.t.Context(), "backup", hold) })
		testwait.Until(c.t, func() bool {
			out, _ := c.Command("kv", "list", "lock:backup", "-s", c.daemons["a"].clients).Output()
			return strings.Count(string(out), "@") > i
		}, "program", i, "has asked for the lock")
	}
	p.See("scheduler\nelection", "programs hold 1 lock, with 2 waiters")
	p.Wait(fmt.Sprintf(`[...document.querySelectorAll("#locks tr:last-child .text")]
		.map((e) => e.textContent).join() === %q`, "backup,"+own+","+seen+",second in line"))
}

// seeHostileText stores what would run as code, hide itself or break the layout, and finds it as text.
func seeHostileText(c *cluster, p *testbrowser.Page) {
	const name = "<img src=x onerror=alert(1)>\u202e?#%"
	at := "zoo/" + url.PathEscape(name) + "/"
	for key, value := range map[string]string{
		nasty:                     "<script>document.title='owned'</script>",
		".":                       "dots",
		"a\x00\x1b[31m\n\u200b":   "\x00\xff\xc3(\xed\xa0\x80\u2066é\ufeff",
		"big":                     strings.Repeat("\xfe€", 1<<18),
		"empty":                   "",
		"number":                  "{\n  \"id\": 12345678901234567890\n}",
		"tall":                    "x" + strings.Repeat("\u0301\u0489", 200),
		strings.Repeat("W", 1024): strings.Repeat("W", 5000),
	} {
		c.send("PUT", at+url.PathEscape(key)+"?raw=true", value)
	}
	c.send("PUT", "zoo/%2E%2E/k", "1")
	p.See("zoo")
	p.Eval(`[...document.querySelectorAll("#spaces button")].at(-1).click()`, nil)
	p.See("A browser cannot ask for a name that is one or two dots.")
	p.Click(`<img src=x onerror=alert(1)>\u202e?#% 8 keys`)
	p.See(seen, "<script>document.title='owned'</script>", `a\x00\x1b[31m\n\u200b`, `\x00\xff\xc3(\xed\xa0\x80\u2066`,
		`é\ufeff`, "WWW…WWW", "1.0 MiB")
	look(c.t, p, "hostile")
	var largest int
	p.Eval(`Math.max(...performance.getEntriesByType("resource").filter((r) => r.name.includes("/v1/kv/"))
		.map((r) => r.decodedBodySize))`, &largest)
	if largest == 0 || largest > 10_000 {
		c.t.Errorf("the largest list has %d bytes", largest)
	}
	for key, want := range map[string]string{
		".": "dots", "number": "{\n  \"id\": 12345678901234567890\n}", "big": "1.0 MiB, the first 32.0 KiB follow",
	} {
		p.Click(key)
		p.Wait(fmt.Sprintf(`document.getElementById("entry").innerText.includes(%q)`, want))
		p.See("Save the value")
		if key == "number" {
			look(c.t, p, "value")
		}
		p.Click("Close")
	}
	var elements int
	if p.Eval(`document.querySelectorAll(":is(main, dialog) :is(img, script)").length`, &elements); elements > 0 {
		c.t.Errorf("%d elements come from the data", elements)
	}
}
