// SPDX-License-Identifier: Apache-2.0

package simui

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

// open reads a compressed page.
func open(t *testing.T, page []byte) string {
	t.Helper()
	z, err := gzip.NewReader(bytes.NewReader(page))
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(z)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestAssemble: the page permits its own scripts and styles by their sums, and needs nothing else.
func TestAssemble(t *testing.T) {
	packed, err := assemble(".", []byte("program"), []byte("globalThis.Go = class {};\n"))
	if err != nil {
		t.Fatal(err)
	}
	page := open(t, packed)
	policy := regexp.MustCompile(`Content-Security-Policy" content="([^"]*)"`).FindStringSubmatch(page)
	inline := regexp.MustCompile(`(?s)<(?:script|style)>(.*?)</(?:script|style)>`).FindAllStringSubmatch(page, -1)
	if policy == nil || len(inline) != 3 {
		t.Fatalf("policy %q, %d scripts and styles", policy, len(inline))
	}
	for _, x := range inline {
		if !strings.Contains(policy[1], hash(x[1])) {
			t.Errorf("the policy does not permit %.60q", x[1])
		}
	}
	if bad := regexp.MustCompile(`\{\{|innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\(|new Function|\sstyle=|\son[a-z]+="|src=|@import|url\([^#]`).FindString(page); bad != "" {
		t.Errorf("the page has %q", bad)
	}
	for _, address := range regexp.MustCompile(`https?://[^'" ]*`).FindAllString(page, -1) {
		if address != "http://www.w3.org/2000/svg" { // a name, no address
			t.Errorf("the page has the address %s", address)
		}
	}
	for _, id := range regexp.MustCompile(`\$\("([^"]*)"\)`).FindAllStringSubmatch(page, -1) {
		if !strings.Contains(page, `id="`+id[1]+`"`) {
			t.Errorf("the script uses #%s, which the page does not have", id[1])
		}
	}
}

func get(h http.Handler, encoding string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("GET", "/simulator", nil)
	r.Header.Set("Accept-Encoding", encoding)
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// TestHandler: a program of a release has the page. Another one says how to get it.
func TestHandler(t *testing.T) {
	packed, err := compress([]byte("<p>page</p>"))
	if err != nil {
		t.Fatal(err)
	}
	if w := get(handler(fstest.MapFS{releasedFile: {Data: packed}}), ""); w.Code != http.StatusOK || w.Body.String() != "<p>page</p>" {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	if w := get(handler(fstest.MapFS{}), ""); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "go run ./cmd/evensong dev") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

// TestBuilder: the first visit waits for the page, and later ones get it at once. An error is shown.
func TestBuilder(t *testing.T) {
	packed, err := compress([]byte("<p>page</p>"))
	if err != nil {
		t.Fatal(err)
	}
	builds := 0
	h := &builder{build: func(context.Context) ([]byte, error) { builds++; return packed, nil }}
	if w := get(h, ""); !strings.Contains(w.Body.String(), "Building") || !strings.Contains(w.Body.String(), "refresh") {
		t.Errorf("first visit: %s", w.Body)
	}
	if w := get(h, ""); w.Body.String() != "<p>page</p>" || w.Header().Get("Content-Encoding") != "" {
		t.Errorf("second visit: %s", w.Body)
	}
	if w := get(h, "br, gzip"); !bytes.Equal(w.Body.Bytes(), packed) || w.Header().Get("Content-Encoding") != "gzip" {
		t.Errorf("compressed: %q", w.Body)
	}
	if builds != 1 {
		t.Errorf("%d builds", builds)
	}
	h = &builder{build: func(context.Context) ([]byte, error) { return nil, errors.New("no <go> here") }}
	for range 2 {
		if w := get(h, ""); !strings.Contains(w.Body.String(), "no &lt;go&gt; here") || strings.Contains(w.Body.String(), "refresh") {
			t.Errorf("failed build: %s", w.Body)
		}
	}
	if _, err := Build(t.Context(), t.TempDir(), t.TempDir()); err == nil || !strings.Contains(err.Error(), "checkout") {
		t.Errorf("without source: %v", err)
	}
}
