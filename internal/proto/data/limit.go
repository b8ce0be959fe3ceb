// SPDX-License-Identifier: Apache-2.0

package data

import (
	"hash/crc32"
	"math"

	"evensong/internal/proto/update"
)

// The limit of all data is an operator's setting, or a default that follows the memory of one voter. Daemons must know
// which, and whose default it is. The state has only one number for the limit.
// So a default is a whole number of MiB less the voter's mark, and a setting is an even number.

// A Mark stands for a voter. It is odd, and less than 1 KiB. Two voters rarely have the same one.
type Mark uint16

const (
	leastMark = 3 // a setting of an older daemon can be a power of two less one
	marks     = 511
	mebibyte  = 1 << 20

	// MaxDefaultBytes is the greatest default.
	MaxDefaultBytes int64 = 2 << 30
	// defaultHistory bounds the history while the limit is a default.
	defaultHistory = DefaultBytes / historyShare
)

// MarkOf returns the mark of a voter.
func MarkOf(name string) Mark { return Mark(leastMark + 2*(crc32.ChecksumIEEE([]byte(name))%marks)) }

// A Limit is a limit of all data. Its 64 bits make daemons on all systems apply updates alike.
type Limit struct {
	Bytes int64
	Voter Mark // whose default it is; zero: an operator has set it, or it is DefaultBytes before rules 4
}

// FirstLimit is the limit of new data, until an update sets another one.
var FirstLimit = Limit{DefaultBytes, leastMark}

// Setting returns the limit for an operator's setting.
func Setting(bytes int64) Limit { return Limit{Bytes: bytes &^ 1} }

// Default returns the limit for a voter that can hold some bytes.
func Default(voter Mark, bytes int64) Limit {
	return Limit{min(max(bytes/mebibyte, 1)*mebibyte, DefaultBytes), voter}
}

// Capacity returns the default limit that is permitted beside a daemon that can hold some bytes of data and history.
// It is never below DefaultBytes: only voters lower the limit further.
func Capacity(bytes int64) int64 {
	return min(max((bytes-defaultHistory)/mebibyte*mebibyte, DefaultBytes), MaxDefaultBytes)
}

// Append appends the update that sets the limit.
func (l Limit) Append(b []byte) []byte { return update.AppendLimit(b, uint64(l.Bytes-int64(l.Voter))) }

// LimitInForce returns the limit with its origin.
func (s *State) LimitInForce() Limit { return parseLimit(s.limit) }

func parseLimit(number int64) Limit {
	mark := -number & (mebibyte - 1)
	if mark%2 == 0 || mark < leastMark || mark >= leastMark+2*marks {
		return Limit{Bytes: number}
	}
	return Limit{number + mark, Mark(mark)}
}

// SetsCapacity reports whether an update sets a default of at least DefaultBytes. New data gets that by itself.
func SetsCapacity(encoded []byte) bool {
	u, err := update.Parse(encoded)
	if err != nil || u.Verb != update.VerbLimit {
		return false
	}
	l := parseLimit(int64(u.ID))
	return l.Voter != 0 && l.Bytes >= DefaultBytes
}

// historyLimit returns the budget of the store's history. It does not grow with a raised default.
func (s *State) historyLimit() int64 {
	if s.rules.raisesDefault() && s.limit > DefaultBytes && s.LimitInForce().Voter != 0 {
		return defaultHistory
	}
	return s.limit / historyShare
}

// clamp returns the nearest int. It changes a size only on a 32-bit system, which never holds that much data.
func clamp(bytes int64) int { return int(min(max(bytes, math.MinInt), math.MaxInt)) }
