// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
)

// A latest read uses the copy of a program. It sends no message between daemons, and misses no update that any program
// has seen before.
//
// Before an update commits, every daemon of the configuration has received it. So the copy is new enough once it has
// all updates that its daemon has received. But the others may have formed a new configuration without this daemon,
// which does not know it yet. Therefore this daemon needs a lease: it notes its clock, and sends a Safe tick. When the
// tick is delivered, every other daemon has it too. If they lose this daemon, they let no update commit until the lease
// is over.
//
// This assumes that clocks never stop, and that their rates differ by at most 10 %.
//
// Programs on the host of this daemon can check the lease themselves, because the daemon shares its Page with them.

const (
	leaseTime = 100 * time.Millisecond   // of a lease, on the clock of the daemon that has it
	waitTime  = leaseTime + leaseTime/10 // of the same lease, on the clock of any other daemon
	renewTime = leaseTime / 5            // a tick is not older when a read uses the lease
)

// lease is the lease of this daemon in the present configuration.
type lease struct {
	until  time.Duration
	ticked time.Duration // when the last tick was sent; zero: never
	reads  []read        // in the order of their marks
}

type read struct {
	Read
	mark uint64
}

// Read is a latest read of a session.
type Read struct {
	Conn     uint64
	Request  uint32
	Position data.Position // the copy must have all updates before it. Zero: the configuration ended; read through the order
}

// Read begins a latest read. It returns false if this daemon has no lease; then the owner must read through the order.
// received counts the messages of this configuration that the daemon has received without a gap, delivered or not.
// HandleDelivered answers the read in Effects.Reads. Leases cost ticks only while there are reads.
func (m *Machine) Read(now time.Duration, r Read, received uint64, fx *Effects) bool {
	if m.state != StateStarted {
		return false
	}
	if m.ticked == 0 || now-m.ticked >= renewTime {
		m.ticked = max(now, 1)
		fx.send(evs.Safe, appendTick(m.ring, now))
	}
	if now >= m.until {
		return false
	}
	m.reads = append(m.reads, read{r, received})
	return true
}

// HandleDelivered reports that the replica has all messages of this configuration up to a number, as Read counts them.
// The owner also calls it after ReadIndex and HandleDirect.
func (m *Machine) HandleDelivered(through uint64, fx *Effects) {
	n := 0
	for ; n < len(m.reads) && m.reads[n].mark <= through; n++ {
		r := m.reads[n].Read
		r.Position = m.Delivered()
		fx.Reads = append(fx.Reads, r)
	}
	m.reads = slices.Delete(m.reads, 0, n)
	m.answerQuestions(through, fx)
}

// Reading reports whether reads wait for HandleDelivered.
func (m *Machine) Reading() bool { return len(m.reads)+len(m.pending) > 0 }

// endReads gives back the reads that wait.
func (m *Machine) endReads(fx *Effects) {
	for _, r := range m.reads {
		fx.Reads = append(fx.Reads, r.Read)
	}
	m.reads = nil
}

// Page tells programs on this host whether their own copies are new enough for a latest read.
type Page struct {
	Until    time.Duration // end of the lease, on the clock of this daemon; zero: there is no lease
	Epoch    uint64        // a data.Epoch, as the page has it
	Position uint64        // the copy must have all updates before this position
}

// NoPosition is the position while the daemon has received messages that the replica has not seen yet.
const NoPosition = 1<<64 - 1

// Page returns the present page. received counts messages as in Read. The replica has got all messages up to seen, by
// HandleMessage or HandleReceived.
//
// The owner must show the page to programs after each input, before it sends anything. Its packets acknowledge messages
// to other daemons, which may then let an update commit. From then on, the page must cover this update.
//
// If the daemon is paused or crashes, the page stays valid until the lease ends.
func (m *Machine) Page(now time.Duration, received, seen uint64) Page {
	if !m.HasLease(now) {
		return Page{}
	}
	p := Page{Until: m.until, Epoch: uint64(m.Epoch()), Position: uint64(m.log.length)}
	if seen < received {
		p.Position = NoPosition
	}
	return p
}

// HasLease reports whether this daemon has a lease.
func (m *Machine) HasLease(now time.Duration) bool { return m.state == StateStarted && now < m.until }

// takeTick begins the lease of this daemon, or notes the lease of another one. It notes leases after the signal, too:
// the other daemon may have got its tick before. That lease counts from the tick's arrival, because the delivery of a
// hung daemon's last tick waits for the next configuration (LIVE-14).
func (m *Machine) takeTick(from string, arrivedBy time.Duration, p *message) {
	if p.ring != m.ring {
		return
	}
	if from != m.cfg.Me {
		if i := slices.Index(m.members, from); i >= 0 {
			m.leases[m.procs[i].Inc] = arrivedBy + waitTime
		}
	} else if m.state == StateStarted {
		m.until = p.at + leaseTime
	}
}

// leases has the latest end of the lease of each other daemon, on the clock of this one.
type leases map[evs.Incarnation]time.Duration

// unknown is the key of leases of unknown daemons: other replicas have reported them, or they began before this
// daemon's restart.
const unknown = 0

// rest returns how long the leases of absent daemons can last. The leases of members are over, because they have left
// their configuration.
func (l leases) rest(now time.Duration, members []evs.ProcID) (rest time.Duration) {
	for inc, until := range l {
		if until <= now {
			delete(l, inc)
		} else if !slices.ContainsFunc(members, func(p evs.ProcID) bool { return p.Inc == inc }) {
			rest = max(rest, until-now)
		}
	}
	return rest
}

// waitFor lets no update commit for some time, because another replica knows of a lease. It notes the lease for the
// next configuration, which may lack that replica.
func (m *Machine) waitFor(rest time.Duration) {
	if rest > 0 {
		m.commitAfter = max(m.commitAfter, m.now+rest)
		m.leases[unknown] = max(m.leases[unknown], m.now+rest)
	}
}
