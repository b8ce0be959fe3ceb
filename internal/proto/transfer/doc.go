// SPDX-License-Identifier: Apache-2.0

// Package transfer keeps the states of a group's members equal, on top of view synchrony. Package vsync drives it.
//
// Each view begins with an exchange of statuses (exchange.go), after which the members agree on one state (rank.go,
// choice.go). A holder of that state, the donor, sends a snapshot to the members that lack it (donor.go). Holders apply
// updates all the time. A receiver buffers the updates that follow the snapshot, and applies them after it has loaded
// the snapshot (receiver.go).
//
// The machine never waits for the program. It handles each message on arrival, and queues the program's callbacks as
// tasks (queue.go). So the state of which the protocol speaks is the one that the program will have after these tasks.
// Members report the size of their queues (report.go), and senders wait for the queues to drain (admit.go).
//
// The machine needs one order for its own messages and the updates. A message may be lost only if a new view follows.
// docs/protocol/transfer.md has the steps, the timers and the wire format.
package transfer
