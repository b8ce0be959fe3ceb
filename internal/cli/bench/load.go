// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/internal/cli/latency"
	"evensong/internal/cli/load"
)

const (
	typeData int16 = iota
	typeEnd        // ends a phase of a sender, and has the number of its last message; Agreed, so that it arrives last
)

// phase is the state of one load.
type phase struct {
	bench     *bench
	number    uint32
	service   client.Service
	bytes     int
	perSecond float64 // of all senders together; zero: by window

	begin    sync.Once
	begun    chan struct{} // closed when warm is valid
	warm     time.Duration // end of the time Config.Warm
	measure  sync.Once
	measured chan struct{} // closed when from is valid
	from     atomic.Int64  // start of the measurement, a time.Duration
	to       atomic.Int64  // its end, which can move forward

	measures []*measure // one for each session
	senders  []sender
}

// sender has the counters of a sender.
type sender struct {
	window *load.Window
	sent   uint64
	unsent uint64        // messages that were due but not sent
	first  time.Duration // time when the first of them was due
	_      [64]byte      // separates the cache lines of senders
}

// measure has the measurements of one receiver in a phase. The receiver owns it until done is closed, except for got.
type measure struct {
	got   []atomic.Uint64 // messages received from each sender
	seen  []uint64        // number of the last message from each sender
	lost  uint64
	order uint64 // digest of all messages in their order
	open  int    // senders that have not finished
	done  chan struct{}

	received uint64 // during the measurement
	times    *latency.Histogram
	series   series
}

func newPhase(b *bench, number int, service client.Service, bytes int, perSecond float64) *phase {
	p := &phase{bench: b, number: uint32(number), service: service, bytes: bytes, perSecond: perSecond,
		begun: make(chan struct{}), measured: make(chan struct{}), senders: make([]sender, b.Senders)}
	p.from.Store(math.MaxInt64)
	p.to.Store(math.MaxInt64)
	for i := range p.senders {
		p.senders[i].window = load.NewWindow(b.Window, b.Window/4) // waking up for each message would cost more than the message
	}
	for range b.sessions {
		p.measures = append(p.measures, &measure{got: make([]atomic.Uint64, b.Senders), seen: make([]uint64, b.Senders), open: b.Senders,
			done: make(chan struct{}), times: latency.New(), series: newSeries()})
	}
	return p
}

// beginNow starts the load. Each sender calls it before its first message. On a busy machine, all senders may wait for
// a processor for longer than a short load takes.
func (p *phase) beginNow() {
	p.begin.Do(func() {
		p.warm = p.bench.now() + p.bench.Warm
		close(p.begun)
	})
}

// measureFrom starts the measurement, the first time it is called. Senders call it with the time of a message, so at
// least this message counts, also on a busy machine.
func (p *phase) measureFrom(t time.Duration) {
	p.measure.Do(func() {
		p.to.Store(int64(t + p.bench.Time))
		p.from.Store(int64(t))
		close(p.measured)
	})
}

// String describes the load.
func (p *phase) String() string {
	if p.perSecond == 0 {
		return fmt.Sprintf("%v, %d bytes, at the highest rate", p.service, p.bytes)
	}
	return fmt.Sprintf("%v, %d bytes, %.0f messages/s", p.service, p.bytes, p.perSecond)
}

// received returns the number of messages that all receivers have.
func (p *phase) received() (n uint64) {
	for _, m := range p.measures {
		for i := range m.got {
			n += m.got[i].Load()
		}
	}
	return n
}

// slowest returns the number of messages from a sender that the slowest receiver has.
func (p *phase) slowest(sender int) uint64 {
	least := uint64(math.MaxUint64)
	for _, m := range p.measures {
		least = min(least, m.got[sender].Load())
	}
	return least
}

// session is one connection. It has a goroutine that receives, and during a phase perhaps one that sends.
type session struct {
	*bench
	load.Session
	index  int
	starts chan *phase // the next phase, before its first message
}

// send sends all messages of this session in a phase.
func (s *session) send(ctx context.Context, p *phase) error {
	data := make([]byte, p.bytes)
	copy(data[load.HeaderBytes:], "evensong bench")
	me := &p.senders[s.index]
	p.beginNow()
	var err error
	if p.perSecond > 0 {
		err = s.sendBySchedule(ctx, p, me, data)
	} else {
		err = s.sendByWindow(ctx, p, me, data)
	}
	if err != nil || ctx.Err() != nil {
		return err // the receiver reports the end of ctx
	}
	return s.multicast(ctx, p, client.Agreed, typeEnd, data[:load.HeaderBytes], me.sent, 0)
}

func (s *session) multicast(ctx context.Context, p *phase, service client.Service, t int16, data []byte, number uint64, when time.Duration) error {
	load.Header{Sender: uint32(s.index), Phase: p.number, Number: number, When: when}.Put(data)
	err := s.Conn.Multicast(ctx, service, t, data, s.groups[number%uint64(len(s.groups))])
	if err != nil && ctx.Err() != nil {
		return nil
	}
	return err
}

