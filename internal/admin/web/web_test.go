// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

// unsafe has the code that would run text from users as code, or make the page connect to other hosts.
var unsafe = regexp.MustCompile(`innerHTML|outerHTML|insertAdjacentHTML|document\.write|setHTML|\beval\(|new Function|` +
	`<script>|<style|\sstyle=|\son[a-z]+="|https?://|url\(|@import|unsafe-`)

// The daemons have no leader. The field of that name in the status is only the ring's representative.
var leader = regexp.MustCompile(`\.leader\b|leads the ring`)

// TestFiles: each file has its type and the policy, and needs nothing that the policy forbids.
func TestFiles(t *testing.T) {
	handlers := Handlers()
	for path, serve := range handlers {
		want := map[string]string{"/{$}": "text/html", "/page.css": "text/css", "/icon.svg": "image/svg+xml"}[path]
		if strings.HasSuffix(path, ".js") {
			want = "text/javascript"
		}
		w := httptest.NewRecorder()
		serve(w, httptest.NewRequest("GET", "/", nil))
		h := w.Header()
		if got := h.Get("Content-Type"); want == "" || !strings.HasPrefix(got, want) || h.Get("Content-Security-Policy") != policy || h.Get("X-Frame-Options") != "DENY" {
			t.Errorf("%s: %v", path, h)
		}
		text := strings.ReplaceAll(w.Body.String(), "http://www.w3.org/2000/svg", "") // a name, no address
		if len(text) < 100 {
			t.Errorf("%s: %q", path, text)
		}
		if bad := unsafe.FindString(text) + leader.FindString(text); bad != "" {
			t.Errorf("%s has %q", path, bad)
		}
	}
	if handlers["/{$}"] == nil || handlers["/page.js"] == nil {
		t.Errorf("%d files, without the page", len(handlers))
	}
}
