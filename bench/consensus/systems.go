// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"time"

	"evensong/bench/run"
)

// The kinds of systems.
const (
	evensongName = "evensong"
	raftName     = "raft"
	gatherName   = "raft-gather"
	forwardName  = "raft-forward"
	pipelineName = "raft-pipeline"
	etcdName     = "etcd"
	portName     = "port" // daemons of Evensong with etcd's clients
)

const etcdPackage = "go.etcd.io/etcd/server/v3"

// system is one side of a comparison.
type system struct {
	name    string
	timeout time.Duration // of Raft; zero: the library's defaults
	server  string        // etcd's executable
}

// buildEtcd returns the path of the server. etcd.mod pins its version, and the go command caches the executable.
func buildEtcd(ctx context.Context) (string, error) {
	return run.Tool(ctx, "bench", "-modfile", "consensus/etcd.mod", etcdPackage)
}
