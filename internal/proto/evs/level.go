// SPDX-License-Identifier: Apache-2.0

package evs

// A protocol level names all that daemons send each other. Each daemon offers one level while it runs, and a
// configuration uses the lowest one of its members. A released level never changes.
const (
	// CurrentLevel is the level of this release.
	CurrentLevel = 5
	// LowestLevel is the level of the previous release. A daemon shares no ring with one below it.
	LowestLevel = 4
)
