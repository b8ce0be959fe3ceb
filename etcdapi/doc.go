// SPDX-License-Identifier: Apache-2.0

// Package etcdapi lets a daemon inside your own process serve the API of etcd 3.7. Import it for its effect:
//
//	import _ "evensong/etcdapi"
//
// The daemon then opens the port that its setting EtcdListen names. The package is a module of its own, so only
// programs that import it depend on gRPC and on etcd's modules.
package etcdapi
