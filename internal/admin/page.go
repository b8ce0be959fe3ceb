// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"evensong/internal/admin/api"
	"evensong/internal/admin/simui"
	"evensong/internal/admin/web"
)

// handlePage adds the pages for browsers. They need no token, because they contain no data of this cluster.
func (s *Server) handlePage(mux *http.ServeMux) {
	pages := web.Handlers()
	pages["/simulator"] = simui.Handler().ServeHTTP
	for pattern, serve := range pages {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if !methodIs(w, r, http.MethodGet) {
				return
			}
			defer peerOf(r).conn.serve()()
			if err := s.checkHost(r); err != nil {
				http.Error(w, err.Error(), err.HTTPStatus())
				return
			}
			serve(w, r)
		})
	}
}

// checkSite refuses requests that a browser sends for the page of another site. Such a page has no token. But it must
// not find out that a daemon is here, nor try tokens. Programs send none of these headers.
func (s *Server) checkSite(r *http.Request) *api.Error {
	origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
	if origin == "" && site == "" {
		return nil
	}
	if err := s.checkHost(r); err != nil {
		return err
	}
	u, err := url.Parse(origin)
	if origin != "" && (err != nil || u.Host != r.Host) || site == "cross-site" || site == "same-site" {
		return &api.Error{Code: api.CodeRefused, Text: "the admin API does not answer pages of other sites", Next: "open the daemon's own page"}
	}
	return nil
}

// IsSafeHost reports whether no attacker can own the name in the header Host, and point it to this machine (DNS
// rebinding). IP addresses, names without a dot, the name of this machine and the known names are safe.
func IsSafeHost(header string, known []string) bool {
	host := hostOf(header)
	_, notIP := netip.ParseAddr(strings.Trim(host, "[]"))
	if notIP == nil || !strings.Contains(host, ".") || strings.HasSuffix(host, ".localhost") {
		return true
	}
	own, _ := os.Hostname()
	isHost := func(name string) bool { return strings.EqualFold(host, name) }
	return isHost(own) || slices.ContainsFunc(known, isHost)
}

func hostOf(header string) string {
	host, _, err := net.SplitHostPort(header)
	if err != nil {
		host = header
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// checkHost refuses names that are not safe. With TLS, the browser has compared the name with the certificate. A
// program that mounts the handler must check the names of its own server.
func (s *Server) checkHost(r *http.Request) *api.Error {
	if r.TLS != nil || peerOf(r).mounted != nil || IsSafeHost(r.Host, s.cfg.Hosts) {
		return nil
	}
	host := hostOf(r.Host)
	return &api.Error{Code: api.CodeRefused, Text: fmt.Sprintf("this daemon does not know the host name %.100q as its own", host), Next: "use its IP address, or TLS"}
}
