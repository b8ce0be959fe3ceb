// SPDX-License-Identifier: Apache-2.0

package run

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/internal/cli/latency"
	"evensong/internal/cli/load"
)

const (
	// MaxMembers limits the members that a message can describe.
	MaxMembers = 8
	// MinPayload is the size of a message's beginning. After a [load.Header], each member has 8 bytes in little endian:
	// the number of its last message that the sender has received.
	MinPayload = load.HeaderBytes + 8*MaxMembers
	// exitChanged is the exit status of a member for ErrChanged.
	exitChanged = 3
	// silence is the time without a message after which a member gives up.
	silence = 10 * time.Second
)

// ErrChanged means that there is no figure, although nothing is wrong.
var ErrChanged = errors.New("the membership changed during the measurement, because a daemon missed the token")

// Link connects a member with all members, itself included.
type Link interface {
	// Send sends a message, also while Receive waits. It does not keep the data.
	Send(ctx context.Context, service string, data []byte) error
	// Receive returns the next message, which is valid until the next call.
	Receive(ctx context.Context) ([]byte, error)
}

// Report is what a member measured since the last mark.
type Report struct {
	Seconds  float64
	Received uint64  // messages of all members
	Own      uint64  // messages of this member
	Lost     uint64  // only with links that lose messages
	P50, P99 float64 // microseconds until own messages were back, from the time when each was sent or due
}

// member sends by window and receives in one loop, as the members in C do, so that systems are compared fairly.
// The loop owns all fields except asked, commands, sent and those of the pacer.
type member struct {
	link  Link
	me, n int
	start time.Time

	service string
	sending bool // by window
	alone   bool // other members do not send, so they do not acknowledge either
	window  uint64
	lead    uint64 // messages
	data    []byte
	pacing  *pacer

	sent  atomic.Uint64
	got   [MaxMembers]uint64 // number of the last message from each member
	acked [MaxMembers]uint64 // number of the last own message that each member has acknowledged
	told  [MaxMembers]uint64 // what this member has acknowledged

	since    time.Time
	received uint64
	latency  *latency.Histogram

	asked    atomic.Bool // there may be a command
	commands chan []string
	out      io.Writer
}

// Member is the life of a member. The arguments are its number and the number of members. It prints "ready", then
// answers each command with a line, until its input ends.
//
//	send SERVICE BYTES WINDOW LEAD ALONE   send with a window: at most WINDOW own messages in flight, and at most LEAD
//	                                       bytes ahead of the slowest receiver. "alone" means without acknowledgments
//	pace SERVICE BYTES RATE                send RATE messages per second by schedule. Latencies count from the time
//	                                       when a message was due
//	mark                                   reset the measurement
//	report                                 print a Report as JSON
//	stop                                   stop sending; the answer comes when all own messages are back
func Member(ctx context.Context, link Link, args []string, in io.Reader, out io.Writer) error {
	me, err1 := strconv.Atoi(args[0])
	n, err2 := strconv.Atoi(args[1])
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	m := &member{link: link, me: me, n: n, start: time.Now(), latency: latency.New(), commands: make(chan []string, 1), out: out}
	defer m.endPace()
	fmt.Fprintln(out, "ready")
	return m.loop(ctx, in)
}

