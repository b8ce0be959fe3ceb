// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"slices"
	"time"
)

// rest lets the programs send only what the test asks for, and returns the end of that.
func (s *site) rest() (end func()) {
	s.converge()
	s.calm, s.scripted = false, true
	return func() {
		s.heal()
		s.converge()
		s.scripted = false
	}
}

func (s *site) shuffledHosts() []string {
	order := slices.Clone(hosts)
	s.Rand.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	return order
}

func (s *site) awaitView(host string, together ...string) {
	size := 0
	for _, h := range together {
		size += len(s.at(h))
	}
	s.until("the view of "+host, func() bool {
		return !slices.ContainsFunc(s.at(host), func(p *program) bool { return !p.serves || len(p.view.Members) != size })
	})
}

// write lets a program make updates, and returns them when it has applied them.
func (s *site) write(p *program, updates int) []entry {
	before := len(p.state.Entries)
	p.burst = updates
	s.until("the updates of "+p.name, func() bool { return len(p.state.Entries) >= before+updates })
	return slices.Clone(p.state.Entries[before:])
}

func (s *site) checkKept(rule string, updates []entry) {
	if n := len(missing(ledger{Entries: updates}, s.programs[0].state)); n > 0 {
		s.t.Fatalf("%s: the merge has discarded %d of %d updates", rule, n, len(updates))
	}
}

// restartDuringTransfer restarts the only side with updates while it keeps sending, at any step of a merge. Its
// programs bring their states, but lose their queues.
func (s *site) restartDuringTransfer() {
	end := s.rest()
	host := s.shuffledHosts()[0]
	s.split(host)
	s.awaitView(host, host)
	s.until("the partition", func() bool { return !slices.ContainsFunc(s.programs, s.seesAll) })
	writer := s.at(host)[0]
	rows := s.write(writer, 20)
	for _, p := range s.at(host) {
		p.saveTime, p.lag = 3*time.Second, 200*time.Millisecond
	}
	writer.paced = true
	s.heal()
	s.until("the merge", func() bool { return slices.ContainsFunc(s.programs, s.seesAll) })
	s.sleep(s.UpTo(10 * time.Millisecond << s.Rand.IntN(9)))
	writer.paced = false
	for _, p := range s.at(host) {
		p.saveTime, p.lag = 0, 0
		p.restart()
	}
	end()
	s.checkKept("SURVIVES", rows)
	s.Count("restarts during a transfer")
}

func (s *site) seesAll(p *program) bool { return len(p.view.Members) == len(s.programs) }

// splitThreeWays cuts off a host with an update in flight. The others make updates under the primary mark, and then
// lose each other too.
func (s *site) splitThreeWays() {
	end := s.rest()
	h := s.shuffledHosts()
	s.at(h[0])[0].burst = 3
	s.until("the first update", func() bool { return s.at(h[0])[0].burst < 3 })
	s.split(h[0])
	s.awaitView(h[1], h[1:]...)
	s.until("the primary mark", func() bool { return s.at(h[1])[0].isPrimary })
	s.sleep(time.Second)
	rows := s.write(s.at(h[1])[0], 20)
	s.sleep(time.Second)
	for _, host := range h[1:] {
		s.at(host)[0].burst = 1
	}
	s.until("the last update", func() bool { return s.at(h[1])[0].burst+s.at(h[2])[0].burst < 2 })
	s.split(hosts...)
	for _, host := range h {
		s.awaitView(host, host)
	}
	s.sleep(3 * time.Second)
	for _, host := range h {
		s.write(s.at(host)[0], s.Rand.IntN(2)) // without the mark
	}
	end()
	s.checkKept("PRIMARY", rows)
	s.Count("three-way partitions")
}

// bootWithLateNetwork restarts a host whose network comes up late. Its programs begin a second origin, and both sides
// make updates.
func (s *site) bootWithLateNetwork() {
	end := s.rest()
	h := s.shuffledHosts()
	s.wait(func() { s.CutPower(s.Host(h[0])) })
	s.split(h[0])
	s.awaitView(h[1], h[1:]...)
	rows := s.write(s.at(h[1])[0], 1+s.Rand.IntN(3))
	s.sleep(2 * time.Second)
	s.wait(func() { s.StartDaemon(s.Host(h[0])) })
	s.startPrograms(h[0])
	s.awaitView(h[0], h[0])
	s.write(s.at(h[0])[0], 1+s.Rand.IntN(6))
	end()
	s.checkKept("SURVIVES", rows)
	s.Count("boots with a late network")
}
