// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"slices"
)

// load is what programs do in one measurement. It is a row of the tables.
type load struct {
	name, what string
	step       string   // what each caller repeats: see program.newCaller and scenes
	callers    int      // of all programs; zero: one in each program that calls
	each       int      // callers for each member, in place of callers
	batch      int      // keys of a step, if it has more than one
	keys       int      // of all programs; zero: hotKeys for each program that calls
	putPercent int      // of the steps "get" and "peek", which then use the same keys in all programs
	pace       int      // puts a second of the step "pace"
	clocks     bool     // "get" relies on clocks
	hasReader  bool     // each program also reads once in readerPeriod
	isSampled  bool     // one program has the callers, and the figure is the share of slow reads in another one
	kinds      []string // of the systems that run it
	best       []string // systems other than Evensong show their best result of these rows
	disk       bool     // it runs on disk, unless the flag -rows says otherwise

	isEverywhere bool // all members have callers, also in a system with a leader
}

// sharesKeys reports whether all programs use the same keys.
func (l load) sharesKeys() bool { return l.putPercent > 0 || l.step == "pair" }

var (
	rafts     = []string{raftName, gatherName, forwardName, pipelineName}
	grpcKinds = []string{etcdName, portName, leasedPortName}
	ownKind   = []string{evensongName}
	libraries = slices.Concat(ownKind, rafts) // etcd has no such call, or answers too late
	allKinds  = slices.Concat(libraries, grpcKinds)
	// These have serializable transactions.
	transactors = slices.Concat(ownKind, grpcKinds)
	// One caller has nothing to gather.
	loneKinds = slices.Concat([]string{evensongName, raftName, forwardName, pipelineName}, grpcKinds)
)

const (
	mixKeys  = 10_000
	manyKeys = 90_000
)

// A mix is a load of reads and puts. It has a row for each way to read.
type mix struct{ putPercent, each int }

var mixes = []mix{{5, 1}, {5, 85}}

// The ways to read in a mix. They end the names of its rows.
const (
	byLease    = "lease"
	byMajority = "get"
)

func (m mix) name(way string) string { return fmt.Sprintf("mix%d-%d-%s", m.putPercent, m.each, way) }

func (m mix) String() string {
	return fmt.Sprintf("%d %% puts, %d at each member", m.putPercent, m.each)
}

func (m mix) load(way, what string, kinds []string) load {
	return load{name: m.name(way), what: m.String() + ", " + what, step: "get", each: m.each, keys: mixKeys,
		putPercent: m.putPercent, clocks: way != byMajority, kinds: kinds}
}

func mixLoads() (list []load) {
	for _, m := range mixes {
		leased := []string{evensongName, gatherName}
		if m.each == 1 { // few callers can be faster without gathering
			leased = append(leased, raftName)
		}
		list = append(list,
			m.load(byLease, "reads that rely on clocks", leased),
			m.load(byMajority, "reads without clocks", allKinds))
	}
	return list
}

// sampled is a row with the share of slow reads beside writes of other keys in the same map.
func sampled(name, what, step string, callers, pace int) load {
	return load{name: name, what: what, step: step, callers: callers, pace: pace, clocks: true, isSampled: true,
		kinds: ownKind}
}

