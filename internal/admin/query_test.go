// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"net/http/httptest"
	"strings"
	"testing"

	"evensong/internal/proto/datajson"
)

// TestNothingIgnored: the daemon refuses a request with a part that it would drop, and keeps each key as it is.
func TestNothingIgnored(t *testing.T) {
	f := &fake{data: datajson.Answer{Outcome: "done"}}
	h := NewServer(Config{}, f).handler()
	for _, row := range []struct{ request, asked string }{ // method, path, header; nothing asked: status 400
		{"PUT /v1/kv/main/m/k?version=", ""},
		{"PUT /v1/kv/main/m/k?version", ""},
		{"PUT /v1/kv/main/m/k?if-version=0", ""},
		{"PUT /v1/kv/main/m/k?version=1&version=2", ""},
		{"PUT /v1/kv/main/m/k?version=1;stale=true", ""},
		{"PUT /v1/kv/main/m/k?version=%zz", ""},
		{"PUT /v1/kv/main/m/k?raw=", ""},
		{"PUT /v1/kv/main/m/k If-None-Match", ""},
		{"DELETE /v1/kv/main/m/k If-Match", ""},
		{"DELETE /v1/kv/main/m/k?raw=true", ""},
		{"POST /v1/kv/main If-Match", ""},
		{"PUT /v1/kv/main/m/k?ttl=", ""},
		{"PUT /v1/kv/main/m/k?ttl=0", ""},
		{"PUT /v1/kv/main/m/k?ttl=-1s", ""},
		{"PUT /v1/kv/main/m/k?ttl=NaN", ""},
		{"PUT /v1/kv/main/m/k?ttl=99999999999999999999", ""},
		{"PUT /v1/kv/main/m/k?prefix=a", ""},
		{"PUT /v1/kv/main/m/k?all=true", ""},
		{"GET /v1/kv/main/m/k?ttl=1", ""},
		{"GET /v1/kv/main/m/k?prefix=a", ""},
		{"GET /v1/kv/main/m?all=true", ""},
		{"POST /v1/kv/main?ttl=1", ""},
		{"POST /v1/kv/main?prefix=a", ""},
		{"DELETE /v1/kv/main/m/k?prefix=a", ""},
		{"DELETE /v1/kv/main/m/k?all=true", ""},
		{"DELETE /v1/kv/main/m?prefix=", ""},
		{"DELETE /v1/kv/main?prefix=a", ""},
		{"DELETE /v1/kv/main/m?all=", ""},
		{"DELETE /v1/kv/main/m?all=false", ""},
		{"DELETE /v1/kv/main/m?all=true&prefix=", ""},
		{"DELETE /v1/kv/main/m?prefix=a&limit=1", ""},
		{"DELETE /v1/kv/main/m?prefix=a&after=b", ""},
		{"DELETE /v1/kv/main/m?all=true&version=1", ""},
		{"DELETE /v1/kv/main/m?all=true If-Match", ""},
		{"DELETE /v1/kv//m?all=true", ""},
		{"PUT /v1/kv/main//a/b", ""},
		{"PUT /v1/kv//m/a/b", ""},
		{"POST /v1/drain?deadline=1s", ""},
		{"GET /v1/groups?limt=1", ""},
		{"GET /readyz?date=true", ""},
		{"GET /v1/kv/main/m/k If-None-Match", "get main/m/k "},
		{"GET /v1/kv/main/m?after=&limit=&stale=", "list main/m/ "},
		{"GET /v1/kv/main/m/", "list main/m/ "},
		{"GET /v1/kv/main/m/https://shop.example/cart", "get main/m/https://shop.example/cart "},
		{"GET /v1/kv/main/m/../a/./b%25/", "get main/m/../a/./b%/ "},
		{"GET /v1/kv/main/m//", "get main/m// "},
		{"GET //v1/kv/main/../a//b", "get main/../a//b "},
	} {
		parts := strings.Fields(row.request)
		r := fromSocket(httptest.NewRequest(parts[0], "http://evensong"+parts[1], nil))
		for _, name := range parts[2:] {
			r.Header.Set(name, "*")
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if asked := strings.Join(f.asked(), "; "); asked != row.asked || (w.Code == 400) != (asked == "") {
			t.Errorf("%s: %d %s, asked %q; want %q", row.request, w.Code, w.Body, asked, row.asked)
		}
	}
}
