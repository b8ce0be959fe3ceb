// SPDX-License-Identifier: Apache-2.0

package ping

import (
	"cmp"
	"math"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
)

const (
	// Steps is the number of steps with datagrams, Interval the time between two steps, and Patience the longest time
	// for late answers.
	Steps    = Greetings + Counted + 2*tries*len(sizes)
	Interval = 10 * time.Millisecond
	Patience = 2 * time.Second
	// FaultTime is how long the operating system may take to report a fault of a path. Linux looks for a host in the
	// local network for three seconds.
	FaultTime = 3500 * time.Millisecond

	// Greetings are the first steps. They do not count, because the system looks up addresses and the daemons set up
	// encryption meanwhile.
	Greetings = 20
	Counted   = 100 // pings that count, for each of few targets
	tries     = 2   // for each size and direction

	// sizeEvery is how many steps are between two tests of a size. An answer in that time saves the shorter tests.
	sizeEvery = (Steps - Greetings) / (2 * tries * len(sizes))

	// lateTime is how much longer than the quickest answer another one can take without counting as late.
	lateTime = 100 * time.Millisecond

	// manyTargets is the number of targets from which each gets fewer pings, so that pings do not delay the token. A
	// step then has fewer than maxStepPings pings that count.
	manyTargets  = 6
	maxStepPings = 3
	// leastGreetings is the number of greetings for a silent target among many.
	leastGreetings = 4
	// groupEvery is how many steps are between two pings to the group address.
	groupEvery = 12
	// groupTarget represents the group address in the number of a request.
	groupTarget = 1<<24 - 1
)

// sizes are the tested lengths of IP packets.
var sizes = [...]int{576, 1280, 1400, 1500, 9000}

// Tried is the largest of the tested packet sizes up to limit. Zero, an unknown limit, counts as that of Ethernet.
func Tried(limit int) (size int) {
	for _, n := range sizes {
		if n <= cmp.Or(limit, 1500) {
			size = n
		}
	}
	return size
}

// Due is how many steps a run should have sent at a time since its beginning. A busy host catches up.
func Due(since time.Duration) int { return min(int(since/Interval)+1, Steps) }

// Target is a daemon to measure.
type Target struct {
	Name string
	Addr netip.AddrPort
}

// Path is the path from one daemon to another, and back.
type Path struct {
	To       string `json:"to"`
	Address  string `json:"address"`
	Sent     int    `json:"sent"`
	Answered int    `json:"answered"`
	// Heard is true if datagrams of the other daemon have arrived lately.
	Heard bool `json:"heard"`
	// Delay is the shortest round trip.
	Delay float64 `json:"delay_seconds"`
	// Ahead is how far the clock of the other daemon is ahead. The error is at most half of Delay.
	Ahead float64 `json:"clock_ahead_seconds"`
	// Out and Back are the longest IP packets, in bytes, that arrived there and here. Only 576, 1280, 1400, 1500 and
	// 9000 are tested. Zero: unknown.
	Out  int `json:"packet_bytes_out"`
	Back int `json:"packet_bytes_back"`
	// Late is true if answers came late. Out and Back can then be too low.
	Late bool `json:"late,omitempty"`
	// MTU is the longest IP packet that this host would send there whole, through Device. Zero: unknown.
	MTU    int    `json:"mtu"`
	Device string `json:"device,omitempty"`
	// ByGroup is how many of GroupSent pings to the multicast or broadcast address Group were answered.
	Group     string `json:"group_address,omitempty"`
	GroupSent int    `json:"group_sent,omitempty"`
	ByGroup   int    `json:"group_answered,omitempty"`
	// Name is the daemon that answered. OtherCluster is true if its cluster has another name.
	Name         string `json:"answered_by,omitempty"`
	OtherCluster bool   `json:"other_cluster,omitempty"`
	// Ignored is why datagrams of the other daemon cannot be read: they are "sealed" and this daemon has no cluster
	// key, "unsealed" and it has one, or sealed with another "key".
	Ignored string `json:"ignored,omitempty"`
	// Older is true if this daemon refuses the other one, because its release is before 0.8.0.
	Older bool `json:"older_release,omitempty"`
	// Fault is why an address does not answer: "refused", "unreachable", "forbidden" by this host, "port" if it answers
	// another port of this host, or empty.
	Fault string `json:"fault,omitempty"`
	// Transport is OnlyTCP or TCPAndUDP if the measuring daemon uses streams. Sizes and the MTU then stay unknown.
	Transport string `json:"transport,omitempty"`
	// TCP is the state of the stream. On UDP, it is the result of a dial to an address that does not answer.
	TCP *Dial `json:"tcp,omitempty"`
	// Transfers is nil unless both daemons serve the transfers of one disk machine at their TCP ports.
	Transfers *Transfers `json:"transfers,omitempty"`
}