var loads = append(mixLoads(), []load{
	sampled("slow", "idle", "pace", 1, 0),
	sampled("slow1000", "beside 1,000 puts a second", "pace", 1, 1000),
	sampled("slow20000", "beside 20,000 puts a second", "pace", 1, 20_000),
	sampled("slow64", "beside 64 writers", "put", 64, 0),

	{name: "peek", what: "reads of the own copy, 1 caller", step: "peek", callers: 1,
		kinds: slices.Concat([]string{evensongName, raftName}, grpcKinds)},
	{name: "lease", what: "reads that rely on clocks, 1 caller", step: "get", callers: 1, clocks: true,
		kinds: []string{evensongName, raftName}},
	{name: "get1", what: "linearizable reads, 1 caller", step: "get", callers: 1, kinds: loneKinds},
	{name: "get", what: "linearizable reads, 256 callers", step: "get", callers: 256, kinds: allKinds},

	{name: "get64", what: "linearizable reads, 64 callers", step: "get", callers: 64, kinds: grpcKinds},
	{name: "put64", what: "updates, 64 callers", step: "put", callers: 64, kinds: grpcKinds},
	{name: "write", what: "transactions with one condition, 64 callers", step: "write", callers: 64, kinds: grpcKinds},
	{name: "watch", what: "watch events, 1,000 streams on 10 connections", step: "watch", callers: 1, kinds: grpcKinds},
	{name: "page", what: "pages of 500 keys, 4 callers", step: "page", callers: 4, kinds: grpcKinds},
	{name: "renew", what: "lease renewals, 64 streams", step: "renew", callers: 64, kinds: grpcKinds},
	{name: "renew-all", what: "lease renewals, 64 streams at all members", step: "renew", callers: 64, kinds: grpcKinds,
		isEverywhere: true},

	{name: "put1", what: "updates, 1 caller", step: "put", callers: 1, kinds: loneKinds, disk: true},
	{name: "put", what: "updates, 256 callers", step: "put", callers: 256, kinds: allKinds, disk: true},
	{name: "reader", what: "updates, 256 callers, a local reader at each daemon", step: "put", callers: 256,
		clocks: true, hasReader: true, kinds: ownKind},
	{name: "json", what: "updates, 256 callers, default codec", step: "json", callers: 256, kinds: ownKind,
		best: []string{"put"}},
	{name: "put4096", what: "updates, 4,096 callers", step: "put", callers: 4096, kinds: libraries},
	{name: "async", what: "updates that do not wait", step: "async", kinds: libraries,
		best: []string{"async", "put", "put4096"}},
	{name: "txn", what: "values, 256 callers, ten in a transaction", step: "put", callers: 256, batch: 10,
		kinds: allKinds, disk: true},
	{name: "do", what: "state machine with JSON, 256 callers", step: "do", callers: 256, kinds: libraries},
	{name: "do-batched", what: "state machine with JSON, 256 callers, WithBatchedOperations", step: "batched",
		callers: 256, kinds: libraries},
	{name: "keys", what: "updates, 256 callers, 90,000 keys", step: "put", callers: 256, keys: manyKeys,
		kinds: allKinds},

	{name: "lock", what: "sections of ten reads and writes, under a lock", step: "lock", callers: 1, batch: 10,
		kinds: ownKind},
	{name: "transact", what: "sections of ten reads and writes, as a transaction", step: "transact", callers: 1,
		batch: 10, kinds: transactors},
	{name: "stm", what: "serializable transactions on 2 of 10,000 keys, 64 callers", step: "pair", callers: 64,
		keys: mixKeys, kinds: transactors, isEverywhere: true},
	{name: "stm-hot", what: "serializable transactions on 2 of 100 keys, 64 callers", step: "pair", callers: 64,
		kinds: transactors, isEverywhere: true},
}...)

func loadNames() (names []string) {
	for _, l := range loads {
		names = append(names, l.name)
	}
	return names
}

// loadNamed returns a row that exists.
func loadNamed(name string) load { return loads[slices.Index(loadNames(), name)] }

// runs reports whether a system runs a load: for its own row, or for the best result in another row.
func (o *options) runs(l load, kind string, s setting) bool {
	return slices.Contains(l.kinds, kind) && slices.ContainsFunc(loads, func(row load) bool {
		mayBeBest := kind != evensongName && slices.Contains(row.best, l.name)
		return o.shows(row, s) && (row.name == l.name || mayBeBest)
	})
}

// shows reports whether the tables have a row in a setting.
func (o *options) shows(l load, s setting) bool {
	isForPort := slices.Equal(l.kinds, grpcKinds)
	switch {
	case slices.Contains(o.rows, l.name):
		return true
	case isForPort:
		return slices.Contains(o.rows, portRows)
	case l.putPercent > 0 && slices.Contains(o.rows, mixRows):
		return true
	}
	return slices.Contains(o.rows, usualRows) && (l.disk || !s.Disk)
}
