// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"fmt"
	"slices"
	"time"
)

// frozen describes an obsolete state. Such a state gets the updates of its own side, because the winner's holders may
// still crash. It gets the other changes of a view only if it wins that view.
type frozen struct {
	missing      uint64 // it lacks at least so many updates that other members have applied
	unfilled     uint64 // so many of these are also missing in the present winner
	wasSuspended bool

	deferred      []sentChange // of this view, until the choice
	deferredBytes int64
	hasThawed     bool // the deferred changes have exceeded their bound, so the state applies all until the choice
}

type sentChange struct {
	change
	sender string
}

func (m *Machine) applyIfOwn(now time.Duration, c change, sender string) {
	switch {
	case slices.Contains(m.side, sender):
		m.apply(now, c, sender)
	case c.action == Apply:
		m.missing++
	}
}

// deferChange keeps a change until the choice. If that takes too long, the state applies the changes after all, because
// it must equal the other states of its candidate if it wins.
func (m *Machine) deferChange(now time.Duration, c change, sender string) {
	m.deferred = append(m.deferred, sentChange{c, sender})
	m.deferredBytes += c.bytes
	if m.deferredBytes > m.budgetBytes()/flightShare {
		m.hasThawed = true
		m.passDeferred(now, m.apply)
	}
}

func (m *Machine) passDeferred(now time.Duration, to func(time.Duration, change, string)) {
	for _, c := range m.deferred {
		to(now, c.change, c.sender)
	}
	m.deferred, m.deferredBytes = nil, 0
}

// warnOfGap tells the program that its state lacks some updates of an earlier winner.
func (m *Machine) warnOfGap(now time.Duration, updates uint64) {
	if updates == 0 {
		return
	}
	err := fmt.Errorf("%w: it lacks at least %d, because these members are unreachable or have lost the choice",
		ErrUpdatesMissing, updates)
	if m.wasSuspended {
		err = fmt.Errorf("%w: %w", ErrStalled, err)
	}
	m.warn(now, err)
}
