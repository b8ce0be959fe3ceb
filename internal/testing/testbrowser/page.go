// SPDX-License-Identifier: Apache-2.0

package testbrowser

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/dom"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// Page is a page in a window of its own. Its methods end the test if the browser refuses.
type Page struct {
	t   testing.TB
	ctx context.Context

	mu            sync.Mutex
	errors, hosts []string
}

// View is how a reader sees a page. The zero value is a light screen of 1280 to 800 pixels.
type View struct {
	Width, Height int
	Dark          bool
	Still         bool // the reader wants no motion
}

// Control is an element that accepts the keyboard, as a screen reader describes it.
type Control struct{ Role, Name string }

// do runs an action, and returns its result.
func do[T any](p *Page, action chromedp.Action[T]) T {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, callTime)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	if err != nil {
		p.t.Fatal(err)
	}
	return result
}

// call runs a command for which chromedp has no action.
func call[P, R any](p *Page, command cdp.Command[P, R], params P) R {
	p.t.Helper()
	return do(p, func(ctx context.Context, t *chromedp.Target) (R, error) { return cdp.Call(ctx, t, command, params) })
}

// note records the hosts that the page requests, and the errors of its code and its security policy. Failed requests
// are not errors, because tests end their servers.
func (p *Page) note(event any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	address := ""
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		address = e.Request.URL
	case *network.EventWebSocketCreated:
		address = e.URL
	case *runtime.EventExceptionThrown:
		p.errors = append(p.errors, (&chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails}).Error())
	case *log.EventEntryAdded:
		if e.Entry.Level == "error" && e.Entry.Source != "network" {
			p.errors = append(p.errors, e.Entry.Text+" "+e.Entry.URL)
		}
	}
	if u, err := url.Parse(address); err == nil && u.Host != "" && !slices.Contains(p.hosts, u.Host) {
		p.hosts = append(p.hosts, u.Host)
	}
}

// Errors are the errors of the page's code and of its security policy.
func (p *Page) Errors() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.errors)
}

// Hosts are the hosts that the page wanted anything from, also if its security policy forbids them. Each has its port.
func (p *Page) Hosts() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(slices.Values(p.hosts))
}

// Go opens another address in the window, and waits until it is loaded.
func (p *Page) Go(url string) {
	p.t.Helper()
	do(p, chromedp.Navigate(url))
}

// Show changes how the reader sees the page.
func (p *Page) Show(v View) {
	p.t.Helper()
	width, height := int64(cmp.Or(v.Width, 1280)), int64(cmp.Or(v.Height, 800))
	call(p, emulation.SetDeviceMetricsOverride, emulation.SetDeviceMetricsOverrideParams{Width: width, Height: height, DeviceScaleFactor: 1, Mobile: width < 600})
	scheme, motion := "light", "no-preference"
	if v.Dark {
		scheme = "dark"
	}
	if v.Still {
		motion = "reduce"
	}
	call(p, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
		{Name: "prefers-color-scheme", Value: scheme}, {Name: "prefers-reduced-motion", Value: motion},
	}})
}

// Eval runs an expression, waits if it is a promise, and reads its value into result unless that is nil.
func (p *Page) Eval(expression string, result any) {
	p.t.Helper()
	value := do(p, chromedp.Evaluate[[]byte](expression, chromedp.EvalAwaitPromise))
	if result == nil {
		return
	}
	if err := json.Unmarshal(value, result); err != nil {
		p.t.Fatalf("%s: %v", expression, err)
	}
}

// Text returns the visible text.
func (p *Page) Text() (text string) {
	p.t.Helper()
	p.Eval("document.body.innerText", &text)
	return text
}

// Wait waits until an expression is true.
func (p *Page) Wait(expression string) {
	p.t.Helper()
	for begin := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		var is bool
		if p.Eval("!!("+expression+")", &is); is {
			return
		}
		if time.Since(begin) > waitTime {
			p.t.Fatalf("after %v, there is no %s. The page has:\n%s", waitTime, expression, p.Text())
		}
	}
}

// See waits until the reader sees each of the texts.
func (p *Page) See(texts ...string) {
	p.t.Helper()
	for _, text := range texts {
		p.Wait("document.body.innerText.includes(" + strconv.QuoteToASCII(text) + ")")
	}
}

// Controls are the elements that take the keyboard.
func (p *Page) Controls() (list []Control) {
	p.t.Helper()
	for _, n := range call(p, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{}).Nodes {
		for _, x := range n.Properties {
			if x.Name == "focusable" && string(x.Value.Value) == "true" && !n.Ignored && text(n.Role) != "RootWebArea" {
				list = append(list, Control{text(n.Role), text(n.Name)})
			}
		}
	}
	return list
}

// text returns a role or a name. It is empty if the element has none.
func text(v *accessibility.Value) (s string) {
	if v != nil {
		_ = json.Unmarshal(v.Value, &s)
	}
	return strings.TrimSpace(s)
}

// Click clicks at the element that a screen reader calls name.
func (p *Page) Click(name string) {
	p.t.Helper()
	document := do(p, chromedp.Evaluate[*runtime.RemoteObject]("document"))
	for _, n := range call(p, accessibility.QueryAXTree, accessibility.QueryAXTreeParams{ObjectID: document.ObjectID, AccessibleName: name}).Nodes {
		if n.Ignored {
			continue
		}
		call(p, dom.ScrollIntoViewIfNeeded, dom.ScrollIntoViewIfNeededParams{BackendNodeID: n.BackendDOMNodeID})
		if q := call(p, dom.GetContentQuads, dom.GetContentQuadsParams{BackendNodeID: n.BackendDOMNodeID}).Quads; len(q) > 0 {
			do(p, chromedp.MouseClickXY((q[0][0]+q[0][4])/2, (q[0][1]+q[0][5])/2))
			return
		}
	}
	p.t.Fatalf("there is no %q to click at. The page has:\n%s", name, p.Text())
}

// Press presses a key: Tab, Enter or Space.
func (p *Page) Press(key string) {
	p.t.Helper()
	keys, ok := map[string]string{"Tab": kb.Tab, "Enter": kb.Enter, "Space": " "}[key]
	if !ok {
		p.t.Fatalf("unknown key %q", key)
	}
	p.Type(keys)
}

// Type types a text into the element that has the keyboard.
func (p *Page) Type(text string) {
	p.t.Helper()
	do(p, chromedp.KeyEvent(text))
}

// Picture writes the whole page to a PNG file.
func (p *Page) Picture(file string) {
	p.t.Helper()
	if err := os.WriteFile(file, do(p, chromedp.FullScreenshot(100)), 0o600); err != nil {
		p.t.Fatal(err)
	}
}
