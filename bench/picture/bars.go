// SPDX-License-Identifier: Apache-2.0

package main

// The names of the tables.
const (
	loneCallers  = "requests a second at the slowest member"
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
	title, condition, table, unit string
	bars                          []bar
}

const (
	loneRow    = "3 members, 1 ms, 5 %"
	limitedRow = "3 members, 100 Mbit/s, 100 %, 1024 bytes"
)

// rows has the panels, two side by side.
var rows = [][2]panel{{{
	title:     "Linearizable reads at every member",
	condition: "Slowest member; 1 caller each, 5 % writes, leases, 1 ms RTT",
	table:     loneCallers, unit: "a second",
	bars: []bar{
		{evensong, "Evensong", cell{loneRow, "Evensong, lease"}},
		{raft, "Raft", cell{loneRow, "Raft, lease"}},
	},
}, {
	title:     "Writes on limited links",
	condition: "100 Mbit/s for each member, all write, values of 1 KiB",
	table:     limitedLinks, unit: "k a second",
	bars: []bar{
		{evensong, "Evensong", cell{limitedRow, "Evensong, quorum"}},
		{raft, "Raft", cell{limitedRow, "Raft, quorum"}},
	},
}}, {{
	title:     "Pause of writes when a member hangs",
	condition: "Lower is better; light load, no groups, 1 ms RTT",
	table:     pauses, unit: "ms",
	bars: []bar{
		{evensong, "Evensong", cell{"Evensong, quorum reads", "follower silent"}},
		{evensong, "Evensong with leases", cell{"Evensong, lease reads", "follower silent"}},
		{raft, "Raft's leader, defaults", cell{"Raft, default timeouts", "leader silent"}},
		{raft, "Raft's leader, tuned", cell{"Raft, tuned for light load", "leader silent"}},
		{raft, "Raft's follower: no pause", cell{"Raft, default timeouts", "follower silent"}},
	},
}, {
	title:     "The largest loss: only the CPU counts",
	condition: "Asynchronous, no delay or disk; writers at Raft's leader",
	table:     loopback, unit: "k a second",
	bars: []bar{
		{evensong, "Evensong", cell{"asynchronous writes", "Evensong"}},
		{raft, "Raft", cell{"asynchronous writes", "Raft with batching"}},
	},
}}}
