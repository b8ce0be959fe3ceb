// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"evensong/internal/proto/datajson"
)

// addition is a transaction.
const addition = `{"then":[{"do":"add","counter":"c"}]}`

// TestData: each path and method is one request for data.
func TestData(t *testing.T) {
	f := &fake{data: datajson.Answer{Outcome: "done", Value: []byte("7")}}
	h := NewServer(Config{}, f).handler()
	for _, row := range []struct {
		method, path, body string
		want               int
		asked              string
	}{
		{"GET", "/v1/kv/main/limits/eu", "", 200, "get main/limits/eu "},
		{"GET", "/v1/kv/main/limits/a/b%2Fc%2F%2Fd?stale=true", "", 200, "get main/limits/a/b/c//d "},
		{"PUT", "/v1/kv/main/limits/eu", `{"a": 1}`, 200, `put main/limits/eu {"a": 1}`},
		{"PUT", "/v1/kv/main/limits/eu?version=0", "x", 200, `put main/limits/eu "x" version 0`},
		{"DELETE", "/v1/kv/main/limits/eu?version=9", "", 200, "delete main/limits/eu  version 9"},
		{"GET", "/v1/kv/main/limits?after=a&limit=7", "", 200, "list main/limits/ "},
		{"GET", "/v1/kv/main", "", 200, "list main// "},
		{"POST", "/v1/kv/main", addition, 200, "transact main// add c"},
		{"POST", "/v1/kv/main", `{"then":[]}`, 400, ""},
		{"POST", "/v1/kv/main?version=1", "{}", 400, ""},
		{"POST", "/v1/kv/main", strings.Repeat("x", maxValueBytes+1), 413, ""},
		{"PUT", "/v1/kv/main/limits/eu?ttl=1m30s", "x", 200, `put main/limits/eu "x" ttl 1m30s`},
		{"PUT", "/v1/kv/main/limits/eu?ttl=2.5&version=0", "x", 200, `put main/limits/eu "x" version 0 ttl 2.5s`},
		{"GET", "/v1/kv/main/limits?prefix=e/", "", 200, "list main/limits/  prefix e/"},
		{"GET", "/v1/kv/main?prefix=l", "", 200, "list main//  prefix l"},
		{"GET", "/v1/kv/main/limits?prefix=", "", 200, "list main/limits/ "},
		{"DELETE", "/v1/kv/main/limits?prefix=e", "", 200, "delete main/limits/  prefix e"},
		{"DELETE", "/v1/kv/main/limits?all=true", "", 200, "delete main/limits/  all"},
		{"DELETE", "/v1/kv/main?all=true", "", 200, "delete main//  all"},
		{"DELETE", "/v1/kv/main/?all=true", "", 400, ""}, // an empty variable for the map
		{"DELETE", "/v1/kv/main/limits", "", 405, ""},
		{"DELETE", "/v1/kv/main/limits/", "", 405, ""},
		{"DELETE", "/v1/kv/main", "", 405, ""},
		{"POST", "/v1/kv/main/limits", "{}", 405, ""},
		{"POST", "/v1/kv/main/limits/eu", "x", 405, ""},
		{"PUT", "/v1/kv/main/limits", "x", 405, ""},
		{"GET", "/v1/kv/main/limits/eu?version=1", "", 400, ""},
		{"PUT", "/v1/kv/main/limits/eu?version=x", "", 400, ""},
		{"GET", "/v1/kv/main/limits/eu?stale=perhaps", "", 400, ""},
		{"GET", "/v1/kv/main/limits?limit=0", "", 400, ""},
		{"GET", "/v1/kv/main/limits?cut=0", "", 400, ""},
		{"GET", "/v1/kv/etcd/keys?binary=true&after_bytes=+/8=", "", 200, "list etcd/keys/ "},
		{"GET", "/v1/kv/etcd/keys?tree=true", "", 200, "list etcd/keys/ "},
		{"GET", "/v1/kv/etcd/other?tree=true", "", 400, ""},
		{"GET", "/v1/kv/etcd/keys?after_bytes=x", "", 400, ""},
		{"GET", "/v1/kv/etcd/keys?snapshot=new", "", 200, "list etcd/keys/ "},
		{"GET", "/v1/kv/etcd/keys?snapshot=", "", 400, ""},
		{"GET", "/v1/kv/main/limits/eu?cut=9", "", 400, ""},
		{"PUT", "/v1/kv/main/limits/eu?raw=true", strings.Repeat("x", maxValueBytes), 200, "put main/limits/eu " + strings.Repeat("x", maxValueBytes)},
		{"PUT", "/v1/kv/main/limits/eu", strings.Repeat("x", maxValueBytes+1), 413, ""},
	} {
		w := ask(h, row.method, row.path, row.body)
		if asked := strings.Join(f.asked(), "; "); w.Code != row.want || asked != row.asked {
			t.Errorf("%s %s: %d %s, asked %.80q; want %d, %.80q", row.method, row.path, w.Code, w.Body, asked, row.want, row.asked)
		}
		if row.want == 200 && strings.TrimSpace(w.Body.String()) != `{"outcome":"done","value":7}` {
			t.Errorf("%s %s: %s", row.method, row.path, w.Body)
		}
	}
	for body, want := range map[string]int{`{"a":1}`: 200, `{"a":1`: 400} {
		r := fromSocket(httptest.NewRequest("PUT", "http://evensong/v1/kv/main/limits/eu", strings.NewReader(body)))
		r.Header.Set("Content-Type", "application/json; charset=utf-8")
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != want {
			t.Errorf("%s as application/json: %d %s, want %d", body, w.Code, w.Body, want)
		}
	}
	for outcome, want := range map[string]int{"not found": 404, "conflict": 409, "wrong kind": 409, "frozen": 409, "full": 507, "busy": 503, "no majority": 503, "unknown": 504,
		"invalid": 400, "too large": 413, "refused": 403, "something new": 500} {
		f.data = datajson.Answer{Outcome: outcome, Text: "why"}
		w := ask(h, "GET", "/v1/kv/main/limits/eu", "")
		if w.Code != want || !strings.Contains(w.Body.String(), `"error":"why"`) {
			t.Errorf("%s: %d %s, want %d", outcome, w.Code, w.Body, want)
		}
	}
}

