// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"cmp"
	"math"
	"time"

	"evensong/internal/proto/congestion"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/path"
	"evensong/internal/proto/seq"
)

// DefaultTune is the largest tuned personal window on a short path without headroom, in packets. The global window is
// then DefaultTuneGlobal.
//
// A visit then fills three system calls of 64 KB, or 44 packets of 1472 bytes. Measure before you change it. For
// messages from 1350 bytes on, windows of 20 carry about half, and windows of 40 three quarters. Windows of 176 carry
// as many with a higher latency, and up to 12 % fewer while datagrams are lost: their packets have left the processor's
// caches at delivery.
//
// Three messages of nearly 64 KB fill DefaultTune. While such messages wait, DefaultTuneLong has room for six, which
// saves rotations. All windows together fit twice into a receive buffer of 4 MiB.
const (
	DefaultTune       = 132
	DefaultTuneLong   = 256
	DefaultTuneGlobal = 1024
)

// farRotation is the distance beyond which windows exceed Config.Tune even if links or hosts have a queue, because each
// member sends one window in a rotation.
const farRotation = 10 * time.Millisecond

// localRotation is the longest rotation without load that leaves no room for more than Config.Tune, because the hosts
// need about as long for such a window.
const localRotation = 500 * time.Microsecond

// leaseBudget is by how much windows may lengthen a rotation beside the shortest read lease, of 100 ms. A renewal takes
// up to three rotations.
const leaseBudget = 33 * time.Millisecond

// longMessages is how many of the waiting messages should fit a visit, as far as Config.TuneLong allows.
const longMessages = 6

// flow has the windows in force, in units. With Config.Tune, package congestion chooses the personal window, and the
// accelerated one follows it. The global window stays at Config.TuneGlobal at all members. Otherwise, members with
// larger windows would leave no room to the others.
type flow struct {
	personal, global, accelerated int

	control *congestion.Controller // beside an operator's windows, it only measures
	sample  congestion.Sample      // of the rotation under way
	visits  []heardVisit           // by member
	counted seq.Num                // requests below this position have counted as loss
	gapCut  int                    // packets by which shareGap has lowered the longest visit
	mean    int                    // length of the waiting messages
	fullAt  time.Duration          // when messages last had to wait
	own     congestion.Bottleneck  // why this member's messages wait
	report  congestion.Report

	isBatching bool // the last full visit carried updates between busy hosts, so the largest window is allowed
	brake      brake
	throttled  bool // see Throttle
}

// heardVisit is the last visit of another member, as far as its packets have arrived.
type heardVisit struct {
	visit         uint64
	bytes         int
	units, before int // of this visit, and of the one before it
}

// limits returns the bounds of a tuned window, given the duration of a rotation without load.
func (m *Machine) limits(base time.Duration) congestion.Limits {
	c := &m.cfg
	l := congestion.Limits{Usual: c.PersonalWindow, Most: max(c.top(m.flow.mean), c.PersonalWindow)}
	l.Budget = min(c.TokenTimeout/6, max(leaseBudget, base*2/3)) // read leases grow to five rotations
	if c.Tune != 0 && (base > farRotation || m.flow.isBatching) {
		l.Most = c.LargestWindow()
	}
	if m.n == 1 {
		l.Least = c.PersonalWindow
	} else if c.Tune != 0 && base > localRotation {
		l.Idle = min(m.idleShare(), c.LargestWindow())
	}
	return l
}

func (m *Machine) startControl() { m.flow.control = congestion.New(m.n, !m.noAccel, m.limits(0)) }

// setWindows puts the windows of a visit in force.
func (m *Machine) setWindows() {
	c, f := &m.cfg, &m.flow
	if c.Tune == 0 {
		f.personal = c.PersonalWindow
		f.global = c.GlobalWindow
		f.accelerated = c.AcceleratedWindow
		return
	}
	f.personal = min(f.control.Window(), c.LargestWindow())
	f.global = c.TuneGlobal
	// The headroom follows the token, so that it lengthens a rotation only if a link or a host is full.
	extra := m.usedHeadroom()
	f.accelerated = c.AcceleratedWindow*(f.personal-extra)/c.PersonalWindow + extra
}

// usedHeadroom is the part of the personal window that only a ring without queues allows.
func (m *Machine) usedHeadroom() int {
	f := &m.flow
	return min(f.control.Headroom(), max(f.personal-m.cfg.top(f.mean), 0))
}

// countHeard notes a new packet of another member.
func (m *Machine) countHeard(d *packet.Data, bytes int) {
	f := &m.flow
	h := &f.visits[d.Sender]
	if d.Visit != h.visit {
		*h = heardVisit{visit: d.Visit, before: h.units}
	}
	h.bytes += bytes
	h.units += m.units(bytes)
	f.sample.Largest = max(f.sample.Largest, float64(h.bytes)/float64(m.cfg.PacketBytes))
}

