// SPDX-License-Identifier: Apache-2.0

package replicated

import "evensong/internal/proto/update"

// A scout is the newest operation, which is retransmitted alone after a change of the ring. Most operations survive a
// change in the daemon's queue, and on a narrow link their duplicates would stop all others for as long as that queue
// takes. The scout's answer follows those of all survivors, so the operations that are still open then were lost.
type scout struct {
	number uint64 // zero: none
	isOut  bool   // it has no answer. New operations wait, because they would come too early behind a lost one.
}

// sendAgain retransmits the requests that the daemon may have dropped. The caller holds the lock.
func (s *Space) sendAgain() {
	s.scout = scout{}
	if len(s.sent) == 0 {
		s.sendAll()
		return
	}
	newest := s.sent[len(s.sent)-1]
	if newest.answered || !update.NeedsScout(s.window.bytes, newest.counted) {
		s.sendAll()
		return
	}
	for _, op := range s.sent {
		op.sends++ // as after a retransmission, a missing answer proves nothing
	}
	s.scout, s.resendDue = scout{number: newest.number, isOut: true}, false
	s.buffer(newest)
	s.sendOthers()
}

// handleEarly handles the answer that an earlier operation was lost. Each of its successors gets that answer, and the
// scout can get it several times. The caller holds the lock.
func (s *Space) handleEarly(number uint64) {
	switch {
	case s.scout.isOut && number == s.scout.number:
		s.sendAll()
	case s.scout.isOut || number == s.scout.number:
	case s.resent == s.tick:
		s.resendDue = true
	default:
		s.sendAll()
	}
}
