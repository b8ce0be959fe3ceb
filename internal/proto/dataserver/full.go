// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// The data has no alarm of its own. Each daemon applies each refused write, and so all find the store full together.

// leastRoom is the room below which the store counts as full even without a refusal, as after a restart.
const leastRoom = 1 << 10

// fullness follows whether DataLimit refuses writes.
type fullness struct {
	needed int // bytes that the last refused write needed; zero: the data has had that room since
}

// observe takes an update that the state has applied.
func (f *fullness) observe(s *data.State, a *data.Applied, entry []byte) {
	needed := 0
	if a.Result != nil {
		needed = a.Result.Needed
	} else if a.Answer.Outcome == update.Full && len(entry) > s.Room() { // a native write needs about its length
		needed = len(entry)
	}
	if needed > 0 && needed < s.Limit() { // no delete makes room for a larger write
		f.needed = needed
	}
	if f.needed <= s.Room() {
		f.needed = 0
	}
}

// isFull reports whether the data lacks the room for an ordinary write, or for the last refused one.
func (f *fullness) isFull(s *data.State) bool {
	return s != nil && s.Room() < max(f.needed, leastRoom)
}

// whyFull returns PortStatus.Full.
func (m *Machine) whyFull(disksFull bool) string {
	switch {
	case m.fullness.isFull(m.state):
		return "the data has reached DataLimit; delete keys, or raise DataLimit"
	case disksFull:
		return "the disks of too many voters are nearly full; free space on them"
	}
	return ""
}
