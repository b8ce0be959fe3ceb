// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
)

// The names of the tables.
const (
	latencies   = "latency in ms, p50 / p99"
	quorumReads = "reads in quorum mode, ms"
	loneCallers = "requests a second at the slowest member"
	throughput  = "thousand requests a second"
	pauses      = "pause in ms"
	loopback    = "thousands a second on loopback"
)

// A bar divides two cells of one table, so that more than 1 is better for Evensong.
type bar struct {
	label, table      string
	dividend, divisor cell
}

// inRow compares two columns.
func inRow(label, table, row, dividend, divisor string) bar {
	return bar{label, table, cell{row, dividend}, cell{row, divisor}}
}

// inColumn compares two rows.
func inColumn(label, table, column, dividend, divisor string) bar {
	return bar{label, table, cell{dividend, column}, cell{divisor, column}}
}

const (
	usual     = "3 members, 1 ms, 5 %"
	ownLease  = "Evensong, lease"
	raftLease = "Raft, lease"
	tunedRaft = "Raft, tuned for light"
)

var sections = []struct {
	title string
	bars  []bar
}{
	{"Three members, 1 ms round trip, 5 % writes, lease reads", []bar{
		inColumn("read latency, against a follower", latencies, "reads", "Raft followers, lease", ownLease),
		inColumn("read latency, against the leader", latencies, "reads", "Raft leader, lease", ownLease),
		inColumn("write latency", latencies, "writes", raftLease, ownLease),
		inRow("slowest member, one caller at each", loneCallers, usual, ownLease, raftLease),
		inRow("highest throughput", throughput, usual, ownLease, raftLease),
	}},
	{"Pause of writes when Raft's leader is killed", []bar{
		inColumn("Raft has its default timeouts", pauses, "leader killed", "Raft, default", "Evensong, lease reads"),
		inColumn("Raft has the shortest timeouts", pauses, "leader killed", tunedRaft, "Evensong, lease reads"),
	}},
	{"Largest losses in throughput, median latency and failover", []bar{
		inRow("asynchronous writes on loopback", loopback, "asynchronous", "Evensong", "Raft with forwarding"),
		inRow("quorum reads at the leader; 20 ms, 50 % writes", quorumReads, "3 members, 20 ms, 50 %",
			"Raft leader, quorum", "Evensong, quorum"),
		inColumn("a silent follower that serves groups", pauses, "follower silent", tunedRaft,
			"Evensong, lease reads and groups"),
	}},
}

func (b bar) ratio(pages string) (float64, error) {
	t := findTable(pages, b.table)
	dividend, dividendErr := t.figure(b.dividend)
	divisor, divisorErr := t.figure(b.divisor)
	err := cmp.Or(dividendErr, divisorErr)
	if err != nil {
		return 0, fmt.Errorf("table %q: %w", b.table, err)
	}
	return dividend / divisor, nil
}
