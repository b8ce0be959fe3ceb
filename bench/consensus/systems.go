// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"evensong/bench/run"
	"evensong/internal/testing/testcluster"
)

// The kinds of systems.
const (
	evensongName = "evensong"
	raftName     = "raft"
	gatherName   = "raft-gather"
	forwardName  = "raft-forward"
	pipelineName = "raft-pipeline"
	etcdName     = "etcd"
	// These are daemons of Evensong with etcd's clients. The second kind reads by lease.
	portName       = "port"
	leasedPortName = "port-lease"
)

// These systems are of Evensong's kind, and their programs embed the daemons.
const (
	embeddedName = "embedded"
	machineName  = "machine"      // has the state machine of Raft's members instead of maps; only in deployments
	keyedName    = "machine-keys" // the same, and its operations and reads name their keys
)

const etcdPackage = "go.etcd.io/etcd/server/v3"

// system is one side of a comparison.
type system struct {
	name, kind string
	path       string        // Evensong's source or program, if it is not from this checkout
	timeout    time.Duration // of Raft; zero: the library's defaults
	// The executables; build sets them. Without a server, Evensong runs the daemon of this checkout.
	server, program string
}

func (s *system) isEmbedded() bool {
	return s.name == embeddedName || isMachine(s.name)
}

func isMachine(name string) bool { return name == machineName || name == keyedName }

// hasDaemons reports whether the members are separate daemons of Evensong.
func (s *system) hasDaemons() bool {
	return !s.isEmbedded() && (s.kind == evensongName || s.kind == portName || s.kind == leasedPortName)
}

// parseSystem reads a kind, or a kind with daemons and a path, as in "port=PATH".
func parseSystem(text string) (s system, err error) {
	s.name = text
	if s.isEmbedded() && !isMachine(text) {
		s.kind = evensongName
		return s, nil
	}
	s.kind, s.path, _ = strings.Cut(text, "=")
	if _, err = run.OneOf(allKinds...)(s.kind); err != nil {
		return s, err
	}
	if s.name != s.kind && (!s.hasDaemons() || !filepath.IsAbs(s.path)) {
		return s, fmt.Errorf("%s: want evensong=PATH or port=PATH, with an absolute path of a checkout or program", text)
	}
	return s, nil
}

// build makes the executables of a system.
func (b *bench) build(ctx context.Context, s *system) error {
	s.program = run.Self()
	if s.kind != etcdName && s.path == "" {
		return nil
	}
	file, err := os.Stat(s.path)
	if err == nil && !file.IsDir() {
		s.server = s.path
		return nil
	}
	b.Say("building %s", s.name)
	top, err := testcluster.Checkout()
	if err != nil {
		return err
	}
	if s.kind == etcdName { // etcd.mod pins the version, and the go command caches the executable
		var problem strings.Builder
		cmd := exec.CommandContext(ctx, "go", "tool", "-modfile", "consensus/etcd.mod", "-n", etcdPackage)
		cmd.Dir, cmd.Stderr = filepath.Join(top, "bench"), &problem
		cmd.Env = append(cmd.Environ(), "GOWORK=off") // a workspace refuses -modfile
		path, err := cmd.Output()
		if err != nil {
			return fmt.Errorf("build etcd: %w\n%s", err, problem.String())
		}
		s.server = strings.TrimSpace(string(path))
		return nil
	}
	dir, err := os.MkdirTemp(b.Dir, "")
	if err != nil {
		return err
	}
	s.server, s.program = filepath.Join(dir, "evensong"), filepath.Join(dir, "consensus")
	err = testcluster.Build(ctx, s.path, s.server, "./cmd/evensong")
	if err != nil {
		return err
	}
	// The program has the loads of this checkout, and the library of the other one.
	module, work := filepath.Join(top, "bench"), filepath.Join(dir, "go.mod")
	for _, step := range [][]string{
		{module, "cp", "go.mod", "go.sum", dir},
		{module, "go", "mod", "edit", "-replace", "evensong=" + s.path, work},
		{module, "env", "GOWORK=off", "go", "build", "-mod=mod", "-modfile", work, "-o", s.program, "./consensus"},
	} {
		if err := run.Command(ctx, step[0], step[1:]...); err != nil {
			return err
		}
	}
	return nil
}