// tune gives the rotation that token t ends to the controller.
func (m *Machine) tune(now time.Duration, t *packet.Token) {
	f, s := &m.flow, &m.flow.sample
	requested := 0
	for _, r := range t.RTR {
		end := r.First + seq.Num(r.Count)
		requested += int(max(end, f.counted) - max(r.First, f.counted))
		f.counted = max(f.counted, end)
	}
	f.control.Begin(now, m.accepted/uint64(m.n))
	// No member holds the token after a visit with work.
	if !m.last.quiet && !m.rest.skipped && m.away.since != 0 {
		s.Rotation, s.InHosts = m.away.rotation, m.away.inHosts
		s.Load, s.Lost = int(t.FCC%throttle), max(s.Lost, requested)
		s.IsContended = t.Bottleneck == uint8(congestion.Link) && f.own != congestion.Link
		f.control.HandleRotation(*s, m.away.rotations.Least(), m.limits(f.control.Base()))
	}
	*s = congestion.Sample{}
	m.setWindows()
}

// maybeAllowLone gives the usual window to a single message on a ring without load.
func (m *Machine) maybeAllowLone(t *packet.Token, waiting int) {
	isUnloaded := int(t.FCC) < m.n && len(t.RTR) == 0 && m.visit.sent == 0
	packets := 0
	if waiting == 1 && isUnloaded {
		packets = m.cfg.PersonalWindow
	}
	m.flow.control.AllowLone(packets)
	m.setWindows()
}

// noteVisit begins the sample of the next rotation. mean is the length of the waiting messages.
func (m *Machine) noteVisit(b batch, mean int) {
	f := &m.flow
	f.sample.Sent, f.sample.Burst = m.visit.sent, m.visit.sent-m.pacer.units
	f.sample.IsCut = m.visit.sent < f.personal
	f.mean = mean
	// Each visit with updates costs all disks a sync. While busy hosts make visits rare, one should take a whole batch.
	if f.sample.IsFull {
		f.isBatching = f.control.Base()+f.control.InHosts() > farRotation && m.endsSafe(b)
	}
}

// bottleneckTime is how long a member reports a bottleneck after its messages have waited.
const bottleneckTime = time.Second

// putBottleneck tells the others why the messages of this member wait, because members that send nothing cannot
// measure it. A member removes its report at its next visit, unless it still holds.
func (m *Machine) putBottleneck(now time.Duration, t *packet.Token, b batch) {
	f := &m.flow
	f.sample.IsFull = b.waiting > 0 && t.FCC < throttle && m.n > 1
	if t.Bottleneck == uint8(f.own) {
		t.Bottleneck = 0
	}
	switch {
	case f.sample.IsFull:
		f.own, f.fullAt = f.control.Bottleneck(m.cfg.Tune == 0), now
	case now-f.fullAt > bottleneckTime:
		f.own = congestion.None
	}
	if t.Bottleneck == 0 {
		t.Bottleneck = uint8(f.own)
	}
	f.report.Note(now, m.Bottleneck())
}

// Bottleneck returns why the messages of this member wait, or else those of another one.
func (m *Machine) Bottleneck() congestion.Bottleneck {
	return cmp.Or(m.flow.own, congestion.Bottleneck(m.token.Bottleneck))
}

// HasFullLink reports whether a link has limited the ring for a while. For a moment, a lossy member looks the same.
func (m *Machine) HasFullLink() bool { return m.flow.report.Cause() == congestion.Link }

// burstWindow is how many units may precede the token.
func (m *Machine) burstWindow() int {
	if m.cfg.Tune == 0 {
		return math.MaxInt32
	}
	return m.flow.control.Burst()
}

// repairWindow is how many units a visit may retransmit.
func (m *Machine) repairWindow() int {
	if m.cfg.Tune == 0 {
		return m.cfg.GlobalWindow
	}
	return m.flow.personal
}

// fitLength shortens packets that would be a burst by themselves.
func (m *Machine) fitLength(length int) int {
	if m.cfg.Tune == 0 {
		return length
	}
	return min(length, max(int(m.flow.control.Length()*float64(m.cfg.PacketBytes)), path.MinPacket))
}

// isCongested reports whether tuned windows have recently filled a link.
func (m *Machine) isCongested() bool {
	return m.cfg.Tune != 0 && (m.flow.control.IsCongested() || m.Bottleneck() == congestion.Link)
}

// isFar reports whether the windows are tuned, and the path is long.
func (m *Machine) isFar() bool { return m.cfg.Tune != 0 && m.distance() > farRotation }

// LargestWindow is the largest tuned personal window for any messages and any distance.
//
// The global window and the gap do not grow with the distance. They bound the memory, and a larger gap would starve
// members with fixed windows, which send nothing beyond their own.
func (c *Config) LargestWindow() int { return max(c.TuneLong, c.TuneGlobal/2) }

// WindowScale is the factor by which long rotations or headroom have raised the window above Config.Tune, rounded up:
// 1 to 4 by default.
func (m *Machine) WindowScale() int {
	isRaised := m.flow.control.Base() > farRotation || m.flow.isBatching || m.usedHeadroom() > 0
	if m.cfg.Tune == 0 || !isRaised {
		return 1
	}
	return (m.flow.personal + m.cfg.Tune - 1) / m.cfg.Tune
}

// top is the largest personal window for messages of so many bytes on a short path.
func (c *Config) top(mean int) int {
	return min(max(c.Tune, longMessages*mean/c.PacketBytes), c.TuneLong)
}
