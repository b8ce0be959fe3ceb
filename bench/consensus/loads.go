// SPDX-License-Identifier: Apache-2.0

package main

import "slices"

// load is what programs do in one measurement on loopback.
type load struct {
	name, title string   // a load without a title has no row of its own
	step        string   // what each caller repeats: see program.newCaller and scenes
	callers     int      // of all programs; zero: one in each program that calls
	keys        int      // of all programs; zero: hotKeys for each program that calls
	putPercent  int      // of the step "get", which then uses the same keys in all programs
	clocks      bool     // "get" relies on clocks
	kinds       []string // of the systems that run it; nil: all
	rivals      []string // further loads, of which Raft's best one counts for this row

	isEverywhere bool // all members have callers, also in a system with a leader
}

// sharesKeys reports whether all programs use the same keys.
func (l load) sharesKeys() bool { return l.putPercent > 0 }

func (l load) runsOn(s system) bool { return l.kinds == nil || slices.Contains(l.kinds, s.name) }

var (
	rafts = []string{raftName, gatherName, forwardName, pipelineName}
	// One caller has nothing to gather, and only a leader reads without a request.
	loneKinds  = []string{evensongName, raftName, forwardName}
	localKinds = []string{evensongName, raftName}
)

const mixKeys = 10_000

// The names of the loads with reads and writes. The deployments use their keys, too.
const (
	quorumMix = "mix-quorum"
	leaseMix  = "mix-lease"
)

// loopbackLoads are the loads in which Raft is strongest.
var loopbackLoads = []load{
	{name: quorumMix, title: "5 % writes, quorum reads", step: "get", callers: 255, keys: mixKeys, putPercent: 5},
	{name: leaseMix, title: "5 % writes, lease reads", step: "get", callers: 255, keys: mixKeys, putPercent: 5,
		clocks: true, kinds: []string{evensongName, gatherName}},
	{name: "lease", title: "lease reads, one caller", step: "get", callers: 1, clocks: true, kinds: localKinds},
	{name: "put1", title: "writes, one caller", step: "put", callers: 1, kinds: loneKinds},
	{name: "put", title: "writes", step: "put", callers: 256},
	{name: "put4096", step: "put", callers: 4096, kinds: rafts},
	{name: "async", title: "asynchronous writes", step: "async", rivals: []string{"put", "put4096"}},
}

// etcdLoads are the calls of etcd's clients.
var etcdLoads = []load{
	{name: "etcd-put1", title: "put, 1 caller", step: "put", callers: 1},
	{name: "etcd-put", title: "put, 64 callers", step: "put", callers: 64},
	{name: "write", title: "Kubernetes' write: a transaction with one condition, 64 callers", step: "write",
		callers: 64},
	{name: "etcd-get1", title: "linearizable read, 1 caller", step: "get", callers: 1},
	{name: "etcd-get", title: "linearizable read, 64 callers", step: "get", callers: 64},
	{name: "watch", title: "watch event, 1,000 streams on 10 connections", step: "watch", callers: 1},
	{name: "page", title: "page of 500 keys, 4 callers", step: "page", callers: 4},
	{name: "renew-all", title: "lease renewal, 64 callers at all members", step: "renew", callers: 64,
		isEverywhere: true},
	{name: "renew", title: "lease renewal, 64 callers", step: "renew", callers: 64},
}

// loadNamed returns a load that exists.
func loadNamed(name string) load {
	all := slices.Concat(loopbackLoads, etcdLoads)
	return all[slices.IndexFunc(all, func(l load) bool { return l.name == name })]
}
