// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"sync"
	"time"

	"evensong/internal/proto/transfer"
)

// A History tells the group where a program's state comes from, and which updates it has had. A program needs one to
// bring its state into a new session: see [Replica.History]. The zero value belongs to an initial state. All methods
// may be called concurrently.
type History struct {
	mu     sync.Mutex
	state  *transfer.State // nil for an initial state
	epoch  time.Time       // from which the times of state count
	runner *runner         // has the current description while Run is active
}

// ImportedHistory returns the History of a state that has content, but no History of its own. Such a state has a new
// origin and one update. So it beats a state without updates, and loses to an older one that has some.
func ImportedHistory() *History { return &History{state: new(transfer.Imported()), epoch: time.Now()} }

// A stored History has this big-endian layout. An initial state has only the magic and the checksum.
//
//	| "ESH" 3 | version 1 | Unix time in ns 8 | age in ns 8 | description | CRC-32 4 |
const (
	historyMagic     = "ESH\x01"
	historyTimeBytes = 16
)

var errBadHistory = errors.New("vsync: the stored History is damaged, or from a later release; " +
	"use ImportedHistory to bring the state without it")

// MarshalBinary encodes the History in at most 16 KiB, so that the program can store it with its state. Write both to
// disk in one step.
//
// The result matches the state in a callback, and after Run has returned. It includes the update of a running Apply, so
// in another goroutine it can be one update ahead. During Load, MarshalBinary fails.
func (h *History) MarshalBinary() ([]byte, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	state := h.state
	if h.runner != nil {
		var running transfer.Action
		state, running = h.runner.held()
		if running == transfer.Load {
			return nil, errors.New("vsync: Load is replacing the state; store the History afterwards")
		}
	}
	b := []byte(historyMagic)
	if state != nil {
		now := time.Now()
		b = binary.BigEndian.AppendUint64(b, uint64(now.UnixNano()))
		b = binary.BigEndian.AppendUint64(b, uint64(now.Sub(h.epoch)-state.Born))
		b = state.AppendStored(b)
	}
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)), nil
}

// UnmarshalBinary restores a History before Run. The time on disk adds to the age of the state. A state from disk never
// counts as equal to another one, so one of them is always transferred.
func (h *History) UnmarshalBinary(data []byte) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.runner != nil {
		return errors.New("vsync: the History is in use; restore it before Run")
	}
	end := len(data) - crc32.Size
	if end < 0 || crc32.ChecksumIEEE(data[:end]) != binary.BigEndian.Uint32(data[end:]) {
		return errBadHistory
	}
	body, ok := bytes.CutPrefix(data[:end], []byte(historyMagic))
	if ok && len(body) == 0 {
		h.state = nil
		return nil
	}
	if !ok || len(body) < historyTimeBytes {
		return errBadHistory
	}
	state, ok := transfer.ParseStored(body[historyTimeBytes:])
	if !ok {
		return errBadHistory
	}
	stored := time.Unix(0, int64(binary.BigEndian.Uint64(body)))
	state.Born = -time.Duration(binary.BigEndian.Uint64(body[8:])) - max(time.Since(stored), 0)
	h.state, h.epoch = &state, time.Now()
	return nil
}

// begin makes the runner of a session, and lends it the History.
func (h *History) begin(r Replica, c *Conn, group string) (*runner, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.runner != nil {
		return nil, errors.New("another Run uses this History; give each state its own")
	}
	if h.state != nil {
		h.state.Born += h.epoch.Sub(c.start)
	}
	h.epoch = c.start
	rn := newRunner(r, c, group, h.state)
	if !c.replica.CompareAndSwap(nil, rn) {
		return nil, errors.New("the session already has a Replica; open one session for each")
	}
	h.runner = rn
	return rn, nil
}

// end takes the History back. A state whose change has failed halfway is no state of the group.
func (h *History) end() {
	h.mu.Lock()
	defer h.mu.Unlock()
	state, running := h.runner.held()
	if running == transfer.Apply || running == transfer.ApplyView || running == transfer.Load {
		state = nil
	}
	h.state, h.runner = state, nil
}

func (rn *runner) held() (state *transfer.State, running transfer.Action) {
	rn.mu.Lock()
	defer rn.mu.Unlock()
	return rn.machine.Held(), rn.machine.Running()
}
