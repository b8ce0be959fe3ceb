// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// A replica fetches its download in batches of parts, one request at a time. The parts share the ring with updates,
// and go first at their donor. So while updates come, the replica pauses after each batch. Without
// evs.FeatureDataRecovery, it asks for single parts and does not pause.

const (
	copyBytes = 128 << 10 // of a log or snapshot in one part
	maxBatch  = 16        // parts
	// batchTime is how long a batch should take at most, because the clients of the donor wait meanwhile.
	batchTime = 150 * time.Millisecond
	// batchRotations takes its place between distant daemons, where a single rotation can take longer.
	batchRotations = 3
	maxPause       = time.Second

	// The time for updates alone, in multiples of the time for parts. So a voter's copy takes at most half of the
	// ring's time, and another copy a fifth.
	voterPause = 1
	otherPause = 4
)

// fetching is the state of the requests in the present configuration.
type fetching struct {
	active  bool            // the replica downloads the chosen log
	anew    bool            // it keeps nothing of its own log
	kept    update.Position // otherwise the entries before this position
	restart bool            // see RestartDownload

	donor    string   // the member that got the last request
	answered bool     // the donor has given a part of its snapshot
	tried    []string // donors that could not go on with the present snapshot

	until       update.Position // end of the entries that the last request has asked for
	asked       int             // number of parts in that request
	askedAt     time.Duration
	received    int           // number of parts that have arrived for it
	firstAt     time.Duration // when the first of them came
	partBytes   int           // of these parts
	updateBytes int           // delivered meanwhile
	busy        bool          // an update was delivered since the previous batch
	nextAt      time.Duration // when the pause ends; zero: there is none
}

// nextRequest describes the first piece that the replica lacks.
func (m *Machine) nextRequest() message {
	d := &m.download
	from, until, _ := m.firstGap()
	request := message{kind: kindWant, ring: m.ring, from: from, until: until, parts: 1}
	if d.snapshot != nil && !d.hasSnapshot() {
		request.snapshot = d.snapshot.At
		request.offset = uint64(d.snapshot.Length)
		request.checksum = d.checksum
	}
	return request
}

// fetch asks a donor for the next batch.
func (m *Machine) fetch(fx *Effects) {
	f := &m.fetching
	d := &m.download
	if f.restart {
		f.restart = false
		d.snapshot = nil
		d.runs = nil
	}
	request := m.nextRequest()
	if f.donor == "" {
		f.donor = m.chooseDonor(&request)
	}
	request.to = f.donor
	if m.recovery {
		request.kind = kindFetch
		request.parts = max(d.batch, 1)
		request.verify = !f.answered
	}
	f.until = request.until
	f.asked = request.parts
	f.received = 0
	f.askedAt = m.now
	f.partBytes = 0
	f.updateBytes = 0
	fx.send(evs.Agreed, appendFetch(nil, &request))
}

// chooseDonor returns the member that can answer a request with the fewest bytes; empty: all are tried.
func (m *Machine) chooseDonor(request *message) string {
	if m.chosen != "" {
		return m.chosen
	}
	var donors []*logSummary
	for i := range m.states {
		s := &m.states[i]
		if m.canGive(s, request) && !slices.Contains(m.fetching.tried, s.Name) {
			donors = append(donors, s)
		}
	}
	if len(donors) == 0 {
		return ""
	}
	// Each preference counts only if it leaves a donor.
	prefer := func(is func(s *logSummary) bool) {
		if slices.ContainsFunc(donors, is) {
			donors = slices.DeleteFunc(donors, func(s *logSummary) bool { return !is(s) })
		}
	}
	if m.recovery {
		prefer(func(s *logSummary) bool { return request.offset > 0 && s.base == request.snapshot })
		prefer(func(s *logSummary) bool { return s.base <= request.from })
		prefer(func(s *logSummary) bool { return m.best.List.HasName(s.Name) })
	}
	return donors[slices.Index(m.members, m.cfg.Me)%len(donors)].Name
}

