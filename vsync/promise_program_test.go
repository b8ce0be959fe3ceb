// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"evensong/client"
	"evensong/internal/testing/scenario"
	"evensong/vsync"
)

const (
	budgetBytes = 1 << 20
	bulkBytes   = 16 << 10
)

// A program is one process of a site. Its callbacks hold the mutex of the world, except while they take time.
type program struct {
	s       *site
	host    string
	rnd     *rand.Rand
	ctx     context.Context
	cancel  context.CancelFunc
	history *vsync.History

	applyTime  time.Duration
	rowTime    time.Duration // is added for an update that the program answers
	answers    int
	heartbeats bool
	bulk       int  // the updates that it has yet to send without a pause
	hiccup     bool // the next callback takes long

	// A scripted site uses these settings.
	burst         int           // like bulk, with small updates
	paced         bool          // it sends an update every 20 ms
	saveTime, lag time.Duration // of Save and of Apply

	name    string
	session *vsync.Conn
	endRun  context.CancelFunc
	doomed  bool // the test has ended this session
	view    *vsync.View
	readyAt time.Time
	state   ledger
	before  *ledger // the replaced state, until its successor has caught up

	holds, serves, busy, sending bool
	told, logged, stalls         bool
	isPrimary                    bool
}

func (s *site) start(host string) {
	p := &program{s: s, host: host, rnd: rand.New(rand.NewPCG(s.Rand.Uint64(), 0)), history: new(vsync.History)}
	p.heartbeats = p.rnd.IntN(4) == 0
	p.applyTime = s.longest / 200 >> p.rnd.IntN(8)
	p.ctx, p.cancel = context.WithCancel(s.t.Context())
	s.programs = append(s.programs, p)
	go s.locked(func() {
		for p.ctx.Err() == nil {
			p.runSession()
			p.spend(time.Duration(p.rnd.Int64N(int64(2 * time.Second))))
		}
	})
}

func (s *site) kill(p *program) {
	s.programs = slices.DeleteFunc(s.programs, func(other *program) bool { return other == p })
	p.cancel()
	p.loseSession()
}

func (p *program) loseSession() {
	if p.session != nil {
		p.doomed = true
		p.s.wait(p.session.Abort)
	}
}

// restart ends Run at once. The program keeps its state, but not the queued updates.
func (p *program) restart() {
	p.doomed = true
	p.endRun()
}

func (p *program) runSession() {
	s := p.s
	var under *client.Conn
	var err error
	s.Count("sessions")
	name := client.WithName(fmt.Sprint("p", p.rnd.IntN(1e9)))
	p.doomed = false
	s.wait(func() {
		under, err = client.Dial(p.ctx, "evensong://", scenario.From(s.Host(p.host)), name, client.WithPrimary())
	})
	if err != nil {
		return
	}
	p.name = under.PrivateGroup()
	p.prepareState()
	session, err := vsync.Wrap(under, vsync.WithAutoFlush())
	noError(s.t, err)
	replica := p.replica()
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	p.session, p.endRun = session, cancel
	go s.locked(func() { p.send(ctx, session) })
	s.wait(func() { err = replica.Run(ctx, session, "g") })
	if p.ctx.Err() == nil {
		s.checkEnd(p, err)
	}
	p.serves, p.told = false, false
	p.session, p.before = nil, nil
}

// prepareState lets the program bring its state from memory or from disk, if it can.
func (p *program) prepareState() {
	switch {
	case !p.holds:
		p.holds, p.history = false, new(vsync.History)
		p.state = ledger{Origin: p.name, Padding: make([]byte, p.s.paddingBytes)}
		p.s.born[p.name] = time.Now()
	case p.rnd.IntN(3) == 0:
		stored, err := p.history.MarshalBinary()
		p.history = new(vsync.History)
		noError(p.s.t, errors.Join(err, p.history.UnmarshalBinary(stored)))
		p.s.Count("states from disk")
	default:
		p.s.Count("states from memory")
	}
}

func (p *program) send(ctx context.Context, session *vsync.Conn) {
	for n := uint64(1); ctx.Err() == nil; {
		size := p.s.rowBytes
		switch {
		case p.s.scripted:
			size = 8
			p.spend(20 * time.Millisecond)
			if ctx.Err() != nil || (p.burst == 0 && !p.paced) {
				continue
			}
			p.burst = max(p.burst-1, 0)
		case p.bulk == 0 || !p.serves || p.s.calm:
			size = 8
			p.spend(500 * time.Millisecond)
			if !p.heartbeats || !p.serves || p.s.calm || p.s.scripted {
				continue
			}
		}
		data := make([]byte, size)
		binary.BigEndian.PutUint64(data, n)
		if size > kindAt {
			data[kindAt] = isRow
		}
		p.s.basis[entry{Sender: p.name, Number: int(n)}] = p.state.Entries
		n++
		p.bulk, p.sending = max(p.bulk-1, 0), true
		var err error
		p.s.wait(func() { err = session.Send(ctx, "g", data) })
		p.sending = false
		if errors.Is(err, vsync.ErrStalled) {
			p.stalled("refused updates", err)
		}
	}
}

// stalled takes a consequence of a stall, which needs a long callback.
func (p *program) stalled(situation string, err error) {
	p.s.Count(situation)
	if p.s.longest <= time.Second && !p.s.overloaded {
		p.s.t.Errorf("LIVE: %s: %v", p.name, err)
	}
}

