// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"hash/crc32"
	"math/rand/v2"
	"time"

	"evensong/internal/proto/update"
)

// Moment is what Apply of a [Machine] may know besides its state and the operation. It is equal in all copies. So use
// it instead of time.Now, package rand, and the name of the host.
type Moment struct {
	// Time is when the sender called Do, in UTC. It comes from the sender's clock. So it can be earlier than the time
	// of the operation before.
	Time time.Time
	// Rand returns the same numbers in all copies. Do not keep it after Apply.
	Rand *rand.Rand
	// Sender names the program that called Do: its host, its process ID, and random letters.
	Sender string
	// Version is the version of the rules that Apply must follow. See [Machine].
	Version int
}

// set fills m for an operation. It reuses the source of random numbers.
func (m *Moment) set(e *update.Envelope, random *rand.PCG) {
	m.Time = time.Unix(0, e.Time).UTC()
	if m.Sender != string(e.Sender) {
		m.Sender = string(e.Sender)
	}
	random.Seed(uint64(e.Time), e.Number<<32|uint64(crc32.ChecksumIEEE(e.Sender)))
}
