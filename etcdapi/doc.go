// SPDX-License-Identifier: Apache-2.0

// Package etcdapi lets a daemon inside your own process serve the API of etcd 3.7. Import it for its effect:
//
//	import _ "evensong/etcdapi"
//
// The daemon then opens the port that its setting EtcdListen names. The package is a module of its own, so only
// programs that import it depend on gRPC and on etcd's modules.
//
// # Effects on the process
//
// gRPC imports golang.org/x/net/trace, which adds the routes /debug/requests and /debug/events to
// [net/http.DefaultServeMux]. They answer only clients on loopback, which includes a local reverse proxy. To omit them,
// build with -tags grpcnotrace. gRPC also fills its own registries of codecs, resolvers and balancers, and etcd's
// modules register their message types with protobuf. The import adds no other route, no flag, and no metric to
// Prometheus' registry or to expvar.
package etcdapi

//	server.go   starts the port; calls to the daemon    kv.go, requests.go  ranges, writes and transactions
//	clients.go  connections and TLS                     watch.go, lease.go  watchers and leases
//	methods.go  the path of each request                lock.go             locks and elections
//	receive.go  reads requests within bounds            status.go           members, status and the majority
//	auth.go     credentials                             json.go, pipe.go    HTTP/1 and the gateway for JSON
//	pages.go    refuses foreign web pages               http2.go            JSON and gRPC on one connection
//	auth_*.go   tokens; the service for users           snapshot*.go        snapshots in etcd's format
//	health.go   health checks                           hash.go             hashes of the store
//	counts.go   counts requests                         metrics.go          serves /metrics