// canGive reports whether a member has the chosen log. A member that lacks only its end also counts if it has the
// snapshot of a request. It answers when it has fetched that end, from a member with a longer log.
func (m *Machine) canGive(s *logSummary, request *message) bool {
	if !s.HasLog || s.Health == Damaged || s.LastTerm != m.best.LastTerm {
		return false
	}
	continues := m.recovery && request.offset > 0 && s.base == request.snapshot
	keepsLog := s.Epoch == m.nextEpoch && s.Length < m.best.Length
	givesLater := continues && keepsLog && s.Name != m.cfg.Me
	return s.Length == m.best.Length || givesLater
}

// tryNextDonor is called when the donor offers another snapshot than the present one. It asks a donor that may still
// have that one, and reports whether there is any. So a copy also leaves a donor that is short of disk or memory.
func (m *Machine) tryNextDonor(fx *Effects) bool {
	f := &m.fetching
	if !m.recovery || m.chosen != "" || m.download.snapshot == nil {
		return false
	}
	f.tried = append(f.tried, f.donor)
	request := m.nextRequest()
	next := m.chooseDonor(&request)
	if next == "" {
		f.tried = nil
		return false
	}
	f.donor = next
	f.answered = false
	m.fetch(fx)
	return true
}

// noteUpdate counts an update that the order delivers during the download.
func (f *fetching) noteUpdate(bytes int) {
	f.updateBytes += bytes
	f.busy = true
}

// notePart counts a part. last says that the donor has nothing more for this request.
func (m *Machine) notePart(bytes int, last bool, fx *Effects) {
	f := &m.fetching
	f.partBytes += bytes
	f.received++
	if f.received == 1 {
		f.firstAt = m.now
	}
	f.answered = m.download.snapshot != nil
	from, until, _ := m.firstGap()
	switch {
	case from == until:
		m.adopt(fx)
	case !last && f.received < f.asked:
	case m.recovery:
		m.endBatch(fx)
	default:
		m.fetch(fx)
	}
}

// endBatch adapts the size of batches to the link, and asks for the next one after the pause.
func (m *Machine) endBatch(fx *Effects) {
	f := &m.fetching
	d := &m.download
	took := m.now - f.askedAt
	// The request and the first part each wait for the token, whatever the size of the batch.
	sending := took - 2*m.rotation()
	limit := max(batchTime, batchRotations*m.rotation())
	switch {
	case sending > limit:
		d.batch /= 2
	case sending < limit/2:
		d.batch = min(2*max(d.batch, 1), maxBatch)
	}
	pause := m.pauseAfter(took)
	f.busy = false
	if pause > 0 {
		f.nextAt = m.now + pause
	} else {
		m.fetch(fx)
	}
}

// pauseAfter returns the pause after a batch. It depends on the time for which the parts have occupied the ring.
// Updates that got through beside them shorten it.
func (m *Machine) pauseAfter(took time.Duration) time.Duration {
	f := &m.fetching
	if !f.busy {
		return 0
	}
	factor := float64(otherPause)
	if m.best.List.HasName(m.cfg.Me) || slices.Contains(m.cfg.Voters, m.cfg.Me) {
		factor = voterPause
	}
	factor -= float64(f.updateBytes) / float64(cmp.Or(f.partBytes, 1))
	occupied := took / 2
	if f.received > 1 {
		parts := time.Duration(f.received)
		occupied = min((m.now-f.firstAt)*parts/(parts-1), took)
	}
	return min(time.Duration(float64(occupied)*factor), maxPause)
}

// advanceFetching ends the pause when it is due.
func (m *Machine) advanceFetching(fx *Effects) {
	due := m.fetching.nextAt
	if due == 0 || due > m.now {
		return
	}
	m.fetching.nextAt = 0
	if m.state == StateCopying {
		m.fetch(fx)
	}
}
