// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"evensong/internal/cli"
	"evensong/internal/testing/testcert"
)

// gateway answers like etcd's JSON gateway. It has 100 keys at revision 7, and its revision grows after each range.
// Its tokens last for three calls, and it refuses pages of more than 40 keys.
type gateway struct {
	t              *testing.T
	ranges, tokens int
	uses           int
}

func (g *gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q struct {
		Key             []byte
		Limit, Revision int
		ID, Password    string
	}
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		g.t.Error(err)
	}
	refuse := func(code int, text string) {
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprintf(w, `{"code":%d,"message":%q}`, code, text)
	}
	g.uses++
	switch token := r.Header.Get("Authorization"); {
	case r.URL.Path == "/v3/auth/authenticate" && q.Password != "secret":
		refuse(3, "etcdserver: authentication failed, invalid user ID or password")
	case r.URL.Path == "/v3/auth/authenticate":
		g.tokens, g.uses = g.tokens+1, 0
		fmt.Fprintf(w, `{"token":"%d"}`, g.tokens)
	case token == "":
		refuse(3, "etcdserver: user name is empty")
	case token != fmt.Sprint(g.tokens) || g.uses > 3:
		refuse(codeUnauthenticated, "etcdserver: invalid auth token")
	case r.URL.Path == "/v3/lease/leases":
		fmt.Fprint(w, `{"leases":[{"ID":"-1"},{"ID":"2"}]}`)
	case r.URL.Path == "/v3/lease/timetolive" && q.ID == "-1":
		fmt.Fprint(w, `{"ID":"-1","TTL":"29","grantedTTL":"60"}`)
	case r.URL.Path == "/v3/lease/timetolive":
		fmt.Fprintf(w, `{"ID":%q,"TTL":"-1"}`, q.ID)
	case q.Limit > 40:
		refuse(codeExhausted, "message larger than max")
	default:
		if g.ranges > 0 && q.Revision != 7 {
			g.t.Errorf("a page at revision %d", q.Revision)
		}
		var kvs []map[string]any
		for i := range 100 {
			if key := fmt.Appendf(nil, "k%02d", i); bytes.Compare(key, q.Key) >= 0 {
				lease := map[bool]string{false: "0", true: "3"}[i == 50] // it has ended since
				kvs = append(kvs, map[string]any{
					"key": key, "create_revision": "2", "mod_revision": "7", "version": "3", "lease": lease,
				})
			}
		}
		header := map[string]string{"revision": fmt.Sprint(7 + g.ranges)}
		page := map[string]any{"header": header, "kvs": kvs[:min(len(kvs), q.Limit)], "more": len(kvs) > q.Limit}
		_ = json.NewEncoder(w).Encode(page)
		g.ranges++
	}
}

func TestExportEtcd(t *testing.T) {
	ca, dir := testcert.New(t), t.TempDir()
	server := httptest.NewUnstartedServer(&gateway{t: t})
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{
		Certificates: []tls.Certificate{ca.Sign(nil).TLS}, ClientCAs: ca.Pool, ClientAuth: tls.RequireAndVerifyClientCert,
	}
	server.StartTLS()
	defer server.Close()
	good := EtcdOptions{URL: server.URL, TLS: cli.TLS{CA: ca.File(dir)}, User: "root", Password: "secret"}
	good.TLS.Cert, good.TLS.Key = ca.Named("alice").Files(t, dir, "alice")

	var file bytes.Buffer
	x, err := ExportEtcd(t.Context(), good, &file)
	if err != nil || x.Contents() != "100 entries with 2 leases" {
		t.Fatal(err, x.Contents())
	}
	c := newStoreCluster(t)
	if err := Import(t.Context(), c, &file, ImportOptions{}, io.Discard); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`{"revision":1800000000000000}`, `{"lease":"ffffffffffffffff","granted":60,"ttl":30.5}`,
		`{"lease":"0000000000000003","granted":1,"ttl":0.501}`,
		`"key":"k99","create_revision":2,"mod_revision":7,"puts":3,"text":""}`,
	} {
		if !strings.Contains(c.file("etcd"), want) {
			t.Errorf("the store lacks %s:\n%.500s", want, c.file("etcd"))
		}
	}

	for want, change := range map[string]func(*EtcdOptions){
		"name a user":      func(o *EtcdOptions) { o.User = "" },
		"check --user":     func(o *EtcdOptions) { o.Password = "wrong" },
		"name only the":    func(o *EtcdOptions) { o.User = "root:secret" },
		"set --cacert":     func(o *EtcdOptions) { o.TLS.CA = "" },
		"set both":         func(o *EtcdOptions) { o.TLS.Key = "" },
		"one URL":          func(o *EtcdOptions) { o.URL += "," + o.URL },
		"need a URL with":  func(o *EtcdOptions) { o.URL = strings.Replace(o.URL, "https", "http", 1) },
		"https:// in the ": func(o *EtcdOptions) { o.URL, o.TLS = strings.TrimPrefix(o.URL, "https://"), cli.TLS{} },
	} {
		o := good
		change(&o)
		_, err := ExportEtcd(t.Context(), o, io.Discard)
		if e, ok := errors.AsType[*cli.ExitError](err); !ok || !strings.Contains(e.Err.Error()+e.Hint, want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// Answers that no etcd gives end the export.
func TestExportOfNoEtcd(t *testing.T) {
	const head = `{"header":{"revision":"2"},`
	for answer, want := range map[string]string{
		"<html>": "not the JSON", "{}": "no valid revision", head + `"kvs":[]}`: "nothing to export",
		head + `"kvs":[{"key":"YQ=="}],"more":true}`:                   "do not advance",
		head + `"kvs":[{"key":"` + strings.Repeat("A", 1<<17) + `"}]}`: "takes at most",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, answer)
		}))
		_, err := ExportEtcd(t.Context(), EtcdOptions{URL: server.URL}, io.Discard)
		if server.Close(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60s: %.200v, want %s", answer, err, want)
		}
	}
}
