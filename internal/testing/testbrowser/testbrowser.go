// SPDX-License-Identifier: Apache-2.0

// Package testbrowser drives headless Chromium with chromedp. The tests of pages are in the directories below. They are
// a module of their own, so that Evensong does not depend on chromedp.
//
// # Change the pages for browsers
//
// The files are in internal/admin/web, and need no build. With Chromium, the tests click through the page, and draw it
// for many clusters and screens. They need Linux, and run in a network of their own:
//
//	EVENSONG_BROWSER=chromium EVENSONG_PICTURES=/tmp go test -C internal/testing/testbrowser ./webtest
//
// EVENSONG_PICTURES names the directory for the pictures, and EVENSONG_SCENE selects one scene. With
// EVENSONG_PAGE_COST=1m, the tests also measure the CPU time that an open page costs the daemon.
//
// The simulator's page is in internal/admin/simui. The first command measures its speed. The second one draws pictures
// for the manual:
//
//	EVENSONG_BROWSER=chromium go test -C internal/testing/testbrowser -run '^$' -bench . ./simtest
//	EVENSONG_BROWSER=chromium go test -C internal/testing/testbrowser -run Pictures ./simtest -update
package testbrowser

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/chromedp"
)

// Variable names the browser: a command such as chromium, or its path. Without it, tests of pages are skipped.
const Variable = "EVENSONG_BROWSER"

// Bounds of waits, also on slow machines.
const (
	callTime = time.Minute
	waitTime = 45 * time.Second
)

var flags = []string{
	"headless", "disable-gpu", "hide-scrollbars", "no-first-run", "disable-background-networking",
	"disable-component-update", "disable-sync", "disable-quic", "no-proxy-server",
}

// Browser is a running Chromium. Its methods and those of its pages belong to the goroutine of the test.
type Browser struct {
	t   testing.TB
	ctx context.Context
}

// Start starts the browser for one test. It finds no host by name, except those in names, which are this machine.
func Start(t testing.TB, names ...string) *Browser {
	t.Helper()
	program := os.Getenv(Variable)
	switch {
	case program == "":
		t.Skip("NOT RUN: needs Chromium; " + Variable + "=chromium runs it")
	case errors.Is(refusal, errMain):
		t.Fatal(refusal)
	case refusal != nil:
		t.Skip("NOT RUN: Chromium must not start here: ", refusal)
	}
	if err := onlyLoopback(); err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "evensong-browser-")
	if err != nil {
		t.Fatal(err)
	}
	rules := "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
	for _, name := range names {
		rules = "MAP " + name + " 127.0.0.1, " + rules
	}
	var said strings.Builder
	options := []chromedp.ExecAllocatorOption{
		chromedp.ExecPath(program), chromedp.UserDataDir(dir), chromedp.CombinedOutput(&said), chromedp.StartTimeout(callTime),
		chromedp.Flag("host-resolver-rules", rules),
		// Unix sockets lead out of a network namespace, and other programs listen there.
		chromedp.Env("DBUS_SYSTEM_BUS_ADDRESS=unix:path=/dev/null", "DBUS_SESSION_BUS_ADDRESS=unix:path=/dev/null"),
	}
	for _, name := range flags {
		options = append(options, chromedp.Flag(name, true))
	}
	allocator, kill := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, _ := chromedp.NewContext(allocator)
	t.Cleanup(func() {
		closing, cancel := context.WithTimeout(ctx, callTime)
		defer cancel()
		_ = chromedp.Cancel(closing) // an orderly end leaves no process that writes to dir
		kill()
		os.RemoveAll(dir)
		for line := range strings.Lines(said.String()) {
			if t.Failed() && !strings.Contains(line, "dbus") { // it has none
				t.Logf("the browser said: %s", line)
			}
		}
	})
	if err := chromedp.Do(ctx); err != nil {
		t.Fatal(err)
	}
	return &Browser{t, ctx}
}

// Open opens a page in a new window, so that all pages are visible.
func (b *Browser) Open(url string) *Page {
	b.t.Helper()
	p := &Page{t: b.t}
	var cancel context.CancelFunc
	p.ctx, cancel = chromedp.NewContext(b.ctx, chromedp.WithListener(p.note))
	// The window lives as long as the context of its first call, so that context cannot have a deadline.
	timer := time.AfterFunc(callTime, cancel)
	err := chromedp.Do(p.ctx)
	timer.Stop()
	if err != nil {
		b.t.Fatal(err)
	}
	call(p, accessibility.Enable, cdp.Empty{})
	p.Show(View{})
	p.Go(url)
	return p
}
