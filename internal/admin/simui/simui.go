// SPDX-License-Identifier: Apache-2.0

// Package simui is a page on which visitors watch a simulated cluster in their browser. It is one file that needs
// nothing else: neither a server nor a network. The simulator in it is package sim, compiled to WebAssembly.
//
// Releases contain the page. A program from a checkout builds it with the installed Go, see Builder.
package simui

import (
	"bytes"
	"compress/gzip"
	"context"
	"embed"
	"html"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"evensong/internal/admin/web"
)

// released is where package release writes the compressed page before it compiles the program. Otherwise the directory
// has only a note.
//
//go:embed released
var released embed.FS

// Released is the name of that file, from the root of the repository.
const Released = "internal/admin/simui/" + releasedFile

const releasedFile = "released/page.html.gz"

// Handler serves the page. Without a page, it says how to get one. A daemon does not build the page, because a visitor
// without a token must not start a compiler.
func Handler() http.Handler { return handler(released) }

func handler(files fs.ReadFileFS) http.Handler {
	page, err := files.ReadFile(releasedFile)
	if err == nil {
		return Page(page)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		header(w)
		_, _ = io.WriteString(w, note("How to open the simulator", "In your checkout of Evensong, run "+
			"<code>go run ./cmd/evensong dev</code>. Open the address that it prints for the simulator.</p>"+
			"<p>This daemon comes from <code>go build</code> or <code>go install</code>, which omit the simulator. "+
			"Daemons from <code>go run ./release</code> show it here."))
	})
}

// Page serves a result of Build.
func Page(page []byte) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header(w)
		serve(w, r, page)
	})
}

// Builder is like Handler. If the program has no page, the first visit builds it from the source of this program, which
// takes up to a minute. The next programs find the simulator in the user's cache. A build ends with ctx.
func Builder(ctx context.Context) http.Handler {
	if _, err := released.ReadFile(releasedFile); err == nil {
		return Handler()
	}
	return &builder{build: func() ([]byte, error) {
		cache, err := os.UserCacheDir()
		if err != nil {
			return nil, err
		}
		work := filepath.Join(cache, "evensong")
		if err := os.MkdirAll(work, 0o755); err != nil {
			return nil, err
		}
		return Build(ctx, source(), work)
	}}
}

// builder serves the result of build, which the first visit starts. No response waits for the build, because a browser
// may show nothing of an incomplete response.
type builder struct {
	build func() ([]byte, error)

	mu       sync.Mutex
	building bool
	page     []byte
	err      error // of the last build, until a visitor has seen it
}

func (b *builder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header(w)
	page, err := b.visit()
	switch {
	case page != nil:
		serve(w, r, page)
	case err != nil:
		_, _ = io.WriteString(w, note("The simulator does not build", "Reload this page to try again.")+
			"<pre>"+html.EscapeString(err.Error())+"</pre>")
	default:
		w.Header().Set("Refresh", "1")
		_, _ = io.WriteString(w, note("Building the simulator", "This takes up to a minute, once."))
	}
}

// visit returns the result of the last build. Without one, it makes sure that a build is under way.
func (b *builder) visit() (page []byte, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	page, err = b.page, b.err
	b.err = nil
	if page == nil && err == nil && !b.building {
		b.building = true
		go b.run()
	}
	return page, err
}

func (b *builder) run() {
	page, err := b.build()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.page, b.err = page, err
	b.building = false
}

// header forbids other sites to show the page. The page itself contains the rules about loading, so that they also
// apply to a file.
func header(w http.ResponseWriter) {
	web.SetHeaders(w.Header(), "text/html; charset=utf-8", "frame-ancestors 'none'")
}

// serve sends a compressed page.
func serve(w http.ResponseWriter, r *http.Request, page []byte) {
	w.Header().Set("Vary", "Accept-Encoding")
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		_, _ = w.Write(page)
		return
	}
	z, err := gzip.NewReader(bytes.NewReader(page))
	if err != nil {
		panic("simui: " + err.Error()) // Build has compressed it
	}
	_, _ = io.Copy(w, z)
}

// note returns a page with a few words. The text is HTML.
func note(title, text string) string {
	return `<!DOCTYPE html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">` +
		`<meta name="color-scheme" content="light dark"><title>` + title + `</title><h1>` + title + `</h1><p>` + text + `</p>`
}
