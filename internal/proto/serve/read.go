// SPDX-License-Identifier: Apache-2.0

package serve

import (
	"slices"

	"evensong/internal/proto/frame"
)

// read is a request for the newest state, from a session with copies.
type read struct {
	session *session
	request uint32
}

// readAt is a read that must see all entries before a position.
type readAt struct {
	read
	position uint64
}

// ask asks which entries the reads that wait must see, unless such a question is under way.
func (m *Machine) ask(fx *Effects) {
	if len(m.reads) == 0 || m.question != 0 {
		return
	}
	m.questions++
	m.question = m.questions
	m.asked, m.reads = m.reads, nil
	fx.Finds = append(fx.Finds, m.question)
}

// askAgain begins a new configuration. A question may be lost with the last one. Updates before the positions that were
// found may never commit, so their reads need others.
func (m *Machine) askAgain(fx *Effects) {
	for _, r := range m.found {
		m.reads = append(m.reads, r.read)
	}
	m.found = nil
	if m.status.Commits && m.question != 0 {
		fx.Finds = append(fx.Finds, m.question)
	}
	m.ask(fx)
}

// takeFound takes the answer to a question.
func (m *Machine) takeFound(in *Input, fx *Effects) {
	if in.Number != m.question {
		m.gateway.HandleFound(in.Now, in.Number, in.Position, fx)
		return
	}
	for _, r := range m.asked {
		m.found = append(m.found, readAt{r, in.Position})
	}
	m.question, m.asked = 0, nil
	m.answerFound()
	m.ask(fx)
}

// answerFound answers the reads whose positions the state has reached.
func (m *Machine) answerFound() {
	n := 0
	for ; n < len(m.found) && m.state != nil && m.found[n].position <= m.state.Index(); n++ {
		r := m.found[n]
		r.session.reads--
		m.enqueue(r.session, func(b []byte) []byte {
			return frame.AppendNativeReady(b, frame.NativeReadyInfo{Request: r.request, Position: m.state.At()})
		})
	}
	m.found = slices.Delete(m.found, 0, n)
}
