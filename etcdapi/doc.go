// SPDX-License-Identifier: Apache-2.0

// Package etcdapi lets a daemon serve the API of etcd 3.7, by gRPC and JSON.
package etcdapi