// loop receives messages, and sends what the window permits.
func (m *member) loop(ctx context.Context, in io.Reader) error {
	var interrupt atomic.Pointer[context.CancelFunc]
	var wait context.Context
	waitFor := func(d time.Duration) {
		var cancel context.CancelFunc
		wait, cancel = context.WithTimeout(ctx, d)
		if old := interrupt.Swap(&cancel); old != nil {
			(*old)()
		}
	}
	waitFor(time.Hour)
	defer func() { (*interrupt.Load())() }()
	go func() {
		lines := bufio.NewScanner(in)
		for lines.Scan() {
			m.commands <- strings.Fields(lines.Text())
			m.asked.Store(true)
			(*interrupt.Load())()
		}
		close(m.commands)
		m.asked.Store(true)
		(*interrupt.Load())()
	}()
	stopping := false
	for {
		if m.asked.Load() {
			// Clear the flag first. A command that arrives in between sets it again.
			m.asked.Store(false)
			waitFor(silence)
			select {
			case c, ok := <-m.commands:
				if !ok {
					return nil
				}
				stop, err := m.command(ctx, c)
				if err != nil {
					return err
				}
				stopping = stopping || stop
			default:
			}
		}
		if stopping && m.got[m.me] == m.sent.Load() {
			stopping = false
			fmt.Fprintln(m.out, "stopped")
		}
		data, err := m.link.Receive(wait)
		switch {
		case errors.Is(err, context.Canceled):
			if ctx.Err() != nil {
				return ctx.Err()
			}
			// The loop may have executed the command already, because it saw the flag before the interrupt.
			waitFor(silence)
			continue
		case errors.Is(err, context.DeadlineExceeded) && !m.sending && !stopping:
			waitFor(silence)
			continue
		case errors.Is(err, context.DeadlineExceeded):
			return fmt.Errorf("nothing arrives: %d messages sent, %d of them received, %v acknowledged", m.sent.Load(), m.got[m.me], m.acked[:m.n])
		case err != nil:
			return err
		}
		if err := m.receive(data); err != nil {
			return err
		}
		if err := m.send(ctx); err != nil {
			return err
		}
	}
}

// command executes a command, and reports whether it was "stop".
func (m *member) command(ctx context.Context, c []string) (stop bool, err error) {
	switch {
	case len(c) == 6 && c[0] == "send":
		var v [3]int
		for i := range v {
			if v[i], err = strconv.Atoi(c[2+i]); err != nil {
				return false, err
			}
		}
		m.service, m.data, m.alone = c[1], make([]byte, v[0]), c[5] == "alone"
		// Acknowledgments arrive one window late.
		m.lead = max(uint64(v[2]/v[0]), 2)
		m.window = min(uint64(v[1]), m.lead/2)
		for i := range m.acked {
			m.acked[i] = max(m.acked[i], m.got[m.me]) // all members have the earlier messages
		}
		m.sending = true
		fmt.Fprintln(m.out, "sending")
		return false, m.send(ctx)
	case len(c) == 4 && c[0] == "pace":
		bytes, err1 := strconv.Atoi(c[2])
		rate, err2 := strconv.ParseFloat(c[3], 64)
		if err := errors.Join(err1, err2); err != nil {
			return false, err
		}
		m.pace(ctx, c[1], bytes, rate)
		fmt.Fprintln(m.out, "sending")
		return false, nil
	case len(c) == 1 && c[0] == "mark":
		m.since, m.received = time.Now(), 0
		m.latency.Reset()
		fmt.Fprintln(m.out, "marked")
		return false, nil
	case len(c) == 1 && c[0] == "report":
		us := func(q float64) float64 { return float64(m.latency.Quantile(q)) / 1e3 }
		return false, json.NewEncoder(m.out).Encode(Report{
			Seconds: time.Since(m.since).Seconds(), Received: m.received, Own: m.latency.Count(), P50: us(0.5), P99: us(0.99),
		})
	case len(c) == 1 && c[0] == "stop":
		m.sending = false
		return true, m.endPace()
	}
	return false, fmt.Errorf("unknown command %q", c)
}

// send sends as many messages as the window permits.
func (m *member) send(ctx context.Context) error {
	if !m.sending {
		return nil
	}
	for {
		flying := m.sent.Load() - m.got[m.me]
		if flying >= m.window || !m.alone && m.sent.Load()-m.slowest() >= m.lead && (flying > 0 || !m.isAwaited()) {
			return nil
		}
		m.told = m.got
		for i := range m.n {
			binary.LittleEndian.PutUint64(m.data[load.HeaderBytes+8*i:], m.got[i])
		}
		if err := m.multicast(ctx, m.service, m.data, time.Since(m.start)); err != nil {
			return err
		}
	}
}

// isAwaited reports whether another member may wait for an acknowledgment of this one. Such a member must send although
// it is too far ahead, or all members could wait for each other.
func (m *member) isAwaited() bool {
	for i := range m.n {
		if i != m.me && m.got[i]-m.told[i] >= m.lead {
			return true
		}
	}
	return false
}

