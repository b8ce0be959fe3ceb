// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"hash/crc32"
	"math/rand/v2"
	"time"

	"evensong/internal/proto/update"
)

// A logMoment converts to replicated.Moment, which describes the fields.
type logMoment struct {
	Time    time.Time
	Rand    *rand.Rand
	Sender  string
	Version int
}

// set fills m for an operation. It reuses the source of random numbers.
func (m *logMoment) set(e *update.Envelope, random *rand.PCG) {
	m.Time = time.Unix(0, e.Time).UTC()
	if m.Sender != string(e.Sender) {
		m.Sender = string(e.Sender)
	}
	random.Seed(uint64(e.Time), e.Number<<32|uint64(crc32.ChecksumIEEE(e.Sender)))
}
