// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"evensong/internal/admin/api"
)

// Bounds of requests to other daemons.
const (
	// MaxRingAnswer bounds an answer of another daemon, in bytes. All connected daemons receive it.
	MaxRingAnswer = 1 << 20
	// ringTime is how long another daemon has for its answer.
	ringTime = 5 * time.Second
)

// silentInRing is part of the error text after a timeout of ringTime. Other daemons compare these words.
const silentInRing = "did not answer within"

// Others are the other daemons of the cluster. They take requests over the ring, as the bytes of HTTP/1.1.
type Others interface {
	// Name is the name of this daemon.
	Name() string
	// Names lists all daemons: those in the file, in its order, then others that are connected, then missing voters.
	Names(ctx context.Context) ([]string, error)
	// Ask sends a request to another daemon, and returns its answer. An *Error says why the daemon cannot be reached.
	Ask(ctx context.Context, name string, request []byte) ([]byte, error)
}

// Headers of a request from another daemon. Daemons trust each other, so the receiver does not verify them.
const (
	headerOperator = "Evensong-Operator" // the operator who gave the command, for the log
	headerLocal    = "Evensong-Local"    // it came by the Unix socket, or has the same rights
)

// Answer is the answer of one daemon to a request for all daemons.
type Answer struct {
	Name   string          `json:"name"`
	Answer json.RawMessage `json:"answer,omitempty"` // text is a string
	Error  *api.Error      `json:"error,omitempty"`  // set if Answer is not
}

// Answers are the answers of all daemons.
type Answers struct {
	Daemons []Answer `json:"daemons"` // in the order of the file
}

// result is an answer by HTTP.
type result struct {
	status int
	header http.Header
	body   bytes.Buffer
	large  bool // longer than MaxRingAnswer
}

// Header implements http.ResponseWriter.
func (a *result) Header() http.Header { return a.header }

// WriteHeader implements http.ResponseWriter.
func (a *result) WriteHeader(status int) {
	if a.status == 0 {
		a.status = status
	}
}

// Write implements http.ResponseWriter.
func (a *result) Write(b []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	if a.body.Len()+len(b) > MaxRingAnswer {
		a.large = true
		return 0, errors.New("the answer is too large")
	}
	return a.body.Write(b)
}

// perform runs a request, and replaces an answer that is too large.
func perform(h http.Handler, r *http.Request) *result {
	a := &result{header: http.Header{}}
	if h.ServeHTTP(a, r); a.large {
		a = &result{header: http.Header{}}
		reply(a, nil, &api.Error{Code: api.CodeTooLarge, Text: fmt.Sprintf("the answer is larger than %d bytes", MaxRingAnswer), Next: "ask for smaller pages with limit=N, or ask on the host of that daemon"})
	}
	return a
}

// handleOthers adds the paths for other daemons.
func (s *Server) handleOthers(mux *http.ServeMux) {
	mux.HandleFunc("/v1/daemons/{name}/{path...}", s.admit(func(w http.ResponseWriter, r *http.Request, p *peer) {
		path, err := innerPath(r, 4)
		var a *result
		name := r.PathValue("name")
		if err == nil && s.cfg.FindDaemon != nil {
			name, err = s.cfg.FindDaemon(r.Context(), name)
		}
		if err == nil {
			a, err = s.ask(mux, r, p, name, path, r.Body)
		}
		if err != nil {
			reply(w, nil, err)
			return
		}
		for _, key := range []string{"Content-Type", "Cache-Control", "X-Content-Type-Options", "Allow"} {
			if v := a.header.Get(key); v != "" {
				w.Header().Set(key, v)
			}
		}
		w.WriteHeader(a.status)
		_, _ = w.Write(a.body.Bytes())
	}))
	s.route(mux, http.MethodGet, "/v1/all/{path...}", func(w http.ResponseWriter, r *http.Request, p *peer) {
		if r.PathValue("path") == "events" && wantsStream(r) {
			s.streamAllEvents(mux, w, r, p)
			return
		}
		path, err := innerPath(r, 3)
		var all Answers
		if err == nil {
			all.Daemons, err = s.askAllPatiently(mux, w, r, p, path)
		}
		reply(w, all, err)
	})
}

// askAllPatiently is askAll without a deadline for the reply until the answers are there.
func (s *Server) askAllPatiently(here http.Handler, w http.ResponseWriter, r *http.Request, p *peer, path string) (
	[]Answer, error,
) {
	control := http.NewResponseController(w)
	_ = control.SetWriteDeadline(time.Time{}) // many turns take longer, and HTTP/2 cannot renew a passed deadline
	defer func() { _ = control.SetWriteDeadline(time.Now().Add(answerTime)) }()
	return s.askAll(here, r, p, path)
}

// innerPath is the path for the other daemon, with the query: all that follows so many slashes.
func innerPath(r *http.Request, slashes int) (string, error) {
	path := "/v1/" + strings.SplitN(r.URL.EscapedPath(), "/", slashes+1)[slashes]
	if path == "/v1/metrics" {
		path = "/metrics"
	}
	if err := mayAsk(path); err != nil {
		return "", err
	}
	if r.URL.RawQuery != "" {
		path += "?" + r.URL.RawQuery
	}
	return path, nil
}

// mayAsk checks a path for another daemon.
func mayAsk(path string) error {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/v1/"), "/")
	switch {
	case path != "/metrics" && !strings.HasPrefix(path, "/v1/"), first == "daemons", first == "all":
		return api.Invalid("see the list of paths: evensong help http-api", "other daemons do not answer %.100q", path)
	case first == "kv":
		return api.Invalid("use /v1/kv/... on this daemon", "replicated data are the same on all daemons")
	}
	return nil
}

