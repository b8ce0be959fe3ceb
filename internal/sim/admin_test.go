// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"evensong/internal/proto/node"
)

// letters are messages between admin planes. Rule ADMIN: a message arrives at its daemon, from its sender, once at
// most.
type letters struct {
	w       *World
	r       *rand.Rand
	last    int
	open    map[string]string // receiver by the text of a message
	arrived int
}

// send sends a message from one daemon to another one, and reports whether it is on its way.
func (l *letters) send(from, to *host) bool {
	from.deliver()
	n, ok := from.node.(present)
	if !ok || from.paused || l.w.failure != nil {
		return false
	}
	l.last++
	text := fmt.Sprintf("%s %d", from.name, l.last)
	l.open[text] = to.name
	reach := n.SendAdmin(from.clock(), to.name, []byte(text), &from.fx)
	from.perform()
	return reach == node.AdminReached
}

// receive checks a message.
func (l *letters) receive(h *host, m *node.AdminMessage) {
	var from string
	var number int
	_, err := fmt.Sscan(string(m.Body), &from, &number)
	if to := l.open[string(m.Body)]; err != nil || to != h.name || from != m.From {
		l.w.fail("ADMIN", "%s gets %q from %s; it was for %q", h.name, m.Body, m.From, to)
	}
	delete(l.open, string(m.Body))
	l.arrived++
}

// runLetters runs one schedule in which admin planes send messages. It returns how many arrived.
func runLetters(seed uint64) (arrived int, bad string) {
	r := rand.New(rand.NewPCG(seed, 0xad31))
	p := mustProfile(linearProfiles[seed%uint64(len(linearProfiles))])
	p.clients, p.messages = [2]int{2, 4}, [2]int{10, 20}
	w := newWorld(seed)
	end := w.build(&p)
	l := &letters{w: w, r: r, open: map[string]string{}}
	w.letter = l.receive
	anyHost := func() *host { return w.hosts[r.IntN(len(w.hosts))] }
	for range 300 {
		w.at(time.Duration(r.Int64N(int64(end))), func() { l.send(anyHost(), anyHost()) })
	}
	w.endFaults(end)
	sent := 0
	l.arrived, arrived = 0, l.arrived
	for _, from := range w.hosts { // all faults are over
		for _, to := range w.hosts {
			if l.send(from, to) {
				sent++
			}
		}
	}
	w.runUntil(w.now + 4*w.ring.TokenTimeout)
	if w.failure != nil {
		return arrived, w.failure.String()
	}
	if l.arrived < sent {
		return arrived, fmt.Sprintf("ADMIN: only %d of %d messages have arrived at the end", l.arrived, sent)
	}
	return arrived + sent, ""
}

// TestAdminMessages sends messages between the admin planes of daemons, with faults.
func TestAdminMessages(t *testing.T) { eachCounting(t, 4, 10, 500, "messages", runLetters) }