// sent describes the datagram of a step to a target.
type sent struct {
	at       time.Duration
	out      int  // length of the IP packet; 0: a short one
	back     bool // the answer has this length, too
	counts   bool
	answered bool
}

// Run measures the paths from one daemon to others. It is for one goroutine.
type Run struct {
	cluster  uint64
	number   uint64
	overhead int
	whole    bool
	streams  bool // see OnStreams
	targets  []Target
	paths    []Path
	sent     [][Steps]sent
	group    []netip.AddrPort // targets that share a group address with the caller; fewer than two: none
}

// NewRun returns a run with a random number. Encryption makes datagrams longer by overhead. whole says that the caller
// can send datagrams that are never fragmented; if not, sizes stay unknown.
func NewRun(cluster string, number uint64, overhead int, whole bool, targets []Target) *Run {
	r := &Run{cluster: packet.ClusterID(cluster), number: number, overhead: overhead, whole: whole, targets: targets}
	r.paths, r.sent = make([]Path, len(targets)), make([][Steps]sent, len(targets))
	for i, t := range targets {
		r.paths[i] = Path{To: t.Name, Address: t.Addr.String()}
	}
	return r
}

// OnStreams makes the run count pings only from the first one that is answered. Earlier ones were dropped because the
// stream of one direction was not up yet, which says nothing about the loss of the network.
func (r *Run) OnStreams() { r.streams = true }

// Group makes the run also test a multicast or broadcast address that should reach members.
func (r *Run) Group(addr netip.AddrPort, members []netip.AddrPort) {
	for _, t := range r.targets {
		if slices.Contains(members, t.Addr) {
			r.group = append(r.group, t.Addr)
		}
	}
	if len(r.group) < 2 {
		r.group = nil // daemons do not use it
	}
	for i, t := range r.targets {
		if slices.Contains(r.group, t.Addr) {
			r.paths[i].Group = addr.String()
		}
	}
}

// groupStep is a ping to the group address.
func (r *Run) groupStep(step int) packet.Send {
	for i := range r.paths {
		if r.paths[i].Group != "" {
			r.paths[i].GroupSent++
		}
	}
	m := message{kind: request, number: groupTarget<<8 | uint32(step), cluster: r.cluster, run: r.number, want: MinSize}
	return packet.Send{To: r.group, Bytes: m.encode(MinSize), Ring: true, Single: true}
}

