// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/seq"
)

// DefaultTune is the largest tuned personal window, in packets. The global window is then DefaultTuneGlobal.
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

// tuneRotation is the longest distance for which Config.Tune is enough. Each member sends one window in a rotation, so
// a longer path needs a larger window in proportion.
const tuneRotation = 10 * time.Millisecond

// quickStep is the part by which a full window grows on a distant ring, until the first sign of congestion: a quarter.
// From 40 to 512 then takes 12 rotations, and not 45.
const quickStep = 4

// longMessages is how many of the waiting messages should fit a visit, as far as Config.TuneLong allows.
const longMessages = 6

// WindowReason is the reason for the windows in force.
type WindowReason uint8

const (
	WindowsGiven   WindowReason = iota // they are configured, and stay
	WindowsStart                       // no visit needed more than the initial ones
	WindowsRaised                      // a visit filled its window and left messages waiting
	WindowsLoss                        // packets were lost
	WindowsSlow                        // a rotation took too long
	WindowsShorter                     // the waiting messages became shorter
)

// String is a short phrase for operators.
func (r WindowReason) String() string {
	return [...]string{
		WindowsGiven:   "as configured",
		WindowsStart:   "automatic: initial value",
		WindowsRaised:  "raised, because messages were waiting",
		WindowsLoss:    "lowered, because packets were lost",
		WindowsSlow:    "lowered, because token rotations were slow",
		WindowsShorter: "lowered, because the waiting messages are shorter than before",
	}[r]
}

// flow has the windows in force, in units. Config.Tune lets the personal window move between the configured one and
// Tune, or TuneLong for long messages. The accelerated window keeps its proportion. A visit that fills its window and
// leaves messages waiting raises them by a sixteenth. Much loss (lossShare) lowers them by a quarter. So does a
// rotation of a sixth of the token timeout, before it looks like a lost token. From 40 to 132 takes 23 full rotations.
// The global window stays at Config.TuneGlobal at all members. Otherwise, members with larger windows would leave no
// room to the others.
//
// Each member tunes alone, by the tokens that it sees. A member in between may have removed requests. Different windows
// meet again at the upper limit, where the first ones wait for the others.
type flow struct {
	personal, global, accelerated int

	reason  WindowReason
	pause   int           // visits until windows may shrink again: packets of the larger window are under way
	visited time.Duration // time of the last visit
	loss    bool          // the token arrived with many requests
	lowered bool          // loss or a slow rotation has lowered the windows of this ring

	throttled bool // see Throttle
}

// lossShare is the part of a rotation's packets that must be lost before windows shrink: a sixteenth. A full buffer
// loses more. A bad line usually loses less, and smaller windows do not help it.
const lossShare = 16

// muchLost reports whether a token requests a large part of the packets after position since.
func muchLost(t *packet.Token, since seq.Num) bool {
	asked := uint64(0)
	for _, r := range t.RTR {
		asked += uint64(r.Count)
	}
	return asked*lossShare > uint64(t.Seq-since)
}

// startWindows puts the configured windows in force. Tuned ones stay as far as the configuration allows.
func (m *Machine) startWindows() {
	c, f := &m.cfg, &m.flow
	if c.Tune == 0 {
		f.personal, f.global, f.accelerated = c.PersonalWindow, c.GlobalWindow, c.AcceleratedWindow
		f.reason, f.pause = WindowsGiven, 0
		return
	}
	if f.reason == WindowsGiven {
		f.reason = WindowsStart
	}
	m.setWindows(f.personal)
}

// setWindows sets the personal window, and the others in proportion.
func (m *Machine) setWindows(personal int) {
	c, f := &m.cfg, &m.flow
	f.personal = min(max(personal, c.PersonalWindow), c.LargestWindow())
	f.global = c.TuneGlobal
	f.accelerated = c.AcceleratedWindow * f.personal / c.PersonalWindow
}

// tune adapts the windows after a visit. full says that messages wait because the window was full. idle says that the
// token may have been held. mean is the length of the waiting messages.
func (m *Machine) tune(now time.Duration, full, idle bool, mean int) {
	f := &m.flow
	if m.cfg.Tune == 0 || m.phase != Operational {
		return
	}
	rotation := now - f.visited
	if f.visited == 0 {
		rotation = 0
	}
	f.visited = now
	distance := m.distance()
	rotation -= distance // smaller windows cannot shorten this part
	// While the token travels, hosts and links have nothing to do. So they get more time where the timeout allows it.
	timeout := m.unloadedTimeout()
	rotation -= min(m.cfg.Rotation, timeout/12)
	top := max(m.cfg.top(mean), m.cfg.topAt(distance))
	f.pause = max(f.pause-1, 0)
	slow := rotation >= timeout/6 && !idle
	switch {
	case f.loss || slow:
		if f.pause > 0 || f.personal == m.cfg.PersonalWindow {
			return
		}
		m.setWindows(f.personal * 3 / 4)
		f.pause, f.reason, f.lowered = 3, WindowsLoss, true
		if !f.loss {
			f.reason = WindowsSlow
		}
	case full && f.personal > top: // the waiting messages became shorter
		m.setWindows(top)
		f.reason = WindowsShorter
	case full && f.pause == 0 && f.personal < top && rotation < timeout/12:
		step := f.personal / 16
		if distance > 0 && !f.lowered {
			step = f.personal / quickStep
		}
		m.setWindows(min(f.personal+max(step, 1), top))
		f.reason = WindowsRaised
	}
}

// LargestWindow is the largest tuned personal window for any messages and any distance.
//
// The global window and the gap do not grow with the distance. They bound the memory, and a larger gap would starve
// members of older releases, which send nothing beyond their own.
func (c *Config) LargestWindow() int { return max(c.TuneLong, c.TuneGlobal/2) }

// topAt is the largest personal window for a distance.
func (c *Config) topAt(distance time.Duration) int {
	return int(min(int64(c.Tune)*int64(distance)/int64(tuneRotation), int64(c.LargestWindow())))
}

// WindowScale is the factor by which the distance raises the largest personal window, rounded up: 1 to 4 by default.
func (m *Machine) WindowScale() int {
	distance := m.distance()
	if m.cfg.Tune == 0 || distance <= tuneRotation {
		return 1
	}
	return (m.cfg.topAt(distance) + m.cfg.Tune - 1) / m.cfg.Tune
}

// top is the largest personal window for messages of so many bytes.
func (c *Config) top(mean int) int {
	return min(max(c.Tune, longMessages*mean/c.PacketBytes), c.TuneLong)
}
