// SPDX-License-Identifier: Apache-2.0

package replica

// Health says how far a replica can trust the memory that its owner has read from the disk. The replica is Sound again
// when it has adopted a log.
type Health uint8

const (
	// Sound: the disk shows no sign of a loss.
	Sound Health = iota
	// Doubtful: the log ends with an incomplete record. A loss of power leaves one, but so does a disk that has lost
	// acknowledged updates.
	Doubtful
	// Damaged: the disk has lost data. The memory has the part that could be read, which may be nothing.
	Damaged
)
