// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"net/http"
	"regexp"
	"strings"

	"evensong/internal/admin/longname"
)

// A client that shows an answer to a person sends "Evensong-Names: long". The answer then has the long names of daemons
// in place of their short forms.
const (
	headerNames = "Evensong-Names"
	namesLong   = "long"
)

// userPaths matches the paths whose answers have names and data of users, or no JSON. These answers stay as they are.
var userPaths = regexp.MustCompile(`^/v1/(all/|daemons/[^/]+/)?(kv|groups|sessions|spaces|metrics)\b`)

// withLongNames lets h answer with long names if the client asks for them.
func (s *Server) withLongNames(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := r.URL.Path
		if r.Header.Get(headerNames) == namesLong && strings.HasPrefix(path, "/v1/") && !userPaths.MatchString(path) {
			w = longNamesWriter{w, s.cfg.Names}
		}
		h.ServeHTTP(w, r)
	})
}

// longNamesWriter replaces short names. Each call of Write has a whole answer or whole events.
type longNamesWriter struct {
	http.ResponseWriter
	names *longname.Table
}

// Write implements http.ResponseWriter.
func (w longNamesWriter) Write(b []byte) (int, error) {
	if _, err := w.ResponseWriter.Write([]byte(w.names.In(string(b)))); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Unwrap lets http.ResponseController flush the answer.
func (w longNamesWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// addHeaders adds the headers that each request of the client has.
func (c *Client) addHeaders(r *http.Request) {
	if c.token != "" {
		r.Header.Set("Authorization", "Bearer "+c.token)
	}
	if c.longNames {
		r.Header.Set(headerNames, namesLong)
	}
}
