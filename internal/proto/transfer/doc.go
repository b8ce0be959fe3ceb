// SPDX-License-Identifier: Apache-2.0

// Package transfer keeps the states of a group's members equal, on top of view synchrony. Package vsync drives it.
//
// Each view begins with an exchange of statuses, after which the members agree on one state. A holder of that state,
// the donor, sends a snapshot to the members that lack it. Holders apply updates all the time. A receiver buffers the
// updates that follow the snapshot, and applies them after it has loaded the snapshot.
//
// The machine needs one order for its own messages and the updates. A message may be lost only if a new view follows.
// docs/protocol/transfer.md has the steps, the timers and the wire format.
package transfer