// multicast sends one message, whose latency counts from when.
func (m *member) multicast(ctx context.Context, service string, data []byte, when time.Duration) error {
	load.Header{Sender: uint32(m.me), Number: m.sent.Add(1), When: when}.Put(data)
	return m.link.Send(ctx, service, data)
}

// slowest is the number of the last own message that all members have.
func (m *member) slowest() uint64 {
	m.acked[m.me] = m.sent.Load()
	return slices.Min(m.acked[:m.n])
}

func (m *member) receive(data []byte) error {
	if len(data) < MinPayload {
		return fmt.Errorf("received a message of %d bytes from another program", len(data))
	}
	h := load.ReadHeader(data)
	from, number := uint64(h.Sender), h.Number
	if from >= uint64(m.n) || number != m.got[from]+1 {
		return fmt.Errorf("received message %d of member %d, want %d", number, from, m.got[min(from, MaxMembers-1)]+1)
	}
	m.got[from] = number
	m.received++
	if int(from) == m.me {
		m.latency.Record(time.Since(m.start) - h.When)
		return nil
	}
	m.acked[from] = max(m.acked[from], binary.LittleEndian.Uint64(data[load.HeaderBytes+8*m.me:]))
	return nil
}

// pacer sends by schedule, in a goroutine of its own.
type pacer struct {
	stop  chan struct{}
	ended chan error
}

func (m *member) pace(ctx context.Context, service string, bytes int, rate float64) {
	p := &pacer{stop: make(chan struct{}), ended: make(chan error, 1)}
	m.pacing = p
	data := make([]byte, bytes)
	first := time.Now().Add(load.Offset(float64(m.me+1), rate*float64(m.n))) // members take turns
	go func() {
		p.ended <- load.Schedule(load.Until(p.stop), first, rate, func(due time.Time) error {
			return m.multicast(ctx, service, data, due.Sub(m.start))
		})
	}()
}

func (m *member) endPace() error {
	if m.pacing == nil {
		return nil
	}
	close(m.pacing.stop)
	err := <-m.pacing.ended
	m.pacing = nil
	return err
}

const group = "bench"

// Services are those that a member can send with.
var Services = map[string]client.Service{"fifo": client.FIFO, "causal": client.Causal, "agreed": client.Agreed, "safe": client.Safe}

// EvensongMember is the role of a member that is a client of a daemon. The arguments are the daemon's address, and
// those of Member.
var EvensongMember = Role{3, func(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	conn, err := dial(ctx, args[0], "c"+args[1])
	if err != nil {
		return err
	}
	defer conn.Abort()
	if err := conn.Join(ctx, group); err != nil {
		return err
	}
	members, _ := strconv.Atoi(args[2]) // the measuring program wrote the number
	wait, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := (load.Session{Conn: conn}).AwaitMembers(wait, 1, members); err != nil {
		return fmt.Errorf("wait for the view with all %s members: %w", args[2], err)
	}
	return Member(ctx, &evensongLink{conn: conn}, args[1:], in, out)
}}

// dial waits until the daemon accepts clients.
func dial(ctx context.Context, address, name string) (*client.Conn, error) {
	for try := 0; ; try++ {
		conn, err := client.Dial(ctx, address, client.WithName(name), client.WithPooledMessages())
		if err == nil || try == 100 {
			return conn, err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

type evensongLink struct {
	conn *client.Conn
	last *client.Message
}

func (l *evensongLink) Send(ctx context.Context, service string, data []byte) error {
	return l.conn.Multicast(ctx, Services[service], 0, data, group)
}

func (l *evensongLink) Receive(ctx context.Context) ([]byte, error) {
	if l.last != nil {
		l.last.Release()
		l.last = nil
	}
	ev, err := l.conn.Next(ctx)
	if err != nil {
		return nil, err
	}
	m, ok := ev.(*client.Message)
	if !ok {
		return nil, fmt.Errorf("%w: %v", ErrChanged, ev)
	}
	l.last = m
	return m.Data, nil
}