func (p *program) spend(d time.Duration) {
	p.s.wait(func() {
		select {
		case <-time.After(d):
		case <-p.ctx.Done():
		}
	})
}

// callback runs f after the usual time, or once in a number of calls after a long one.
func (p *program) callback(usual time.Duration, calls int, f func()) {
	p.s.locked(func() {
		if p.hiccup || p.rnd.IntN(calls) == 0 {
			usual, p.hiccup = time.Duration(p.rnd.Int64N(int64(p.s.longest)+1)), false
		}
		if usual > 0 && !p.s.calm && !p.s.scripted {
			p.busy, p.stalls = true, usual > p.applyTime
			p.spend(usual)
			p.busy, p.stalls = false, false
		}
		f()
	})
}

// Write receives the warnings of the program's log.
func (p *program) Write(line []byte) (int, error) {
	p.s.locked(func() { p.logged = p.logged || bytes.Contains(line, []byte("discards")) })
	return len(line), nil
}

func (p *program) replica() vsync.Replica {
	r := vsync.Replica{
		MaxBacklog: p.s.backlogBytes,
		History:    p.history,
		Logger:     slog.New(slog.NewTextHandler(p, nil)),
		Apply:      func(m *vsync.Message) { p.callback(p.applyTime, 1000, func() { p.apply(m) }) },
		Save: func(to io.Writer) (err error) {
			p.callback(0, 3, func() {
				p.spend(p.saveTime)
				err = gob.NewEncoder(to).Encode(p.state)
			})
			return err
		},
		Load: func(from io.Reader) (err error) {
			p.callback(0, 3, func() { err = p.load(from) })
			return err
		},
		Ready:         func() { p.callback(0, 20, p.ready) },
		Obsolete:      func(vsync.Candidate) { p.callback(0, 20, func() { p.serves = false }) },
		BeforeReplace: func(vsync.Candidate) { p.callback(0, 20, func() { p.told = true }) },
		Event:         func(ev vsync.Event) { p.callback(0, 200, func() { p.event(ev) }) },
		Warn:          func(err error) { p.s.locked(func() { p.warn(err) }) },
	}
	if p.rnd.IntN(3) == 0 {
		r.Summary = func() []byte {
			p.callback(0, 50, func() {})
			return nil
		}
		r.Choose = func([]vsync.Candidate) int { return 0 }
	}
	if p.s.followsViews {
		r.ApplyView = func(members []string) {
			p.callback(0, 200, func() { p.state.Views = crc32.ChecksumIEEE(fmt.Append(nil, p.state.Views, members)) })
		}
	}
	return r
}

func (p *program) apply(m *vsync.Message) {
	if m.Type != 0 {
		p.s.t.Errorf("ONCE: %s applies %v", p.name, m)
	}
	if p.lag > 0 {
		p.spend(p.lag)
	}
	e := entry{m.View, m.Sender, int(binary.BigEndian.Uint64(m.Data))}
	if len(m.Data) > kindAt && m.Data[kindAt] == isAnswer {
		e.Sender += " answers"
	}
	clear(m.Data[:8]) // the message belongs to the program
	p.state.Entries, p.s.applied[e] = append(p.state.Entries, e), true
	p.holds = true
	if p.serves && m.Sender == p.name && p.s.used[p.state.Origin].IsZero() {
		p.s.used[p.state.Origin] = p.readyAt
	}
	if len(m.Data) > kindAt && m.Data[kindAt] == isRow {
		if p.rowTime > 0 {
			p.spend(p.rowTime)
		}
		p.answer()
	}
}

func (p *program) load(from io.Reader) error {
	if p.holds && !p.told {
		p.s.t.Errorf("TOLD: %s loads without BeforeReplace", p.name)
	}
	if p.serves {
		p.s.t.Errorf("TOLD: %s loads without Obsolete", p.name)
	}
	if p.before != nil {
		p.s.checkReplacement(p, *p.before, p.logged)
	}
	if p.holds {
		p.before = new(p.state)
	}
	p.holds, p.told = true, false
	p.state = ledger{}
	return gob.NewDecoder(from).Decode(&p.state)
}

func (p *program) ready() {
	if p.before != nil {
		p.s.checkReplacement(p, *p.before, p.logged)
	}
	p.before, p.logged = nil, false
	p.holds, p.serves = true, true
	p.readyAt = time.Now()
}

func (p *program) event(ev vsync.Event) {
	switch ev := ev.(type) {
	case *vsync.View:
		p.view = ev
		p.s.hasSplit = p.s.hasSplit || ev.Cause == client.CausedByNetwork
	case *vsync.PrimaryChange:
		p.isPrimary = ev.Primary == client.PrimaryYes
	case *vsync.Message:
		p.s.t.Errorf("ONCE: %s receives %v", p.name, ev)
	case *vsync.Stuck:
		p.s.t.Errorf("SURVIVES: a callback delays a view: %v", ev)
	}
}

func (p *program) warn(err error) {
	switch {
	case errors.Is(err, vsync.ErrStalled):
		p.stalled("stalled holders", err)
	case errors.Is(err, vsync.ErrUpdatesMissing) && !p.s.sheltered:
		p.s.Count("states without their winner")
	case errors.Is(err, vsync.ErrBacklogFull), errors.Is(err, vsync.ErrTransferTimeout):
		p.stalled("repeated transfers", err)
	default:
		p.s.t.Errorf("LIVE: %s warns: %v", p.name, err)
	}
}