// ask performs the request of a peer at one daemon, for a path of that daemon. A nil body is empty.
func (s *Server) ask(here http.Handler, outer *http.Request, p *peer, name, path string, body io.Reader) (*result, error) {
	ctx, cancel := context.WithTimeout(outer.Context(), ringTime)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, outer.Method, "http://evensong"+path, body)
	if err != nil {
		return nil, api.Invalid("", "the path is invalid: %v", err)
	}
	if s.cfg.Others == nil || name == s.cfg.Others.Name() {
		r.Header.Set("Authorization", outer.Header.Get("Authorization"))
		return perform(here, r), nil
	}
	r.Header.Set(headerOperator, p.String())
	r.Header.Set(headerLocal, strconv.FormatBool(p.isLocal()))
	r.Header.Set("Accept-Encoding", "gzip")
	var b bytes.Buffer
	if err := r.Write(&b); err != nil {
		if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
			return nil, &api.Error{Code: api.CodeTooLarge, Text: fmt.Sprintf("the request is larger than %d bytes", large.Limit)}
		}
		return nil, err
	}
	answer, err := s.cfg.Others.Ask(ctx, name, b.Bytes())
	if errors.Is(err, context.DeadlineExceeded) {
		text := fmt.Sprintf("daemon %s %s %v", name, silentInRing, ringTime)
		return nil, &api.Error{Code: api.CodeUnavailable, Text: text, Next: "try again, or read the log of that daemon"}
	}
	if err != nil {
		return nil, err
	}
	h, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(answer)), r)
	if err != nil {
		return nil, &api.Error{Code: api.CodeFailed, Text: fmt.Sprintf("daemon %s gave an invalid answer: %v", name, err)}
	}
	defer h.Body.Close()
	return readResult(h)
}

// AskStatus returns the status of another daemon, for a decision of this one.
func AskStatus(ctx context.Context, others Others, name string) (s api.Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, ringTime)
	defer cancel()
	answer, err := others.Ask(ctx, name, []byte("GET /v1/status HTTP/1.1\r\nHost: evensong\r\n\r\n"))
	if err != nil {
		return s, err
	}
	h, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(answer)), nil)
	if err != nil {
		return s, err
	}
	defer h.Body.Close()
	err = json.NewDecoder(h.Body).Decode(&s)
	return s, err
}

// askAll sends a request to all daemons, a few at a time.
func (s *Server) askAll(here http.Handler, outer *http.Request, p *peer, path string) ([]Answer, error) {
	names := []string{""}
	if s.cfg.Others != nil {
		var err error
		if names, err = s.cfg.Others.Names(outer.Context()); err != nil {
			return nil, err
		}
	}
	all := make([]Answer, len(names))
	Each(len(names), func(i int) {
		a, err := s.ask(here, outer, p, names[i], path, nil)
		all[i] = answerOf(names[i], a, err)
	})
	return all, nil
}

// answerOf is the answer or the error of a daemon.
func answerOf(name string, a *result, err error) Answer {
	out := Answer{Name: name}
	switch {
	case err != nil:
		var ok bool
		out.Error, ok = errors.AsType[*api.Error](err)
		if !ok {
			out.Error = &api.Error{Code: api.CodeFailed, Text: err.Error()}
		}
	case a.status != http.StatusOK:
		out.Error = new(api.Error)
		err = json.Unmarshal(a.body.Bytes(), out.Error)
		if err != nil || out.Error.Text == "" {
			out.Error = &api.Error{Code: api.CodeFailed, Text: fmt.Sprintf("daemon %s answered: %s", name, http.StatusText(a.status))}
		}
	case json.Valid(a.body.Bytes()):
		out.Answer = bytes.TrimSpace(a.body.Bytes())
	default:
		out.Answer, _ = json.Marshal(a.body.String())
	}
	return out
}

// Answer performs a request of another daemon, and returns the answer. Both are the bytes of HTTP/1.1.
func (s *Server) Answer(ctx context.Context, from string, request []byte) []byte {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	var a *result
	r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(request)))
	if err != nil {
		err = api.Invalid("", "the request is invalid: %v", err)
	} else {
		err = mayAsk(r.URL.Path)
	}
	if err != nil {
		a = &result{header: http.Header{}}
		reply(a, nil, err)
	} else {
		p := &peer{daemon: from, remote: r.Header.Get(headerOperator), unix: r.Header.Get(headerLocal) == "true"}
		a = perform(s.http.Handler, r.WithContext(context.WithValue(ctx, peerKey{}, p)))
		a.compress(r)
	}
	h := http.Response{StatusCode: a.status, ProtoMajor: 1, ProtoMinor: 1, Header: a.header, Body: io.NopCloser(&a.body), ContentLength: int64(a.body.Len())}
	var b bytes.Buffer
	if err := h.Write(&b); err != nil {
		panic("admin: an answer that cannot be written to memory: " + err.Error())
	}
	return b.Bytes()
}

// On returns a client of another daemon of the cluster, through c's daemon. It supports all methods except those about
// replicated data, which are the same on all daemons.
func (c *Client) On(name string) *Client {
	other := *c
	other.on = "/v1/daemons/" + url.PathEscape(name)
	return &other
}

// path returns the path for the daemon that c calls.
func (c *Client) path(path string) string {
	if c.on == "" {
		return path
	}
	return c.on + strings.TrimPrefix(path, "/v1")
}

// All sends a request to all daemons, for a path below /v1, such as "/v1/status", or for "/metrics". The
// answers are in the order of the file. A daemon that cannot be reached has an error.
func (c *Client) All(ctx context.Context, path string) ([]Answer, error) {
	var a Answers
	err := c.call(ctx, http.MethodGet, "/v1/all"+strings.TrimPrefix(path, "/v1"), nil, &a)
	return a.Daemons, err
}
