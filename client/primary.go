// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"

	"evensong/internal/proto/evs"
)

// Primary tells whether a session is on the side that has more than half of the configured daemons. At most one side
// of a network split has that majority. The value is known in the Evensong protocol, to sessions that use
// [WithPrimary].
//
// A daemon needs some time to notice that it is cut off. Until then its sessions still see [PrimaryYes], while the
// other side may have formed a new majority. Do not use Primary as a lock. Delivery on the primary side is not a
// commit.
type Primary uint8

const (
	// PrimaryUnclaimed means that nothing is known: the daemons have no majority rule, or the session did not ask.
	PrimaryUnclaimed = Primary(evs.PrimaryUnclaimed)
	// PrimaryNo means that this side has no majority, or that the daemons are still regrouping.
	PrimaryNo = Primary(evs.PrimaryNo)
	// PrimaryYes means that this side has the majority.
	PrimaryYes = Primary(evs.PrimaryYes)
)

// String returns "unclaimed", "no" or "yes".
func (p Primary) String() string { return evs.Primary(p).String() }

// PrimaryChange reports a new value of [Primary]. It holds for all following events, until the next PrimaryChange.
// Only sessions that use [WithPrimary] receive it. If the daemons have a majority rule, it is the first event of the
// session.
type PrimaryChange struct {
	Primary Primary
	// Ring is the number of the daemons' membership that gives the mark. A later majority has a higher one, unless the
	// daemons have lost their ring numbers. It is zero without PrimaryYes, and at daemons of release 0.8.0.
	Ring uint64
}

// GroupName returns an empty string, because the event belongs to no group.
func (p *PrimaryChange) GroupName() string { return "" }

// String returns the new value in one line.
func (p *PrimaryChange) String() string { return fmt.Sprintf("primary: %v", p.Primary) }

func (p *PrimaryChange) sealed() {}
