// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"errors"
	"fmt"

	"evensong/internal/shared/inproc"
)

// This file has the rules of replicated.KeepMachine.

// IsReplaced reports whether a copy has stopped because the daemons have another complete state.
func IsReplaced(why error) bool { return matchesAny(why, errRestored, ErrReplaced) }

// MayReopen reports whether a new copy can continue after a copy has stopped, or after an opening has failed. That is
// false if it would repeat a fault of Apply, or begin a deleted state machine again.
func MayReopen(why error) bool {
	return (isUnserved(why) && !errors.Is(why, ErrStopped)) || IsReplaced(why) || matchesAny(why, errImporting, ErrSlow)
}

// ReportLack records why the program waits for a copy of a state machine. A nil error clears that problem.
func (s *Space) ReportLack(machine string, why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := inproc.Problem{Space: s.config.Name, Machine: machine, Kind: problemWaiting}
	if why == nil || s.closedBy != nil {
		s.recordProblem(machine, problemWaiting, nil)
		return
	}
	s.config.Problems.Set(p, s, fmt.Sprintf("a state machine has no copy yet (%q in space %q): %.*s",
		machine, s.config.Name, maxReason, why.Error()))
}

// ReportRefusal records the failure of an opening that no caller waits for.
func (s *Space) ReportRefusal(machine string, why error) {
	if isFault(why) {
		s.ReportStop(machine, why)
	}
}

// PeekRunning is Peek, unless the copy has stopped. It reports whether it has called f.
func (o *Object[M, Op, R]) PeekRunning(f func(M)) bool {
	o.mu.RLock()
	defer o.mu.RUnlock()
	if o.why() != nil {
		return false
	}
	f(o.rules.machine)
	return true
}

// Release gives up a stopped copy, for one caller of Open that will not call Peek. The last one discards the state.
// Release waits for the readers of the state, because the next copy may use the same store.
func (o *Object[M, Op, R]) Release() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if isUnused := o.endOpen(o.why()); isUnused {
		o.abandon()
	}
}
