// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"evensong/internal/admin/history"
	"evensong/internal/proto/datajson"
	"evensong/internal/server/budget"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
)

// Wrappers of a program's middleware.
type (
	opaque     struct{ http.ResponseWriter }
	flushing   struct{ http.ResponseWriter }
	unwrapping struct{ http.ResponseWriter }
)

func (w flushing) Flush()                        { w.ResponseWriter.(http.Flusher).Flush() }
func (w unwrapping) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// A program serves the admin handler behind middleware, in virtual time.
type program struct {
	*testing.T
	layer  string
	daemon fake
	log    testtext.Buffer
	server *Server
	client http.Client
}

const (
	keyPath = "/v1/kv/s/m/k?raw=true"
	stream  = "Accept: text/event-stream"
)

// eachProgram runs a test for each kind of middleware, with both versions of HTTP.
func eachProgram(t *testing.T, test func(p *program)) {
	for _, layer := range []string{"unwrapping", "flushing", "opaque", "timeout"} {
		for _, version := range []string{"1", "2"} {
			t.Run(layer+version, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(newProgram(t, layer, version == "2")) })
			})
		}
	}
}

func newProgram(t *testing.T, layer string, isHTTP2 bool) *program {
	p := &program{T: t, layer: layer}
	p.daemon.data.Outcome = datajson.Done
	log := slog.New(slog.NewTextHandler(&p.log, nil))
	cfg := Config{Budget: budget.New(256 << 20), Logger: log, Events: history.Open("a", "", log)}
	p.server = NewServer(cfg, &p.daemon)
	h, err := p.server.Handler(testToken)
	p.check(err)
	var protocols http.Protocols
	protocols.SetHTTP1(!isHTTP2)
	protocols.SetUnencryptedHTTP2(isHTTP2)
	l := unixInMemory()
	server := &http.Server{Handler: http.StripPrefix("/ops", p.middleware(h)), Protocols: &protocols}
	go func() { _ = server.Serve(l) }()
	p.client.Transport = &http.Transport{
		Protocols: &protocols, HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: blockBytes},
		DialContext: l.Dial,
	}
	t.Cleanup(func() {
		p.check(server.Close())
		time.Sleep(time.Minute)
		m := p.server.mounts
		if p.server.budget.Used() != 0 || len(m.uploads)+len(m.reads)+len(m.streams) != 0 {
			t.Error("MOUNT: memory or slots outlast their requests")
		}
	})
	return p
}

func (p *program) middleware(h http.Handler) http.Handler {
	if p.layer == "timeout" {
		h = http.TimeoutHandler(h, time.Hour, "")
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Context().Err() != nil:
			http.Error(w, "an earlier request has canceled the connection's context", http.StatusGone)
			return
		case r.Header.Get("Buffer") != "":
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
		case r.Header.Get("Content-Encoding") == "gzip":
			r.Body, _ = gzip.NewReader(r.Body)
		case r.Header.Get("Cut") != "":
			r.Body = io.NopCloser(io.LimitReader(r.Body, 2))
		}
		_ = r.ParseForm()
		writers := map[string]http.ResponseWriter{
			"unwrapping": unwrapping{w}, "flushing": flushing{w}, "opaque": opaque{w}, "timeout": w,
		}
		h.ServeHTTP(writers[p.layer], r)
	})
}

func (p *program) hasDeadlines() bool { return p.layer == "unwrapping" }

func (p *program) check(err error) {
	p.Helper()
	if err != nil {
		p.Fatal("MOUNT: ", err)
	}
}

// send returns the status and the unread body of an answer. The status is zero if the connection fails.
func (p *program) send(method, path, header string, body io.Reader) (int, io.Reader) {
	r, err := http.NewRequestWithContext(p.Context(), method, "http://program/ops"+path, body)
	p.check(err)
	r.Header.Set("Authorization", "Bearer "+testToken)
	name, value, found := strings.Cut(header, ": ")
	if found {
		r.Header.Set(name, value)
	}
	a, err := p.client.Do(r)
	if err != nil {
		return 0, iotest.ErrReader(err)
	}
	context.AfterFunc(p.Context(), func() { _ = a.Body.Close() })
	return a.StatusCode, a.Body
}

func (p *program) want(status int, method, path, header string, body io.Reader) io.Reader {
	p.Helper()
	got, answer := p.send(method, path, header, body)
	if got != status {
		p.Fatalf("MOUNT: %s %s with %q: got status %d, want %d", method, path, header, got, status)
	}
	return answer
}

// stall begins n uploads that never end.
func (p *program) stall(n int, method, path string) {
	for range n {
		rest, w := io.Pipe()
		p.Cleanup(func() { w.CloseWithError(io.ErrClosedPipe) })
		go func() { _, _ = w.Write([]byte("{")) }()
		go p.send(method, path, "", rest)
		synctest.Wait()
	}
}

func packed(text string) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed)
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return b.Bytes()
}

