// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// sharedLock is the map of the lock that all lockers take.
const sharedLock = "lock:row"

// locker is a program that takes a lock. It ties an entry of a map to its session. The lowest version holds the lock,
// for as long as KEPT says by the clock of the program. It implements section 7 of evensong-protocol.
type locker struct {
	r       *rand.Rand
	c       *client
	conn    *conn
	name    string
	rate    int64       // by how many per mille its clock is faster than the slowest one
	wants   func() bool // whether it takes or keeps the lock
	holding func()      // called after each action while it holds the lock
	terms   frame.NativeTermsInfo
	paused  bool
	inbox   []func() // events during the pause

	began, position uint64 // of the data, and newest position seen
	commits         bool
	id, client      uint64 // registration
	last            uint64 // number of the last operation
	open            []update.Write
	mine            uint64 // version of its entry; zero: it has none
	copy, shown     map[string]uint64
	whole           bool // copy is; then it is shown

	request uint32
	asked   time.Duration // when the last KEEP was sent
	until   time.Duration // the session holds

	token uint64 // of the last time that it held the lock; its owner may set it
}

// connect lets the client of the program use the data.
func (p *locker) connect() {
	p.c.native = &nativeState{}
	p.c.data = func(t frame.NativeType, body []byte) frame.NativeFault {
		conn, body := p.c.conn, bytes.Clone(body)
		p.do(func() {
			if conn == p.conn {
				p.frame(t, body)
			}
		})
		return frame.NativeFine
	}
}

// forget drops all that the program knows about the data, and continues with the data of an epoch.
func (p *locker) forget(epoch uint64) {
	terms := p.terms
	*p = locker{r: p.r, c: p.c, conn: p.conn, name: p.name, rate: p.rate, wants: p.wants, holding: p.holding}
	p.began = epoch
	p.terms = terms
}

func (p *locker) clock() time.Duration { return p.c.w.now * time.Duration(1000+p.rate) / 1000 }

// holds reports whether the program believes that it holds the lock.
func (p *locker) holds() bool {
	if p.mine == 0 || p.shown[p.name] != p.mine || p.clock() >= p.until {
		return false
	}
	for _, version := range p.shown {
		if version != 0 && version < p.mine {
			return false
		}
	}
	return true
}

// do performs an action of the program, after its pause if there is one.
func (p *locker) do(what func()) {
	if p.paused {
		p.inbox = append(p.inbox, what)
		return
	}
	if p.c.state != clientOpen || p.c.conn != p.conn {
		p.conn, p.commits, p.whole, p.copy = nil, false, false, nil
		if p.c.state != clientOpen {
			return
		}
		p.conn = p.c.conn
	}
	what()
	if p.holds() {
		p.holding()
	}
}

// frame takes a frame about data.
func (p *locker) frame(t frame.NativeType, body []byte) {
	switch t {
	case frame.NativeData:
		d, _ := frame.ParseNativeData(body)
		if d.Epoch != 0 && d.Epoch != p.began {
			p.forget(d.Epoch)
		}
		if p.commits = d.Epoch != 0 && d.Flags&frame.NativeDataCommits != 0; !p.commits {
			return
		}
		if p.copy == nil {
			p.copy = map[string]uint64{}
			p.sendTerms()
			p.c.push(frame.AppendNativeOpen(nil, &frame.NativeOpenInfo{
				Copy: 1, Kind: uint8(update.Map), Epoch: p.began, Position: p.position,
				Space: []byte("main"), Object: []byte(sharedLock),
			}))
		}
		p.send()
		p.keep()
	case frame.NativeAnswer:
		a, _ := frame.ParseNativeAnswer(body)
		p.answer(&a)
	case frame.NativeCopy:
		c, _ := frame.ParseNativeCopy(body)
		if c.Flags&frame.NativeCopyFirst != 0 {
			p.copy, p.whole = map[string]uint64{}, false
		}
		for e := range c.Entries.All() {
			p.copy[string(e.Key)] = max(p.copy[string(e.Key)], e.Version)
		}
		p.position = max(p.position, c.Position)
		if c.Flags&frame.NativeCopyLast == 0 {
			p.c.push(frame.AppendNativeMore(nil, 1))
			return
		}
		p.whole, p.shown = true, p.copy
	case frame.NativeChange:
		i, _ := frame.ParseNativeChange(body)
		p.position = max(p.position, i.Position)
		for c := range i.Changes.All() {
			if p.copy[string(c.Key)] = c.Position; c.Deleted {
				delete(p.copy, string(c.Key))
			}
		}
	case frame.NativeKept:
		k, _ := frame.ParseNativeKept(body)
		switch {
		case k.Request != p.request:
		case k.Time == 0:
			p.register()
		case p.clock() < p.until || p.whole: // the session may have ended in between, and only a new copy shows that
			p.until = max(p.until, p.asked+time.Duration(k.Time)*time.Millisecond)
		}
	default:
	}
}

