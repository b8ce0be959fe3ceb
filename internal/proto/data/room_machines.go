// SPDX-License-Identifier: Apache-2.0

package data

import "evensong/internal/proto/update"

// A state machine keeps its log and up to two snapshots in its space, and only an operation can make its state smaller.
// A fixed limit would stop it for good. So logs are exempt from the limit of their space. They count only
// against the limit of all data, which an operator can raise.

// isExempt reports whether objects of a kind are exempt from the limit of their space.
func (s *State) isExempt(kind update.Kind) bool {
	return kind == update.Log && s.rules.exemptsMachines()
}

// boundedBytes returns the bytes that count against the limit of the space. sp may be nil.
func (sp *space) boundedBytes() int {
	if sp == nil {
		return 0
	}
	return sp.bytes - sp.machineBytes
}

// growObject is grow for the bytes of an object. Logs grow only in transactions, where grow refuses nothing.
func (s *State) growObject(o *object, n int) bool {
	if s.isExempt(o.kind) {
		o.space.machineBytes += n
		s.machineGrowth += int64(n)
	}
	return s.grow(o.space, n)
}

// ScanCapacity calls visit for the entries of a space's CapacityName, in the order of their keys.
func (s *State) ScanCapacity(space string, visit func(key string, value []byte)) {
	var exempt int64
	if s.isExempt(update.Log) {
		exempt = 1
	}
	b := s.tightest(space, update.Log)
	visit(update.CapacityExempt, encodeCount(exempt))
	visit(update.CapacityFree, encodeCount(b.free))
	visit(update.CapacityLimit, encodeCount(b.limit))
}
