// SPDX-License-Identifier: Apache-2.0

// Package admin is the admin API of a daemon: JSON over HTTP. Operators' commands use it, too. On the Unix socket only
// the daemon's user and root may use it. Over TCP it needs a token.
//
// The package does not depend on the daemon. A host implements Daemon, a Server offers it on the network, and a Client
// calls it. The size and duration of requests, the connections and the pages of lists are bounded.
//
//	GET  /v1/status             the state of the daemon              Status
//	GET  /v1/members            the membership, and admin addresses  Members
//	GET  /v1/groups             names and sizes, in pages            GroupPage
//	GET  /v1/groups/{name}      the members of one group             Group
//	GET  /v1/sessions           clients, in pages                    SessionPage
//	POST /v1/session/{id}/close end a client's session       (D)     Done
//	POST /v1/set                windows (D), log level               Settings -> Settings
//	POST /v1/partition          separate daemons for a time  (D)     Partition -> Done
//	POST /v1/heal               end a partition              (D)     Done
//	POST /v1/reload             read the file again          (T)     Reloaded
//	POST /v1/drain              no new clients, then leave   (T)     Drain -> Done
//	POST /v1/terminate          stop like a crash            (D)     Done
//	GET  /v1/spaces             the spaces that the peer may read    SpacePage
//	GET  /v1/kv/{space}/{map}   replicated data, in pages; see data.go
//	GET, PUT, DELETE            one key of it
//	     /v1/kv/{space}/{map}/{key}
//	     /v1/daemons/{name}/... a request to another daemon: /v1/... there, or /metrics
//	GET  /v1/all/...            the answers of all daemons           Answers
//	GET  /v1/paths              measure the paths to others           Paths
//	GET  /metrics               Prometheus
//	GET  /livez, /readyz        200 or 503 and a line of text; they need no token
//	GET  /readyz?data=true      the same; 503 also until this daemon has a complete copy of the replicated data.
//	                            With &first=false, also if the daemon seems to start a new cluster, or is a
//	                            voter that cannot write, or its member's store of a disk machine is not ready
//	GET  /readyz?machines=true  503 also while a state machine in this process is stopped, or its snapshots fail,
//	                            or a store at this daemon waits, hangs or has diverged
//	GET  /debug/pprof/          profiles of the Go runtime
//
// With the header "Evensong-Names: long", answers about daemons have their long names in place of the short forms.
//
// Requests marked (D) need DangerousMonitor = true in the daemon's file, and those marked (T) need it over TCP.
// Otherwise the answer has status 403. The log has a line for each command, with the user who gave it and the result.
//
// # Change an alert
//
// Edit release/files/alerts.yml, and its case in internal/admin/alerts_test.go. The tests need Debian's package
// prometheus. The second one needs root, and waits six minutes for real daemons to raise their alerts:
//
//	EVENSONG_LONG=all go test -run Alerts ./internal/admin
//	EVENSONG_E2E=1 EVENSONG_E2E_ALERTS=firing go test -v -run TestAlerts ./internal/testing/e2e
package admin
