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
	embeddedName = "embedded" // of Evensong's kind, with daemons inside the programs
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
	name, kind string
	timeout    time.Duration // of Raft; zero: the library's defaults
	server     string        // etcd's executable
}

func ownSystem(name string) system {
	if name == embeddedName {
		return system{name: name, kind: evensongName}
	}
	return system{name: name, kind: name}
}

// hasDaemons reports whether the members are separate daemons of Evensong.
func (s *system) hasDaemons() bool { return s.name == evensongName || s.name == portName }

// buildEtcd returns the path of the server. etcd.mod pins its version, and the go command caches the executable.
func buildEtcd(ctx context.Context) (string, error) {
	return run.Tool(ctx, "bench", "-modfile", "consensus/etcd.mod", etcdPackage)
}
