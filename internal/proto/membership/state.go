// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"math/rand/v2"
	"net/netip"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
)

// Machine agrees on configurations. Methods must not be called concurrently.
type Machine struct {
	cfg    Config
	sealer *packet.Sealer
	rnd    *rand.Rand
	state  State

	installed
	storage
	table
	identity
	admission
	gathering
	attempts
	explanation
	primary
	links
	delays
	absences
	deadlines
	scratch

	timers   timers
	pace     Pace
	health   health.Monitor
	audience audience
	sites    sites
	silence  silence

	ignored set // starved daemons whose timers do not count, because the others are a sound majority

	dataVoters  []string // see SetDataVoters
	lacksVoters bool     // see SetLacksVoters

	toldCondition packet.Condition // in the last packet to all
}

// installed has the configuration that was installed last, and the one before it.
type installed struct {
	ring         evs.RingID // zero until the first configuration
	confSet      set
	since        time.Duration // when it was installed
	recoveryTime time.Duration // how long its recovery took
	prevRing     evs.RingID
	prevConf     set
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

// table has the known daemons (rows.go).
type table struct {
	rows    []*row                   // by slot, nil: free; 0 is me
	byInc   map[evs.Incarnation]*row // every row
	byNamed map[evs.Incarnation]int  // slots by the part of the incarnation in a brief packet
	order   []int                    // slots in ProcID order
	relayAt int                      // selects the next daemons that get all rows (brief.go); zero: none has yet
}

// identity has the name and the addresses of this daemon (names.go).
type identity struct {
	name     claim
	rivals   []rival          // second daemons of a name
	here     netip.AddrPort   // where others reach me, by their own word; invalid: not known
	ownAddrs []netip.AddrPort // configured addresses that turned out to be mine
}

// admission is the state that tells daemons of this cluster from strangers (contacts.go, strangers.go, known.go).
type admission struct {
	contacts     []*contact // in the order of their first packet
	contactByInc map[evs.Incarnation]*contact
	roster       packet.Roster  // mine, without the fields that depend on the receiver
	sponsor      *contact       // the daemon whose voters my roster borrows; nil: there is none
	echo         netip.AddrPort // the source of a claim that I have sent to myself; invalid: none has come
	judgeAt      time.Duration  // when my roster changed; zero: all contacts are judged by it

	family        uint64   // see Data
	presentVoters []string // the present voters of the data
	knownVoters   KnownVoters
	isUnsaved     bool // knownVoters have changed since TakeKnownVoters
}

// gathering is the search for the next membership (gather.go).
type gathering struct {
	core         set           // the members when the gather began, and the partners of an intended merge
	expected     set           // candidates until settled: core and newcomers
	proposal     set           // the membership that I would agree to; contains me
	sought       set           // all daemons expected or proposed in this gather or attempt
	settled      bool          // the consensus timer has run out: only daemons that gather are candidates
	partnerUntil time.Duration // until then a settled proposal waits for other daemons: see hasBusyPartner
	hold         bool          // first gather of this incarnation: wait for the configured peers
	holdPeers    int           // the most daemons that this one has heard during that wait
	isolated     bool          // I am the failing member: alone in the next configuration
	timedOut     bool          // a timer has run out since the last configuration
	patient      bool          // a roll call has caused this change, which must exclude no other member (silent.go)
	gatheredAt   time.Duration // when the gather began
	agreedAt     time.Duration // since when all agree and the Commit token is waited for; never: not agreed
}

// attempts has the ring that is being formed, and the failures before it (commit.go, failures.go).
type attempts struct {
	attempt     *attempt // set in Commit and Recover
	lastFailed  set      // membership of the last attempt that has failed in this change
	failedTimes int      // how often in sequence
	blamed      set      // daemons that this change has blamed in place of a prompt neighbor
}

// explanation says why the last configuration was left (cause.go).
type explanation struct {
	cause      Reason     // as it seemed at first
	causedBy   evs.ProcID // the daemon that caused it, if any
	deaf       set        // members suspected since the last configuration because they cannot receive
	lastCauses []Cause    // as it turned out, for reports to operators
}

// primary has the verdicts on whether the configuration is primary (primary.go).
type primary struct {
	myVerdict  verdict
	votes      []Vote     // of the others; replaced, never changed
	pastVoters [][]string // lists of voters that count besides the one of the configuration
}

// links has what this daemon knows about failing links (operational.go, loss.go).
type links struct {
	apart  []apart       // pairs of members out of reach of each other
	lossAt time.Duration // when a packet of a member was last missing
}

// delays has the state derived from the round trips (distance.go, late.go).
type delays struct {
	late             set           // daemons behind late paths, which this daemon keeps out
	isLateItself     bool          // they have the majority, and keep this daemon out too
	limits           health.Limits // see limitsAmong
	votesNeededUntil time.Duration // until then no voter counts as late
	areVotesNeeded   bool          // the last findLate came before that time
	arrivals         arrivals
	neededTimeout    time.Duration // see TimersTooShort
}

// absences has an operator's partition, and the notes about missing daemons (missing.go).
type absences struct {
	components map[string]int // of the partition; nil: there is none
	healed     time.Duration  // Joins and probes say until then that an operator has ended a partition
	kept       time.Duration  // the same: has renewed a partition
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
}

// scratch is memory that calls use again.
type scratch struct {
	slotScratch   []int
	joinScratch   []int
	addrScratch   map[netip.AddrPort]bool
	formScratch   map[netip.AddrPort]uint8
	nameScratch   map[string]bool
	mutualScratch [maxRows]set
}

// apart is a pair of members, by slot, that have not been mutual since then.
type apart struct {
	a, b  int
	since time.Duration
}