// TestRightsOfTokens: an operator's token opens no data, and a token for data operates nothing.
func TestRightsOfTokens(t *testing.T) {
	token := func(name string) string { return name + strings.Repeat("x", minToken) }
	text := token("plain") + "\n"
	for _, line := range []string{"alice", "web read=main,shop-* change=shop-*", "reader read=*", "both operate read=main"} {
		name, rights, _ := strings.Cut(line, " ")
		text += name + " " + token(name) + " " + rights + " # of " + name + "\n"
	}
	h := NewServer(Config{Tokens: tokensOf(t, text)}, &fake{data: datajson.Answer{Outcome: "done"}}).handler()
	for _, row := range []struct{ name, may string }{
		{"plain", "status"}, {"alice", "status"}, {"web", "read main, read shop-a, change shop-a, transact in shop-a"}, {"reader", "read main, read shop-a"}, {"both", "status, read main"},
	} {
		var may []string
		for _, x := range []struct{ what, method, path string }{
			{"status", "GET", "/v1/status"}, {"read main", "GET", "/v1/kv/main/m"}, {"change main", "PUT", "/v1/kv/main/m/k"},
			{"read shop-a", "GET", "/v1/kv/shop-a"}, {"change shop-a", "DELETE", "/v1/kv/shop-a/m/k"}, {"transact in shop-a", "POST", "/v1/kv/shop-a"},
		} {
			r := httptest.NewRequest(x.method, "http://evensong"+x.path, strings.NewReader(addition))
			r.Header.Set("Authorization", "bearer "+token(row.name)) // the scheme has no case
			w := httptest.NewRecorder()
			switch h.ServeHTTP(w, r); w.Code {
			case http.StatusOK:
				may = append(may, x.what)
			case http.StatusForbidden:
			default:
				t.Errorf("%s: %s: %d %s", row.name, x.what, w.Code, w.Body)
			}
		}
		if got := strings.Join(may, ", "); got != row.may {
			t.Errorf("%s may %s; want %s", row.name, got, row.may)
		}
	}
	if first, err := FirstToken(tokenFile(t, text)); err != nil || first != token("plain") {
		t.Errorf("first token %q %v", first, err)
	}
	for _, rights := range []string{"raed=main", "read", "read=", "read=a,,b", "change=[", "operate=x", "operate x"} {
		path := tokenFile(t, "web "+token("web")+" "+rights)
		if _, err := ReadTokens(path); err == nil || !strings.Contains(err.Error(), ":1: expected a token") {
			t.Errorf("%s: %v", rights, err)
		}
	}
}

// The path of a counter, and a time to live in days, get advice.
func TestDataAdvice(t *testing.T) {
	h := NewServer(Config{}, &fake{data: datajson.Answer{Outcome: "wrong kind", Reason: datajson.ReasonCounter}}).handler()
	for _, row := range []struct {
		method, path string
		status       int
		want         string
	}{
		{"GET", "/v1/kv/shop/a%20b", 409, "GET /v1/kv/shop?prefix=a+b"},
		{"PUT", "/v1/kv/shop/m/k?ttl=1d", 400, "24h"},
	} {
		w := ask(h, row.method, row.path, "")
		if w.Code != row.status || !strings.Contains(w.Body.String(), row.want) {
			t.Errorf("%s %s: %d %s", row.method, row.path, w.Code, w.Body)
		}
	}
}
