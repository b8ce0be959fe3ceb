// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"evensong/internal/admin/longname"
)

// Only a client that asks gets long names, and never in the names and data of users.
func TestLongNamesOnRequest(t *testing.T) {
	const short, long = "till~avminj", "till.shop.example.com"
	s := &Server{cfg: Config{Names: new(longname.Table)}}
	s.cfg.Names.Add(short, long)
	h := s.withLongNames(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, short) }))
	for path, want := range map[string]string{
		"/v1/status": long, "/v1/all/events": long, "/v1/daemons/groups/members": long,
		"/v1/kv/main/m/k": short, "/v1/groups/status": short, "/v1/daemons/a/sessions": short, "/v1/all/metrics": short,
		"/metrics": short, "/debug/pprof/heap": short,
	} {
		for asks, want := range map[bool]string{true: want, false: short} {
			r, w := httptest.NewRequest(http.MethodGet, path, nil), httptest.NewRecorder()
			NewClient("a:1", DialOptions{LongNames: asks}).addHeaders(r)
			if h.ServeHTTP(w, r); w.Body.String() != want {
				t.Errorf("%s, asks for long names %v: got %s, want %s", path, asks, w.Body, want)
			}
		}
	}
}
