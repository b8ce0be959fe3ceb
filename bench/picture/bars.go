// SPDX-License-Identifier: Apache-2.0

package main

// The names of the tables.
const (
	latencies  = "latency in ms, p50 / p99"
	throughput = "thousand requests a second"
	pauses     = "pause in ms"
)

// A bar shows one cell of a table. The system selects its color.
type bar struct {
	system, label string
	cell          cell
}

// The systems, as classes of the style sheet.
const (
	evensong = "evensong"
	raft     = "raft"
	etcd     = "etcd"
)

// A panel compares the systems in one quantity. A gap separates its groups of bars.
type panel struct {
	title  string
	groups [][]bar
}

// A section has two panels side by side, which share a table and a linear scale.
type section struct {
	title, table, unit string
	panels             [2]panel
}

var sections = []section{
	{"Median latency at 1,500 requests a second, 5 % writes (lower is better)", latencies, "ms", [2]panel{
		{"Reads", byReadMode(inColumn("reads"))},
		{"Writes, beside these reads", byReadMode(inColumn("writes"))},
	}},
	{"Highest throughput, in thousand requests a second (higher is better)", throughput, "k/s", [2]panel{
		{"95 % reads, 5 % writes", byReadMode(inRow("3 members, 1 ms, 5 %"))},
		{"Only writes", bySystem(inRow("3 members, 1 ms, 100 %"))},
	}},
	{"Pause of writes after a failure, at a light load (lower is better)", pauses, "ms", [2]panel{
		{"The leader hangs (Evensong: its first member)", byTimeouts(inColumn("leader silent"))},
		{"A follower hangs (about 10 ms means no pause)", byTimeouts(inColumn("follower silent"))},
	}},
}

// A locator returns the cell of a system, which some tables name in their rows and others in their columns.
type locator func(name string) cell

func inRow(row string) locator { return func(name string) cell { return cell{row, name} } }

func inColumn(column string) locator { return func(name string) cell { return cell{name, column} } }

// byReadMode keeps the modes apart, because only lease reads rely on clocks.
func byReadMode(at locator) [][]bar {
	return [][]bar{{
		{evensong, "Evensong, quorum reads", at("Evensong, quorum")},
		{raft, "Raft, quorum reads", at("Raft, quorum")},
		{etcd, "etcd, quorum reads", at("etcd, quorum")},
	}, {
		{evensong, "Evensong, lease reads", at("Evensong, lease")},
		{raft, "Raft, lease reads", at("Raft, lease")},
	}}
}

func bySystem(at locator) [][]bar {
	return [][]bar{{
		{evensong, "Evensong", at("Evensong, quorum")},
		{raft, "Raft", at("Raft, quorum")},
		{etcd, "etcd", at("etcd, quorum")},
	}}
}

func byTimeouts(at locator) [][]bar {
	return [][]bar{{
		{evensong, "Evensong, quorum reads", at("Evensong, quorum reads")},
		{evensong, "Evensong, lease reads", at("Evensong, lease reads")},
		{evensong, "the same, with groups", at("Evensong, lease reads and groups")},
		{raft, "Raft, default timeouts", at("Raft, default timeouts")},
		{raft, "Raft, shortest timeouts", at("Raft, tuned for light load")},
		{etcd, "etcd, default timeouts", at("etcd, default timeouts")},
	}}
}
