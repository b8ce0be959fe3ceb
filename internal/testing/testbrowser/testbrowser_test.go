// SPDX-License-Identifier: Apache-2.0

package testbrowser

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
)

func TestMain(m *testing.M) { os.Exit(Main(m)) }

// ended notes how a test ends.
type ended struct {
	testing.TB
	said string
}

func (e *ended) Fatal(args ...any) { e.end("fatal: ", args) }
func (e *ended) Skip(args ...any)  { e.end("skip: ", args) }
func (e *ended) end(how string, args []any) {
	e.said = how + fmt.Sprint(args...)
	runtime.Goexit()
}

// TestRefusal: the browser does not start outside of a network of its own.
func TestRefusal(t *testing.T) {
	t.Setenv(Variable, "/does/not/exist")
	defer func(before error) { refusal = before }(refusal)
	for _, row := range []struct {
		refusal error
		want    string
	}{
		{errMain, "fatal: TestMain must call"},
		{errors.New("not permitted"), "skip: NOT RUN: Chromium must not start here: not permitted"},
	} {
		refusal = row.refusal
		e := &ended{TB: t}
		var wait sync.WaitGroup
		wait.Go(func() { Start(e) })
		wait.Wait()
		if !strings.HasPrefix(e.said, row.want) {
			t.Errorf("%v: the test ends with %q", row.refusal, e.said)
		}
	}
}

// TestBrowser: the package finds what tests look for: a request to another server, an error of the code, a control
// without a name.
func TestBrowser(t *testing.T) {
	b := Start(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Security-Policy", "img-src http://outside.example")
		fmt.Fprint(w, `<!DOCTYPE html><title>x</title><button>Count</button><input><a href="/">Home</a><p id="n">0</p>
			<img src="http://outside.example/x.png"><img src="http://refused.example/x.png">
			<script>document.querySelector("button").onclick = () => n.textContent++; setTimeout(() => { throw new Error("planted") })</script>`)
	}))
	defer server.Close()
	p := b.Open(server.URL)
	p.Click("Count")
	p.See("1")
	p.Press("Space") // the button has the keyboard since the click
	p.See("2")
	p.Press("Tab")
	p.Type("text")
	p.Wait(`document.querySelector("input").value === "text"`)
	if got, want := p.Controls(), []Control{{"button", "Count"}, {"textbox", ""}, {"link", "Home"}}; !slices.Equal(got, want) {
		t.Errorf("controls %+v, want %+v", got, want)
	}
	errs := strings.Join(p.Errors(), "\n")
	for _, want := range []string{"planted", "refused.example"} {
		if !strings.Contains(errs, want) {
			t.Errorf("no %s in the errors: %s", want, errs)
		}
	}
	if got, want := p.Hosts(), []string{server.Listener.Addr().String(), "outside.example", "refused.example"}; !slices.Equal(got, want) {
		t.Errorf("hosts %q, want %q", got, want)
	}
}
