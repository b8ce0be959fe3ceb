// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bytes"
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"evensong/internal/admin"
	"evensong/internal/backup"
	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/cli/monitor"
	"evensong/internal/proto/datajson"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testwait"
)

const testToken = "0123456789abcdef"

// wantAnswer sends "METHOD PATH [BODY]" as a browser behind a proxy does, and returns the body of the answer.
func wantAnswer(t *testing.T, h http.Handler, token, request string, status int, part string) string {
	t.Helper()
	words := append(strings.SplitN(request, " ", 3), "")
	r := httptest.NewRequest(words[0], "http://jobs.example.com"+words[1], strings.NewReader(words[2]))
	r.Header.Set("Sec-Fetch-Site", "same-origin")
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if w.Code != status || !strings.Contains(w.Body.String(), part) {
		t.Errorf("HTTP: %s: got %d %.200q, want %d %q", request, w.Code, w.Body, status, part)
	}
	return w.Body.String()
}

// eachMount calls test for the ways in which a program can mount a handler.
func eachMount(h http.Handler, test func(mux http.Handler, prefix string)) {
	for _, m := range []struct{ pattern, strip, prefix string }{
		{"/", "", ""},
		{"/ops/evensong/", "", "/ops/evensong"},
		{"jobs.example.com/v1/", "", "/v1"},
		{"/v1/", "/v1", "/v1"},
		{"/admin/", "/admin/", "/admin"},
	} {
		mux := http.NewServeMux()
		mux.Handle(m.pattern, http.StripPrefix(m.strip, h))
		test(mux, m.prefix)
	}
}

func TestMetricsHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "a")
		s.add("a", 1, 1)
		h := s.members["a"].MetricsHandler()
		eachMount(h, func(mux http.Handler, prefix string) {
			wantAnswer(t, mux, "", "GET "+prefix+"/metrics", 200, "evensong_ready 1")
			wantAnswer(t, mux, "", "GET "+prefix+"/livez", 200, "ok")
			wantAnswer(t, mux, "", "GET "+prefix+"/readyz?data=true&first=false", 200, "ok")
			wantAnswer(t, mux, "", "GET "+prefix+"/readyz?dat=true", 400, "no parameter")
			wantAnswer(t, mux, "", "POST "+prefix+"/metrics", 405, "")
			for _, path := range []string{"/", "/v1/status", "/v1/kv/shop", "/debug/pprof/", "/page.js"} {
				wantAnswer(t, mux, testToken, "GET "+prefix+path, 404, "")
			}
		})
		s.stop("a")
		wantAnswer(t, h, "", "GET /livez", 503, "")
	})
}

func TestAdminHandler(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "abc")
		s.add("a", 1, 1)
		a := s.members["a"]
		for _, token := range []string{"", "short", testToken + "\n", strings.Repeat(" ", 20), strings.Repeat("x", 513)} {
			h, err := a.AdminHandler(token)
			if h != nil || !errors.Is(err, ErrConfig) {
				t.Errorf("HTTP: the token %q: %v", token, err)
			}
		}
		h, other := must(a.AdminHandler(testToken)), must(a.AdminHandler(testToken+"2"))
		wantAnswer(t, other, testToken, "GET /v1/status", 401, "")
		eachMount(h, func(mux http.Handler, prefix string) {
			page := wantAnswer(t, mux, "", "GET "+prefix+"/", 200, "page.js")
			for _, link := range regexp.MustCompile(`(?:href|src)="([^"#]+)"`).FindAllStringSubmatch(page, -1) {
				wantAnswer(t, mux, "", "GET "+prefix+"/"+link[1], 200, "")
			}
			for _, path := range []string{"/v1/status", "/v1/kv/shop", "/metrics", "/debug/pprof/", "/v1/all/status"} {
				wantAnswer(t, mux, "", "GET "+prefix+path, 401, "Authorization: Bearer")
				wantAnswer(t, mux, "x"+testToken, "GET "+prefix+path, 401, "")
				wantAnswer(t, mux, testToken, "GET "+prefix+path, 200, "")
			}
			wantAnswer(t, mux, testToken, "GET "+prefix+"/v1/daemons/a/status", 200, `"name":"a"`)
			wantAnswer(t, mux, testToken, "PUT "+prefix+"/v1/kv/shop/m/a%2F%2Fb 1", 200, "")
			wantAnswer(t, mux, testToken, "GET "+prefix+"/v1/kv/shop/m", 200, `"a//b"`)
			wantAnswer(t, mux, testToken, "GET "+prefix+"/v1/nothing", 404, "unknown path")
		})
		wantAnswer(t, h, testToken, "POST /v1/terminate", 403, "set Config.DangerousMonitor")
		wantAnswer(t, h, "", `POST /v1/voters {"remove":"c"}`, 401, "")
		wantAnswer(t, h, testToken, `POST /v1/voters {"remove":"c"}`, 200, "no longer a voter")
		s.check(a.AddVoter(testwait.Context(t), "c"))
		synctest.Wait() // another goroutine stores the events
		wantAnswer(t, h, testToken, "GET /v1/events", 200, "the daemon's program")
	})
}