// The daemon stores a whole body or nothing.
func TestMountedBodies(t *testing.T) {
	testlong.Test(t, "large data")
	const unpack, form = "Content-Encoding: gzip", "Content-Type: application/x-www-form-urlencoded"
	largest := strings.Repeat("x", maxValueBytes)
	small := packed("tea")
	fits, exceeds := packed(largest), packed(largest+"x")
	eachProgram(t, func(p *program) {
		for i, row := range []struct {
			header string
			body   io.Reader
			status int
			stored string
		}{
			{"", strings.NewReader("tea"), 200, "tea"},
			{"", iotest.OneByteReader(strings.NewReader("tea")), 200, "tea"},
			{unpack, bytes.NewReader(small), 200, "tea"},
			{unpack, bytes.NewReader(fits), 200, largest},
			{unpack, bytes.NewReader(exceeds), 413, ""},
			{unpack, bytes.NewReader(small[:len(small)-4]), 400, ""},
			{"Cut: yes", strings.NewReader("tea"), 400, ""},
			{form, strings.NewReader("tea"), 400, ""},
			{form, iotest.OneByteReader(strings.NewReader("tea")), 400, ""},
		} {
			p.want(row.status, "PUT", keyPath, row.header, row.body)
			if row.stored != "" {
				row.stored = "put s/m/k " + row.stored
			}
			got := strings.Join(p.daemon.asked(), "")
			if got != row.stored {
				p.Errorf("MOUNT: row %d: the daemon got %d bytes: %.20q", i, len(got), got)
			}
		}
		p.want(400, "POST", "/v1/drain", form, strings.NewReader(`{"deadline_seconds":600}`))
	})
}

func TestMountedStalledUploads(t *testing.T) {
	eachProgram(t, func(p *program) {
		p.stall(3, "PUT", keyPath) // their reservations fill the budget
		p.want(200, "PUT", keyPath, "", strings.NewReader("1"))
		p.stall(maxUploads, "POST", "/v1/set")
		time.Sleep(requestTime + time.Second)
		if p.server.budget.Used() != 0 || len(p.daemon.asked()) != 1 {
			p.Error("MOUNT: stalled uploads keep the budget, or have an effect")
		}
		status, warnings := 503, 1
		if p.hasDeadlines() {
			status, warnings = 200, 0
		}
		p.want(status, "PUT", keyPath, "", strings.NewReader("1"))
		p.want(200, "GET", keyPath, "", nil)
		p.want(200, "GET", "/v1/all/status", "", nil)
		log := p.log.Take()
		if strings.Count(log, "middleware hides") != warnings {
			p.Errorf("MOUNT: want %d warnings in %s", warnings, log)
		}
	})
}

func TestMountedStalledReaders(t *testing.T) {
	eachProgram(t, func(p *program) {
		p.daemon.data.Bytes = largeValue[:4*blockBytes]
		for range maxReads {
			p.want(200, "GET", keyPath, "", nil)
		}
		time.Sleep(answerTime + time.Second)
		status, overhead := 503, maxReads*dataCallBytes
		if p.hasDeadlines() || p.layer == "timeout" { // that layer takes the whole answer
			status, overhead = 200, 0
		}
		if used := p.server.budget.Used(); used != int64(overhead) {
			p.Errorf("MOUNT: stalled readers keep %d bytes", used)
		}
		p.want(status, "GET", keyPath, "", nil)
	})
}

// A read deadline that passes after the body cancels all later requests of the connection, also the program's own.
func TestMountedDeadlinesSpareLaterRequests(t *testing.T) {
	eachProgram(t, func(p *program) {
		p.daemon.data.Bytes = largeValue[:4*blockBytes]
		for _, row := range []struct{ method, header, body string }{
			{"GET", "", ""}, {"PUT", "", "tea"}, {"PUT", "Buffer: yes", "tea"},
		} {
			answer := p.want(200, row.method, keyPath, row.header, strings.NewReader(row.body))
			time.Sleep(answerTime - time.Second)
			_, err := io.Copy(io.Discard, answer)
			p.check(err)
			synctest.Wait()
			p.want(200, "HEAD", "/livez", "", nil)
		}
	})
}

// Streams and profiles outlast the deadlines of other requests. A stream that cannot work gets an error.
func TestMountedLongAnswers(t *testing.T) {
	eachProgram(t, func(p *program) {
		p.want(200, "GET", "/debug/pprof/threadcreate?seconds=60", "", nil)
		for _, path := range []string{"/v1/events", "/v1/all/events"} {
			if p.layer == "opaque" || p.layer == "timeout" {
				p.want(500, "GET", path, stream, nil)
				continue
			}
			events := p.want(200, "GET", path, stream, nil)
			time.AfterFunc(time.Second, func() { p.server.Audit("test", "", nil) }) // this delays the next comment most
			for start := time.Now(); time.Since(start) < time.Minute; {
				_, err := events.Read(make([]byte, 1000))
				p.check(err)
			}
		}
	})
}

func TestMountedStreamsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProgram(t, "flushing", false)
		for range maxStreams {
			p.want(200, "GET", "/v1/events", stream, nil)
		}
		p.want(503, "GET", "/v1/events", stream, nil)
	})
}

func TestMountedRedirects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProgram(t, "unwrapping", false)
		p.want(200, "GET", "/debug/pprof", "", nil)
		p.want(200, "GET", "/v1//status", "", nil)
	})
}