// sendTerms asks for a short lease, or for the release on exit, if the program wants them.
func (p *locker) sendTerms() {
	if p.terms == (frame.NativeTermsInfo{}) {
		return
	}
	if n, ok := p.conn.h.node.(present); ok && p.terms.OnExit && p.conn.life == p.conn.h.life {
		n.HandleProcess(p.conn.id, "")
	}
	p.c.push(frame.AppendNativeTerms(nil, p.terms))
}

// register begins with a new registration.
func (p *locker) register() {
	p.id, p.client, p.last, p.open, p.mine, p.until = p.r.Uint64(), 0, 0, nil, 0, 0
	p.send()
}

// send sends a request without an answer.
func (p *locker) send() {
	o := update.Operation{Client: update.Registration(p.client), Number: p.last, Confirmed: p.last - 1, Space: "main"}
	switch {
	case !p.commits:
	case p.id == 0:
		p.register()
	case p.client == 0:
		p.c.push(frame.AppendNativeUpdate(nil, 0, update.AppendRegister(nil, p.id)))
	case p.open != nil:
		p.c.push(frame.AppendNativeUpdate(nil, 0, o.AppendTransact(nil, nil, p.open)))
	}
}

func (p *locker) answer(a *frame.NativeAnswerInfo) {
	switch {
	case a.Number == 0 && a.Version == p.id:
		p.client = a.Client
	case a.Client != p.client || a.Number != p.last || p.open == nil || update.Outcome(a.Outcome) == update.Early:
	case update.Outcome(a.Outcome) == update.Gone:
		p.register()
	default:
		if p.open[0].Do == update.WriteEphemeral {
			p.mine = a.Version
		}
		p.open = nil
	}
}

// keep requests the remaining time of the session.
func (p *locker) keep() {
	if p.client != 0 && p.commits && (p.mine != 0 || p.open != nil) {
		p.request++
		p.asked = p.clock()
		p.c.push(frame.AppendNativeKeep(nil, p.request, p.client))
	}
}

// act takes the lock, or releases it.
func (p *locker) act() {
	if p.mine != 0 && p.whole && p.copy[p.name] != p.mine {
		p.mine = 0 // its session has ended
	}
	if p.clock() >= p.asked+cmp.Or(time.Duration(p.terms.LeaseMillis)*time.Millisecond/6, time.Second) {
		p.keep()
	}
	if !p.commits || p.client == 0 || p.open != nil || p.wants() == (p.mine != 0) {
		return
	}
	w := update.Write{Do: update.WriteEphemeral, Kind: update.Map, Object: sharedLock, Key: p.name}
	if p.mine != 0 {
		w.Do, p.mine = update.WriteDelete, 0
	}
	p.last++
	p.open = []update.Write{w}
	p.send()
	if p.asked == 0 {
		p.keep()
	}
}
