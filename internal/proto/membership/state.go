// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"math/rand/v2"
	"time"

	"evensong/internal/proto/admit"
	"evensong/internal/proto/detect"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// Machine agrees on configurations. Methods must not be called concurrently.
type Machine struct {
	cfg    Config
	sealer *packet.Sealer
	rnd    *rand.Rand
	state  State

	table    *peers.Table
	detector *detect.Detector
	timers   *detect.Timers // the detector's
	gate     *admit.Gate
	host     gateHost
	sender   sender

	// The state of each peer that only the agreement needs (rows.go).
	backoffs peers.Column[backoff]
	barriers peers.Column[barrier]
	noted    peers.Column[noted]

	previous
	storage
	identity
	reaching
	gathering
	attempts
	explanation
	primary
	absences
	deadlines

	joinScratch []int
}

// previous has the configuration before the installed one, which is in the table.
type previous struct {
	prevRing evs.RingID
	prevConf peers.Set
}

// storage has the ring numbers and their stable writes (stores.go, numbers.go).
type storage struct {
	known      uint64        // highest ring sequence promised to or stored: a number once attempted counts (EVS-8)
	stored     uint64        // highest ring sequence on stable storage
	storeID    uint64        // number of the last Store
	stores     []Store       // under way
	storeFails bool          // the last Store failed
	refusing   bool          // in no ring until stable storage takes a ring number again
	unstoredAt time.Duration // since when I am in no ring because my number is not stored; never: I am not
	toldHigh   bool          // noted that ring numbers are near their end
}

// identity has the name of this daemon (names.go).
type identity struct {
	name   claim
	rivals []rival // second daemons of a name
}

// gathering is the search for the next membership (gather.go).
type gathering struct {
	core         peers.Set     // the members when the gather began, and the partners of an intended merge
	expected     peers.Set     // candidates until settled: core and newcomers
	proposal     peers.Set     // the membership that I would agree to; contains me
	sought       peers.Set     // all daemons expected or proposed in this gather or attempt
	settled      bool          // the consensus timer has run out: only daemons that gather are candidates
	partnerUntil time.Duration // until then a settled proposal waits for other daemons: see hasBusyPartner
	hold         bool          // first gather of this incarnation: wait for the configured peers
	holdPeers    int           // the most daemons that this one has heard during that wait
	isolated     bool          // I am the failing member: alone in the next configuration
	gatheredAt   time.Duration // when the gather began
	agreedAt     time.Duration // since when all agree and the Commit token is waited for; never: not agreed
}

// attempts has the ring that is being formed, and the failures before it (commit.go, failures.go).
type attempts struct {
	attempt     *attempt  // set in Commit and Recover
	lastFailed  peers.Set // membership of the last attempt that has failed in this change
	failedTimes int       // how often in sequence
}

// explanation says why the last configuration was left (cause.go).
type explanation struct {
	cause      Reason     // as it seemed at first
	causedBy   evs.ProcID // the daemon that caused it, if any
	deaf       peers.Set  // members suspected since the last configuration because they cannot receive
	lastCauses []Cause    // as it turned out, for reports to operators
}

// primary has the verdicts on whether the configuration is primary (primary.go).
type primary struct {
	myVerdict verdict
	votes     []Vote // of the others; replaced, never changed
}

// absences has an operator's partition, and the notes about missing daemons (missing.go).
type absences struct {
	components map[string]int // of the partition; nil: there is none
	missedIn   evs.RingID     // the configuration whose missing daemons were noted
	missed     []string       // the daemons missing then
	listedAt   time.Duration  // when the list of expected daemons last changed
}

// deadlines has the running timers; zero: not set.
type deadlines struct {
	limitAt  time.Duration // the time limit of the state
	waitFrom time.Duration // in Gather and Commit: when the wait for that limit began
	tickAt   time.Duration // the next periodic packet
	soonAt   time.Duration // a packet that is wanted at once but would follow the previous one too closely
	probeAt  time.Duration // in Commit and Recover: the next probe
	sentAt   time.Duration // when the last Join or probe to all went out
	byes     int           // good-byes still to send

	paceAt  time.Duration // when the detector takes the news of packets (keepPaceSoon); zero: none waits
	pacedAt time.Duration // when it was last updated
}
