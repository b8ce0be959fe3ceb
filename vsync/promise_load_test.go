// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"encoding/binary"
	"errors"
	"time"

	"evensong/vsync"
)

// The byte after the number says what an update is.
const (
	kindAt   = 8
	isRow    = 1 // all programs answer it
	isAnswer = 2
)

// answer sends from Apply. Answers have their own numbers, because the program's goroutine sends at the same time.
func (p *program) answer() {
	s := p.s
	if s.answerBytes == 0 || !p.serves {
		return
	}
	data := make([]byte, s.answerBytes)
	data[kindAt] = isAnswer
	p.answers++
	binary.BigEndian.PutUint64(data, uint64(p.answers))
	s.basis[entry{Sender: p.name + " answers", Number: p.answers}] = p.state.Entries
	var err error
	begin, session := time.Now(), p.session
	p.busy = true
	s.wait(func() { err = session.Send(p.ctx, "g", data) })
	p.busy, s.longestAnswer = false, max(s.longestAnswer, time.Since(begin))
	s.Count("answers")
	if errors.Is(err, vsync.ErrStalled) {
		s.Count("refused answers")
		if s.longest <= time.Second && !s.overloaded {
			s.t.Errorf("ANSWERS: %s: %v", p.name, err)
		}
	}
}

// replace ends a program, and starts one without a state.
func (s *site) replace(p *program) {
	s.kill(p)
	s.start(p.host)
}

// loadWithAnswers lets all programs answer the rows of some loaders, with factor times a row's bytes in total. One
// program is slow, and another one joins.
func (s *site) loadWithAnswers(factor int) {
	s.converge()
	s.calm, s.sheltered = false, true
	s.overloaded = factor > 16
	s.rowBytes = 16 << s.Rand.IntN(8)
	s.answerBytes, s.longestAnswer = max(factor*(s.rowBytes+256)/len(s.programs)-256, kindAt+1), 0
	s.programs[0].rowTime = 100 * time.Millisecond
	loaders := s.programs[:1+s.Rand.IntN(3)]
	for _, p := range loaders {
		p.bulk = 3 * budgetBytes / factor / (s.rowBytes + 256) / len(loaders)
	}
	s.sleep(s.UpTo(3 * time.Second))
	s.replace(s.programs[1+s.Rand.IntN(len(s.programs)-1)])
	s.sleep(10 * time.Second)
	s.programs[0].rowTime = 0
	s.sleep(10 * time.Second)
	s.converge()
	s.checkNothingLost()
	if s.longestAnswer > 5*time.Second {
		s.t.Errorf("ANSWERS: a callback waits for %v", s.longestAnswer)
	}
	s.answerBytes, s.rowBytes = 0, bulkBytes
	s.overloaded = false
}

// joinOnNarrowLink measures how long a join takes beside bulk loads. Other senders pause for no longer than that.
func (s *site) joinOnNarrowLink() {
	s.setBandwidth(narrowBits << s.Rand.IntN(3)) // from the start; TestJoinOnNarrowLink has links that narrow later
	s.populate()
	s.calm, s.sheltered = false, false
	s.hasSplit = false
	for _, p := range s.programs[:1+s.Rand.IntN(3)] {
		p.bulk = 1000
	}
	s.sleep(s.UpTo(20 * time.Millisecond << s.Rand.IntN(11)))
	s.start(hosts[s.Rand.IntN(len(hosts))])
	joiner, begin := s.programs[len(s.programs)-1], time.Now()
	for joiner.view == nil {
		s.sleep(100 * time.Millisecond)
		if time.Since(begin) > 5*time.Second {
			s.t.Fatal("LINK: a view change takes more than 5 s")
		}
	}
	s.converge()
	if s.hasSplit { // the daemons exclude one that answers late
		s.Count("partitions by a full link")
	} else {
		s.checkNothingLost()
	}
	s.Count("joins on a narrow link")
}
