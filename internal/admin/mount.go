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
		serve(w, mountedRequest(r, "/"+name, &Tokens{}))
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
		inner := mountedRequest(r, full, tokens)
		_, route := routes.Handler(inner)
		rest, hasPrefix := strings.CutPrefix(full, prefixOf(r.Pattern)+"/")
		if route == "/" && hasPrefix { // the path is unknown, and the program has not stripped its prefix
			inner = mountedRequest(r, "/"+rest, tokens)
		}
		serve.ServeHTTP(w, inner)
	}), nil
}

// prefixOf returns the path in a pattern of http.ServeMux, without its last slash.
func prefixOf(pattern string) string {
	_, rest, _ := strings.Cut(pattern, "/") // a method and a host may come first
	return strings.TrimSuffix("/"+rest, "/")
}

// mountedRequest returns a copy of r with another escaped path, and with a peer that these tokens can admit.
func mountedRequest(r *http.Request, escaped string, tokens *Tokens) *http.Request {
	r = r.Clone(context.WithValue(r.Context(), peerKey{}, &peer{remote: r.RemoteAddr, mounted: tokens}))
	r.Pattern = ""
	r.URL.RawPath = escaped
	r.URL.Path, _ = url.PathUnescape(escaped) // cannot fail for a result of EscapedPath
	return r
}
