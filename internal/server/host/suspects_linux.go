// SPDX-License-Identifier: Apache-2.0

package host

import (
	"log/slog"
	"time"

	"golang.org/x/sys/unix"
)

// suspectSilence is the least time without an acknowledgment after which the host of a suspect counts as cut off.
const suspectSilence = time.Second

// markSuspect implements shell.
func (l *epollLoop) markSuspect(id uint64) { l.suspects = append(l.suspects, id) }

// checkSuspects closes the connections of clients whose leases have run out, if their hosts do not answer. Their locks
// then pass on. The host of a program that merely hangs still acknowledges, so that program has more time.
func (l *epollLoop) checkSuspects() {
	for len(l.suspects) > 0 { // the end of a session can add others
		c := l.sessions[l.suspects[0]]
		l.suspects = l.suspects[1:]
		if c == nil || c.state != clientOpen || c.local {
			continue
		}
		if i := c.tcpInfo(); i != nil && isCutOff(i) {
			l.timedOut(c, i)
		}
	}
}

// isCutOff reports whether the system has repeated bytes or probes in vain.
func isCutOff(i *unix.TCPInfo) bool {
	unanswered := i.Retransmits > 0 && i.Last_data_sent < i.Last_ack_recv || i.Probes > 1
	return unanswered && time.Duration(i.Last_ack_recv)*time.Millisecond >= suspectSilence
}

// timedOut ends the session of a client whose host does not answer.
func (l *epollLoop) timedOut(c *client, i *unix.TCPInfo) {
	l.note(slog.LevelInfo, "client timed out: its host has stopped acknowledging data",
		slog.Uint64("session", c.id), slog.Duration("for", time.Duration(i.Last_ack_recv)*time.Millisecond))
	l.lost(c)
}
