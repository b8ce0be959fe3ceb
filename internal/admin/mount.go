// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"net/http"
	"net/url"
	"path"
	"strings"

	"evensong/internal/admin/api"
)

// A program that embeds a daemon mounts these handlers in its own server, under any prefix.

var errMountedToken = &api.Error{Code: api.CodeAuth, Text: "the token is missing or wrong",
	Next: "send the token of the program's AdminHandler, in the header Authorization: Bearer TOKEN"}

// MetricsHandler returns a handler for the paths that end in /metrics, /livez and /readyz. It asks for no token.
func (s *Server) MetricsHandler() http.Handler {
	routes := map[string]http.HandlerFunc{
		"metrics": s.serveMetrics(), "livez": s.health(whyNotLive), "readyz": s.serveReady,
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := path.Base(r.URL.Path)
		serve := routes[name]
		if serve == nil {
			reply(w, nil, &api.Error{Code: api.CodeNotFound, Text: "unknown path", Next: "use metrics, livez or readyz"})
			return
		}
		s.serveMounted(serve, w, withPath(r, "/"+name), &Tokens{})
	})
}

// Handler returns a handler for the pages and the API. The holder of the token has the rights of the Unix socket.
func (s *Server) Handler(token string) (http.Handler, error) {
	tokens, err := oneToken(token)
	if err != nil {
		return nil, err
	}
	routes := s.routes()
	serve := s.withLongNames(keepKeys(routes))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		full := "/" + strings.TrimPrefix(r.URL.EscapedPath(), "/") // http.StripPrefix may have taken the slash
		inner := withPath(r, full)
		_, route := routes.Handler(inner)
		rest, hasPrefix := strings.CutPrefix(full, prefixOf(r.Pattern)+"/")
		if route == "/" && hasPrefix { // the path is unknown, and the program has not stripped its prefix
			inner = withPath(r, "/"+rest)
		}
		s.serveMounted(serve, prefixWriter{w, inner}, inner, tokens)
	}), nil
}

// prefixOf returns the path in a pattern of http.ServeMux, without its last slash.
func prefixOf(pattern string) string {
	_, rest, _ := strings.Cut(pattern, "/") // a method and a host may come first
	return strings.TrimSuffix("/"+rest, "/")
}

// serveMounted guards a request, and gives it a peer that these tokens can admit. r is a result of withPath.
func (s *Server) serveMounted(h http.Handler, w http.ResponseWriter, r *http.Request, tokens *Tokens) {
	p := &peer{remote: r.RemoteAddr, mounted: tokens, guard: s.mounts.begin(w, r)}
	defer p.guard.end()
	h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), peerKey{}, p)))
}

// withPath returns a copy of r with another escaped path.
func withPath(r *http.Request, escaped string) *http.Request {
	r = r.Clone(r.Context())
	r.Pattern = ""
	r.URL.RawPath = escaped
	r.URL.Path, _ = url.PathUnescape(escaped) // cannot fail for a result of EscapedPath
	return r
}

// prefixWriter puts the program's prefix back into the redirects of the API's mux.
type prefixWriter struct {
	http.ResponseWriter
	inner *http.Request // its URL lacks the prefix, and its RequestURI has it
}

// WriteHeader implements http.ResponseWriter.
func (w prefixWriter) WriteHeader(status int) {
	target := w.Header().Get("Location")
	if strings.HasPrefix(target, "/") {
		w.Header().Set("Location", w.prefix()+target)
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w prefixWriter) prefix() string {
	outer, err := url.ParseRequestURI(w.inner.RequestURI)
	if err != nil {
		return ""
	}
	prefix, found := strings.CutSuffix(outer.EscapedPath(), w.inner.URL.EscapedPath())
	if !found {
		return ""
	}
	return strings.TrimSuffix(path.Clean("/"+prefix), "/") // two leading slashes would name another host
}

// Unwrap lets http.ResponseController reach the connection.
func (w prefixWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