// sendByWindow keeps a window of messages ahead of the slowest receiver.
func (s *session) sendByWindow(ctx context.Context, p *phase, me *sender, data []byte) error {
	return me.window.Send(ctx, func() uint64 { return p.slowest(s.index) }, func(n uint64) error {
		now := s.now()
		if now >= p.warm {
			p.measureFrom(now)
		}
		if int64(now) >= p.to.Load() {
			return load.ErrDone
		}
		me.sent = n
		return s.multicast(ctx, p, p.service, typeData, data, n, now)
	})
}

// sendBySchedule sends each message when it is due, without waiting for receivers. Latencies of late messages count
// from the time when they were due. After twice the time of the measurement, it gives up and counts the remaining
// messages.
func (s *session) sendBySchedule(ctx context.Context, p *phase, me *sender, data []byte) error {
	each := p.perSecond / float64(len(p.senders))
	p.measureFrom(p.warm) // late messages count, too
	// The senders take turns. The first one has a message due at the start of the measurement, so that a short one has
	// a message, too.
	first := p.warm + load.Offset(float64(s.index), p.perSecond) - load.Offset(math.Floor(s.Warm.Seconds()*each), each)
	ended := func(due time.Time) bool { return int64(due.Sub(s.start)) >= p.to.Load() || ctx.Err() != nil }
	return load.Schedule(ended, s.start.Add(first), each, func(at time.Time) error {
		due, to := at.Sub(s.start), time.Duration(p.to.Load())
		if s.now() > to+(to-p.warm) {
			me.unsent, me.first = uint64(max(math.Ceil((to-due).Seconds()*each-1e-6), 1)), due
			return load.ErrDone
		}
		me.sent++
		return s.multicast(ctx, p, p.service, typeData, data, me.sent, due)
	})
}

// receive receives until an error, or until ctx ends.
func (s *session) receive(ctx context.Context) error {
	var p *phase
	return s.Receive(ctx, func(ev *client.Message) error {
		if len(ev.Data) < load.HeaderBytes || ev.Type != typeData && ev.Type != typeEnd {
			return fmt.Errorf("%s sent a message that does not belong to this benchmark", ev.Sender)
		}
		if number := load.ReadHeader(ev.Data).Phase; p == nil || number != p.number {
			select {
			case p = <-s.starts:
			default:
			}
			if p == nil || number != p.number {
				return errors.New("a message from an earlier measurement arrived late")
			}
		}
		return s.note(p, ev)
	}, func(v *client.View) error {
		if len(v.Members) != len(s.sessions) {
			return fmt.Errorf("the group changed during the measurement: %d of %d members remain on %s", len(v.Members), len(s.sessions), s.Conn.PrivateGroup())
		}
		return nil
	})
}

// note counts a message.
func (s *session) note(p *phase, ev *client.Message) error {
	h := load.ReadHeader(ev.Data)
	from, number, when := int(h.Sender), h.Number, h.When
	m := p.measures[s.index]
	if from >= len(m.seen) {
		return fmt.Errorf("%s sent a message that does not belong to this benchmark", ev.Sender)
	}
	if ev.Type == typeEnd {
		if got := m.got[from].Load(); got != number {
			if lossless(p.service) {
				return fmt.Errorf("%s received %d messages from %s, which sent %d", s.Conn.PrivateGroup(), got, ev.Sender, number)
			}
			m.lost += number - min(got, number)
		}
		if m.open--; m.open == 0 {
			close(m.done)
		}
		return nil
	}
	if number != m.seen[from]+1 && lossless(p.service) {
		return fmt.Errorf("%s received message %d from %s after message %d", s.Conn.PrivateGroup(), number, ev.Sender, m.seen[from])
	}
	m.seen[from] = number
	m.order = (m.order ^ (uint64(from)<<48 + number)) * 0x9e3779b97f4a7c15
	now := s.now()
	first, to := time.Duration(p.from.Load()), time.Duration(p.to.Load())
	if when >= first && when < to {
		m.times.Record(now - when)
	}
	if now >= first && now < to {
		m.received++
		m.series.add(now-first, now-when)
	}
	p.senders[from].window.Arrived(m.got[from].Add(1))
	return nil
}

// lossless reports whether a service delivers all messages of a sender in order.
func lossless(s client.Service) bool {
	return s != client.Unreliable && s != client.Reliable
}

// totallyOrdered reports whether a service has the same order at all receivers.
func totallyOrdered(s client.Service) bool { return s == client.Agreed || s == client.Safe }

