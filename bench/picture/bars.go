// SPDX-License-Identifier: Apache-2.0

package main

// The names of the tables.
const (
	latencies    = "latency in ms, p50 / p99"
	limitedLinks = "thousand writes a second on limited links"
	pauses       = "pause in ms"
	loopback     = "thousands a second on loopback"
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
)

// A panel compares the systems under one condition. Its bars share a table and a linear scale.
type panel struct {
	title      string // says what the bars count
	conditions [2]string
	table      string
	format     func(figure) string
	bars       []bar
}

const limitedRow = "3 members, 100 Mbit/s, 100 %, 1024 bytes"

// rows has the panels, two side by side.
var rows = [][2]panel{{{
	title: "Median latency of a linearizable read",
	conditions: [2]string{
		"Lower is better.",
		"Lease reads, 5 % writes, round trip of 1 ms",
	},
	table: latencies, format: formatMilliseconds,
	bars: []bar{
		{evensong, "Evensong, all members", cell{"Evensong, lease", "reads"}},
		{raft, "Raft, all members", cell{"Raft, lease", "reads"}},
		{raft, "Raft's leader alone", cell{"Raft leader, lease", "reads"}},
	},
}, {
	title: "Writes a second on limited links",
	conditions: [2]string{
		"Higher is better. All members write.",
		"100 Mbit/s for each member, values of 1 KiB",
	},
	table: limitedLinks, format: formatThousands,
	bars: []bar{
		{evensong, "Evensong", cell{limitedRow, "Evensong, quorum"}},
		{raft, "Raft", cell{limitedRow, "Raft, quorum"}},
	},
}}, {{
	title: "Pause of writes when a member hangs",
	conditions: [2]string{
		"Lower is better. Raft's followers cause no pause.",
		"Light load, no groups, round trip of 1 ms",
	},
	table: pauses, format: formatMilliseconds,
	bars: []bar{
		{evensong, "Evensong", cell{"Evensong, quorum reads", "follower silent"}},
		{evensong, "Evensong with leases", cell{"Evensong, lease reads", "follower silent"}},
		{raft, "Raft's leader, default", cell{"Raft, default timeouts", "leader silent"}},
		{raft, "Raft's leader, tuned", cell{"Raft, tuned for light load", "leader silent"}},
		{raft, "Raft's follower", cell{"Raft, default timeouts", "follower silent"}},
	},
}, {
	title: "Writes a second in RAM",
	conditions: [2]string{
		"Higher is better. Only the CPU limits the writes.",
		"Asynchronous, on loopback, inside Raft's leader",
	},
	table: loopback, format: formatThousands,
	bars: []bar{
		{evensong, "Evensong", cell{"asynchronous writes", "Evensong"}},
		{raft, "Raft", cell{"asynchronous writes", "Raft with batching"}},
	},
}}}