// The commands find an embedded daemon, also those that connect as clients.
func TestAdminSocket(t *testing.T) {
	dir := testcluster.ShortDir(t)
	t.Setenv(admin.EnvDir, dir)
	ctx, reach := testwait.Context(t), monitor.Reach{Dir: dir}
	start := func(cfg Config) *Daemon {
		cfg.Voters = []string{cfg.Name}
		cfg.Bind = loopback
		return startOnSockets(ctx, t, cfg)
	}
	noDefault := func() bool { return false }
	start(Config{Name: "closed"})
	if must(reach.Embedded(ctx, noDefault)) != "" || len(must(os.ReadDir(dir))) > 0 {
		t.Fatal("SOCKET: a daemon has sockets without AdminSocket")
	}

	a := start(Config{Name: "a", AdminSocket: true})
	must(a.Voters(ctx))
	var out bytes.Buffer
	err := monitor.Voters(ctx, reach, monitor.Output{}, &out)
	if err != nil || !strings.Contains(out.String(), "a      yes") {
		t.Errorf("SOCKET: %v: %s", err, &out)
	}
	session := must(kv.Open(ctx, cli.Options{Address: must(reach.Embedded(ctx, noDefault))}))
	defer session.Close()
	must(session.Ask(ctx, datajson.Request{Do: datajson.DoAdd, Counter: "n"}))
	must(backup.ExportAll(ctx, session, backup.ExportOptions{}, &out))
	for _, entry := range must(os.ReadDir(dir)) {
		if runtime.GOOS != "windows" && must(entry.Info()).Mode() != fs.ModeSocket|0o600 {
			t.Errorf("SOCKET: other users can open %s", entry.Name())
		}
	}
	hasDefault := func() bool { return true }
	if must(reach.Embedded(ctx, hasDefault)) == "" {
		t.Error("SOCKET: the default daemon takes the place of the one in the named directory")
	}
	t.Setenv("XDG_RUNTIME_DIR", testcluster.ShortDir(t))
	start(Config{Name: "u", AdminSocket: true, RuntimeDir: admin.Dir("")})
	if must(monitor.Reach{}.Embedded(ctx, hasDefault)) != "" {
		t.Error("SOCKET: the embedded daemon takes the place of the default one")
	}

	_, err = Start(ctx, Config{Name: "a", Bind: loopback, AdminSocket: true})
	wantError(t, err, "another daemon uses this socket", "Config.RuntimeDir")
	start(Config{Name: "a", AdminSocket: true, RuntimeDir: filepath.Join(dir, "other")})
	b := start(Config{Name: "b", Cluster: "other", AdminSocket: true})
	_, err = reach.Embedded(ctx, noDefault)
	if err == nil || !strings.Contains(err.Error(), "b-0.client") {
		t.Errorf("SOCKET: with two clusters: %v", err)
	}
	a.Close()
	b.Close()
	left := must(filepath.Glob(filepath.Join(dir, "*-0.*")))
	if len(left) > 0 {
		t.Errorf("SOCKET: Close has left %v", left)
	}
}