// Step returns the datagrams of a step, at most one for each address.
func (r *Run) Step(step int, now time.Duration) (out []packet.Send) {
	if step >= Greetings && step%groupEvery == 0 && r.group != nil {
		out = append(out, r.groupStep(step))
	}
	every := 1
	if n := len(r.targets); n >= manyTargets {
		every += n / maxStepPings
	}
	for i := range r.targets {
		p, s := &r.paths[i], sent{at: now}
		if step < Greetings {
			if p.Name != "" || (step+i)%min(every, Greetings/leastGreetings) != 0 {
				continue
			}
		} else {
			// Each target has its own order, so that long packets do not all arrive at once.
			k := (step - Greetings + int(r.number%uint64(Steps)) + 7*i) % (Steps - Greetings)
			if s.counts = k%sizeEvery != sizeEvery-1; s.counts {
				if (k-k/sizeEvery)%every != 0 {
					continue
				}
				p.Sent++
			} else {
				k /= sizeEvery // the longest size first, and first in both directions
				s.out, s.back = sizes[len(sizes)-1-k/(2*tries)], k%2 == 0
				known := p.Out
				if s.back {
					known = p.Back
				}
				if !r.whole || p.Name == "" || known >= s.out {
					continue
				}
			}
		}
		size := r.payload(i, s.out)
		m := message{kind: request, number: uint32(i)<<8 | uint32(step), cluster: r.cluster, run: r.number, want: MinSize}
		if s.back {
			m.want = uint32(size)
		}
		r.sent[i][step] = s
		to := []netip.AddrPort{r.targets[i].Addr}
		out = append(out, packet.Send{To: to, Bytes: m.encode(size), Whole: s.out > 0, Single: true})
	}
	return out
}

// Complete reports whether all pings that count are answered, except those of targets without any answer.
func (r *Run) Complete() bool {
	return !slices.ContainsFunc(r.paths, func(p Path) bool { return p.Name != "" && p.Answered < p.Sent })
}

// Silent returns a datagram for each target that has not answered. Answers to it do not count.
func (r *Run) Silent() (out []packet.Send) {
	for i, t := range r.targets {
		if r.paths[i].Name == "" {
			m := message{kind: request, cluster: r.cluster, want: MinSize}
			out = append(out, packet.Send{To: []netip.AddrPort{t.Addr}, Bytes: m.encode(MinSize), Single: true})
		}
	}
	return out
}

// payload is the length of a ping in an IP packet of a given length.
func (r *Run) payload(target, length int) int {
	headers := 20 + 8
	if a := r.targets[target].Addr.Addr(); a.Is6() && !a.Is4In6() {
		headers = 40 + 8
	}
	return max(length-headers-r.overhead, MinSize)
}

// Take handles an answer to this run. It reports whether b is one.
func (r *Run) Take(now time.Duration, clock time.Time, b []byte) bool {
	m, ok := decode(b)
	i, step := int(m.number>>8), int(m.number&0xff)
	if !ok || m.kind != answer || m.run != r.number || i >= len(r.targets) && i != groupTarget || step >= Steps {
		return false
	}
	if i == groupTarget {
		if k := slices.IndexFunc(r.paths, func(p Path) bool { return p.Name == m.name }); k >= 0 {
			r.paths[k].ByGroup = min(r.paths[k].ByGroup+1, r.paths[k].GroupSent)
		}
		return true
	}
	s, p := &r.sent[i][step], &r.paths[i]
	if s.at == 0 || s.answered {
		return true
	}
	s.answered = true
	if s.counts {
		p.Answered++
	}
	p.Out = max(p.Out, s.out)
	if s.back {
		p.Back = max(p.Back, s.out)
	}
	trip := now - s.at
	if p.Name == "" {
		if r.streams {
			r.discount(i, step)
		}
		// Sizes are tested only after the first answer.
		p.Late = slices.ContainsFunc(r.sent[i][Greetings:], func(x sent) bool { return x.at != 0 })
	} else if math.Abs(trip.Seconds()-p.Delay) > lateTime.Seconds() {
		p.Late = true
	}
	if p.Name == "" || trip.Seconds() < p.Delay {
		p.Delay = trip.Seconds()
		p.Ahead = time.Unix(0, m.clock).Sub(clock.Add(-trip / 2)).Seconds()
	}
	p.Name, p.OtherCluster = m.name, m.cluster != r.cluster
	return true
}

// discount takes the pings before a step out of the count of a target.
func (r *Run) discount(target, step int) {
	for k := range step {
		if s := &r.sent[target][k]; s.counts {
			s.counts = false
			r.paths[target].Sent--
		}
	}
}

// Paths returns the results, in the order of the targets.
func (r *Run) Paths() []Path { return r.paths }
