// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"fmt"
	"net/http"
)

// MetricsHandler returns a handler for Prometheus and for probes. It needs no token, changes nothing, and shows no keys
// or values. It answers these paths under any prefix, and all others with status 404:
//
//	metrics                         the metrics of the daemon, the process and the Go runtime
//	livez                           200 while the daemon runs, otherwise 503
//	readyz                          200 while it serves groups in a membership, even alone
//	readyz?data=true&first=false    200 while [Status.Complete] is true
//	readyz?machines=true            as readyz, but 503 while a state machine has no running copy or failing snapshots,
//	                                or this member's store of a disk machine waits, hangs or has diverged
//
// In a rolling restart, wait for readyz?data=true&first=false&machines=true. The probe knows a state machine from the
// call of replicated.KeepMachine on. With replicated.OpenMachine, ask the probe only after that call has returned.
//
// The handler replaces your server's deadlines, as [Daemon.AdminHandler] does. Mount it like this:
//
//	mux.Handle("/evensong/", d.MetricsHandler())
func (d *Daemon) MetricsHandler() http.Handler { return d.host.Control().Server().MetricsHandler() }

// AdminHandler returns a handler for the live page and the operators' API, which "evensong help http-api" describes.
//
// Requests need the header "Authorization: Bearer TOKEN", and the page asks for the token. Only the page's files, livez
// and readyz need none. The token has 16 to 512 characters: "openssl rand -hex 32" prints one. Its holder can read and
// change all data whatever [Config.AccessRules] say, change the voters, stop daemons, and profile your process. So
// serve the handler with TLS, or on a private address.
//
// Mount it at a path that ends in a slash. With another router than [http.ServeMux], or with a wildcard in the prefix,
// remove the prefix by [http.StripPrefix]. Your router may clean paths, so clients must escape slashes and dots in keys
// as %2F and %2E.
//
//	mux.Handle("/admin/", h)
//
// The handler replaces your server's deadlines: a client has 10 s to send a body, and 20 s for the answer. It stores a
// whole body or refuses it, also if middleware has unpacked the body. It detects that middleware has cut or consumed a
// body by Content-Length, so a chunked or compressed body must reach it in full.
//
// Give each wrapper of [http.ResponseWriter] an Unwrap method, and mount the handler outside [http.TimeoutHandler].
// Otherwise it logs one warning to [Config.Logger], and only your server's timeouts disconnect stalled clients. It then
// serves at most 16 uploads, 8 reads of data and 64 streams at a time. A further request waits for up to 5 s, and then
// gets status 503. If the handler cannot flush, a stream of events gets status 500.
func (d *Daemon) AdminHandler(token string) (http.Handler, error) {
	h, err := d.host.Control().Server().Handler(token)
	if err != nil {
		return nil, fmt.Errorf("admin handler: %w: %w", ErrConfig, err)
	}
	return h, nil
}
