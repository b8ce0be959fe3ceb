// SPDX-License-Identifier: Apache-2.0

package update

// Epoch identifies a data set. It is the time when the data began, in microseconds; zero: there is no data. Positions
// and registrations of one epoch mean nothing in another.
type Epoch uint64

// Unrecovered returns the least epoch from e on for data that begins without an operator's choice.
func (e Epoch) Unrecovered() Epoch { return e + e&1 }

// IsRecovered reports whether an operator has let the data of this epoch take the place of older data. Package replica
// chooses odd epochs for that.
func (e Epoch) IsRecovered() bool { return e&1 == 1 }

// Plus returns the sum of the epoch and a position. For the version of an entry, that is its fencing token.
func (e Epoch) Plus(position uint64) uint64 { return uint64(e) + position }

// Position is a place in the log: the number of entries before it. Programs see versions instead, which are plain
// numbers, and can be greater: see data/versions.go.
type Position uint64
