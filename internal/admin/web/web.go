// SPDX-License-Identifier: Apache-2.0

// Package web is the page that shows a cluster in a browser. The page asks the admin API of the daemon that serves it,
// and nothing else. Its files have no secret, so they need no token.
package web

import (
	"embed"
	"net/http"
	"path"
)

//go:embed page.html *.css *.js *.svg
var files embed.FS

// policy lets the page load its own files and ask its own daemon. It forbids inline code, other sites and frames.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// kinds are the types of the files, by their ends.
var kinds = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// Handlers are the files of the page, by their patterns for http.ServeMux.
func Handlers() map[string]http.HandlerFunc {
	all := map[string]http.HandlerFunc{}
	list, _ := files.ReadDir(".") // embedded files are always readable
	for _, file := range list {
		text, _ := files.ReadFile(file.Name())
		pattern, kind := "/"+file.Name(), kinds[path.Ext(file.Name())]
		if pattern == "/page.html" {
			pattern = "/{$}"
		}
		all[pattern] = func(w http.ResponseWriter, _ *http.Request) {
			SetHeaders(w.Header(), kind, policy)
			_, _ = w.Write(text)
		}
	}
	return all
}

// SetHeaders sets the type of a page's file and its Content-Security-Policy, and keeps other sites from using it.
func SetHeaders(h http.Header, kind, policy string) {
	h.Set("Content-Type", kind)
	h.Set("Content-Security-Policy", policy)
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Cache-Control", "no-cache") // an upgraded daemon has another page
}
