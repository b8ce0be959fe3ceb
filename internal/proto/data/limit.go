// SPDX-License-Identifier: Apache-2.0

package data

import "hash/crc32"

// The limit of all data is an operator's setting, or a default that follows the memory of one voter. Daemons must know
// which, and whose default it is. The state has only one number for the limit, also with rules 1 and at older daemons.
// So a default is a whole number of MiB less the voter's mark, and a setting is an even number.

// A Mark stands for a voter. It is odd, and less than 1 KiB. Two voters rarely have the same one.
type Mark uint16

const (
	leastMark = 3 // a setting of an older daemon can be a power of two less one
	marks     = 511
	mebibyte  = 1 << 20
)

// MarkOf returns the mark of a voter.
func MarkOf(name string) Mark { return Mark(leastMark + 2*(crc32.ChecksumIEEE([]byte(name))%marks)) }

// A Limit is a limit of all data.
type Limit struct {
	Bytes int
	Voter Mark // whose default it is; zero: an operator has set it, or it is DefaultBytes
}

// Setting returns the limit for an operator's setting.
func Setting(bytes int) Limit { return Limit{Bytes: bytes &^ 1} }

// Default returns the limit for a voter that can hold some bytes.
func Default(voter Mark, bytes int) Limit {
	return Limit{min(max(bytes/mebibyte, 1)*mebibyte, DefaultBytes), voter}
}

// Append appends the update that sets the limit.
func (l Limit) Append(b []byte) []byte { return AppendLimit(b, uint64(l.Bytes-int(l.Voter))) }

// LimitInForce returns the limit with its origin.
func (s *State) LimitInForce() Limit {
	mark := -s.limit & (mebibyte - 1)
	if mark%2 == 0 || mark < leastMark || mark >= leastMark+2*marks {
		return Limit{Bytes: s.limit}
	}
	return Limit{s.limit + mark, Mark(mark)}
}
