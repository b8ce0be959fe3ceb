// SPDX-License-Identifier: Apache-2.0

package simui

import (
	"bytes"
	"errors"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

// TestAssemble: the page permits its own scripts and styles by their sums, and needs nothing else.
func TestAssemble(t *testing.T) {
	packed, err := assemble(".", []byte("program"), []byte("globalThis.Go = class {};\n"))
	if err != nil {
		t.Fatal(err)
	}
	page := get(Page(packed), "").Body.String()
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
	packed := Compress([]byte("<p>page</p>"))
	if w := get(handler(fstest.MapFS{releasedFile: {Data: packed}}), ""); w.Code != http.StatusOK || w.Body.String() != "<p>page</p>" {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	if w := get(handler(fstest.MapFS{}), ""); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "go run ./cmd/evensong dev") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

// TestBuilder: visits get a whole note at once while the page is built, and then the page. An error is shown.
func TestBuilder(t *testing.T) {
	packed := Compress([]byte("<p>page</p>"))
	synctest.Test(t, func(t *testing.T) {
		builds := 0
		h := &builder{build: func() ([]byte, error) {
			builds++
			time.Sleep(time.Minute)
			if builds == 1 {
				return nil, errors.New("no <go> here")
			}
			return packed, nil
		}}
		for _, want := range []string{"no &lt;go&gt; here", "<p>page</p>"} {
			begin := time.Now()
			for range 2 {
				w := get(h, "")
				reloads := w.Header().Get("Refresh") != ""
				if !strings.Contains(w.Body.String(), "Building") || !reloads || time.Since(begin) > 0 {
					t.Errorf("during the build, after %v: %v %s", time.Since(begin), w.Header(), w.Body)
				}
			}
			time.Sleep(2 * time.Minute)
			w := get(h, "")
			extra := w.Header().Get("Refresh") + w.Header().Get("Content-Encoding")
			if !strings.Contains(w.Body.String(), want) || extra != "" {
				t.Errorf("after the build: %v %s", w.Header(), w.Body)
			}
		}
		w := get(h, "br, gzip")
		if !bytes.Equal(w.Body.Bytes(), packed) || w.Header().Get("Content-Encoding") != "gzip" {
			t.Errorf("compressed: %q", w.Body)
		}
		if builds != 2 {
			t.Errorf("%d builds", builds)
		}
	})
	if _, err := Build(t.Context(), t.TempDir(), t.TempDir()); err == nil || !strings.Contains(err.Error(), "checkout") {
		t.Errorf("without source: %v", err)
	}
}
