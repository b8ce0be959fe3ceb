// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"evensong/internal/admin"
)

// refuseReboundPages refuses a web page whose owner has pointed its host name at this machine (DNS rebinding). The
// browser takes the port for the origin of that page, so the check of origins passes it.
//
// Browsers send Origin with each POST, and only POST reaches keys. Programs send none, so they can use any name. With
// TLS, the browser has compared the name with the certificate.
func refuseReboundPages(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isPage := r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != ""
		if isPage && clientOf(r.Context()).tls == nil && !admin.IsSafeHost(r.Host, nil) {
			writeError(w, status.Error(codes.PermissionDenied,
				"this port answers no web page under this host name; use the daemon's IP address, or TLS"))
			return
		}
		next.ServeHTTP(w, r)
	})
}