// result computes the figures when all receivers have finished.
func (p *phase) result(before, after usage) (*Load, error) {
	b := p.bench
	from, to := time.Duration(p.from.Load()), time.Duration(p.to.Load())
	l := &Load{Service: p.service.String(), Bytes: p.bytes, Scheduled: p.perSecond, Seconds: (to - from).Seconds()}
	all := latency.New()
	var merged series
	for i, m := range p.measures {
		if totallyOrdered(p.service) && m.order != p.measures[0].order {
			return nil, fmt.Errorf("%s and %s received the messages in different orders", b.sessions[0].Conn.PrivateGroup(), b.sessions[i].Conn.PrivateGroup())
		}
		all.Add(m.times)
		rate := 0.0
		if l.Seconds > 0 {
			rate = float64(m.received) / l.Seconds
		}
		if i == 0 || rate < l.Slowest {
			l.Slowest = rate
		}
		l.Fastest = max(l.Fastest, rate)
		l.Messages.Received += m.received
		l.Lost += m.lost
		if i == 0 {
			merged = m.series
		} else {
			merged.merge(&m.series)
		}
	}
	for i := range p.senders {
		l.Messages.Sent += p.senders[i].sent
		l.Unsent += p.senders[i].unsent
		p.senders[i].recordUnsent(all, b.now(), to, uint64(len(p.measures)))
	}
	if l.Seconds > 0 {
		l.Messages.PerSecond = float64(l.Messages.Received) / l.Seconds / float64(len(p.measures))
		l.Messages.BytesPerSecond = l.Messages.PerSecond * float64(p.bytes)
	}
	l.Behind = p.perSecond > 0 && (l.Unsent > 0 || l.Messages.PerSecond < 0.95*p.perSecond)
	if all.Count() > 0 {
		l.Latency, l.Times = new(all.Summary()), all
		l.Percentiles = percentiles(all)
	}
	l.Points = merged.points(len(p.measures), to-from)
	l.costs(before, after)
	if l.cores = runtime.NumCPU(); p.bench.local() && after.at > before.at {
		l.Busy = (after.cpu - before.cpu + after.processes - before.processes).Seconds() / (after.at - before.at).Seconds()
	}
	return l, nil
}

// local reports whether all daemons are on this machine and have figures of their own.
func (b *bench) local() bool {
	return b.daemons != nil && !slices.ContainsFunc(b.Servers, func(s string) bool { return !strings.HasPrefix(s, "unix:") })
}

// recordUnsent adds the messages that were due but not sent, with the time until now. Without them, an overloaded
// cluster would have better latencies.
func (s *sender) recordUnsent(h *latency.Histogram, now, to time.Duration, receivers uint64) {
	for left, due := s.unsent, s.first; left > 0; { // in steps, because there may be millions
		n := (left + 999) / 1000
		h.RecordN(now-due, n*receivers)
		due += time.Duration(float64(to-due) * float64(n) / float64(left))
		left -= n
	}
}

// costs divides the usage between two times by the deliveries.
func (l *Load) costs(a, b usage) {
	deliveries := float64(b.received - a.received)
	if deliveries == 0 {
		return
	}
	micros := func(d time.Duration) float64 { return d.Seconds() * 1e6 / deliveries }
	l.ClientCPU = micros(b.cpu - a.cpu)
	if d := difference(a.daemons, b.daemons); d != nil {
		d.CPU = micros(b.processes - a.processes)
		d.perDelivery(deliveries, (b.at - a.at).Seconds())
		l.Daemons = d
	}
}

// maxPoints limits a series. Beyond it, each point covers more time.
const maxPoints = 240

// series has rates and latencies over time.
type series struct {
	width time.Duration
	at    []point
}

type point struct {
	n    uint64
	sum  time.Duration
	most time.Duration
}

func (p *point) add(o point) {
	p.n += o.n
	p.sum += o.sum
	p.most = max(p.most, o.most)
}

func newSeries() series { return series{width: 50 * time.Millisecond, at: make([]point, 0, maxPoints)} }

func (s *series) add(at, took time.Duration) {
	i := int(at / s.width)
	for i >= maxPoints {
		s.widen()
		i = int(at / s.width)
	}
	for len(s.at) <= i {
		s.at = append(s.at, point{})
	}
	s.at[i].add(point{1, took, took})
}

// widen merges each pair of points.
func (s *series) widen() {
	for i := range s.at {
		if i%2 == 0 {
			s.at[i/2] = s.at[i]
		} else {
			s.at[i/2].add(s.at[i])
		}
	}
	s.at = s.at[:(len(s.at)+1)/2]
	s.width *= 2
}

// merge adds the series of another receiver.
func (s *series) merge(o *series) {
	for s.width < o.width {
		s.widen()
	}
	for o.width < s.width {
		o.widen()
	}
	for i, p := range o.at {
		if i == len(s.at) {
			s.at = append(s.at, point{})
		}
		s.at[i].add(p)
	}
}

// points converts the series for a report. It omits the last point if this covers less time.
func (s *series) points(receivers int, length time.Duration) []Point {
	out := []Point{}
	for i, p := range s.at {
		if i > 0 && time.Duration(i+1)*s.width > length {
			break
		}
		x := Point{Seconds: (time.Duration(i) * s.width).Seconds(), PerSecond: float64(p.n) / s.width.Seconds() / float64(receivers), Max: p.most.Seconds()}
		if p.n > 0 {
			x.Mean = (p.sum / time.Duration(p.n)).Seconds()
		}
		out = append(out, x)
	}
	return slices.Clip(out)
}
