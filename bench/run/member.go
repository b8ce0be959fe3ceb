// SPDX-License-Identifier: Apache-2.0

package run

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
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
	// Receive passes each message to f, until ctx ends or f returns an error. A message is valid only during its call.
	Receive(ctx context.Context, f func(data []byte) error) error
}

// Report is what a member measured since the last mark.
type Report struct {
	Seconds  float64
	Received uint64  // messages of all members
	Own      uint64  // messages of this member
	P50, P99 float64 // microseconds until own messages were back, from the time when each was sent
}

// member sends by window in the goroutine that receives, as the members in C do, so that systems are compared fairly.
// A [load.Window] needs a goroutine of its own, which the members in C do not have.
type member struct {
	link  Link
	me, n int
	start time.Time

	mu      sync.Mutex
	service string
	window  uint64 // zero unless the member sends
	lead    uint64 // messages
	data    []byte

	sent  uint64
	got   [MaxMembers]uint64 // number of the last message from each member
	acked [MaxMembers]uint64 // number of the last own message that each member has acknowledged
	told  [MaxMembers]uint64 // what this member has acknowledged

	since    time.Time
	received uint64
	latency  *latency.Histogram
}

// Member is the life of a member. The arguments are its number and the number of members. It prints "ready", then
// answers each command with a line, until its input ends.
//
//	send SERVICE BYTES WINDOW LEAD         send with a window: at most WINDOW own messages in flight, and at most LEAD
//	                                       bytes ahead of the slowest receiver
//	mark                                   reset the measurement
//	report                                 print a Report as JSON
//	stop                                   stop sending; the answer comes when all own messages are back
func Member(ctx context.Context, link Link, args []string, in io.Reader, out io.Writer) error {
	me, err1 := strconv.Atoi(args[0])
	n, err2 := strconv.Atoi(args[1])
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	m := &member{link: link, me: me, n: n, start: time.Now(), latency: latency.New()}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 3)
	go func() { ended <- link.Receive(ctx, func(data []byte) error { return m.receive(ctx, data) }) }()
	go func() { ended <- Answer(in, out, func(c []string) (string, error) { return m.command(ctx, c) }) }()
	go func() { ended <- m.watch(ctx) }()
	return <-ended
}

// watch fails if the member waits for messages, and none arrives for the time silence.
func (m *member) watch(ctx context.Context) (err error) {
	var got [MaxMembers]uint64
	for waited := false; err == nil; {
		err = Pause(ctx, silence)
		m.mu.Lock()
		if waited && got == m.got {
			err = fmt.Errorf("nothing arrives: %d messages sent, %d of them received, %v acknowledged",
				m.sent, m.got[m.me], m.acked[:m.n])
		}
		waited, got = m.window > 0 || m.sent > m.got[m.me], m.got
		m.mu.Unlock()
	}
	return err
}

// command executes a command, and returns its answer.
func (m *member) command(ctx context.Context, c []string) (answer string, err error) {
	if len(c) == 1 && c[0] == "stop" {
		return "stopped", m.finish(ctx)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case len(c) == 5 && c[0] == "send":
		var v [3]int
		for i := range v {
			if v[i], err = strconv.Atoi(c[2+i]); err != nil {
				return "", err
			}
		}
		m.service, m.data = c[1], make([]byte, v[0])
		// Acknowledgments arrive one window late.
		m.lead = max(uint64(v[2]/v[0]), 2)
		m.window = min(uint64(v[1]), m.lead/2)
		for i := range m.acked {
			m.acked[i] = max(m.acked[i], m.got[m.me]) // all members have the earlier messages
		}
		return "sending", m.send(ctx)
	case len(c) == 1 && c[0] == "mark":
		m.since, m.received = time.Now(), 0
		m.latency.Reset()
		return "marked", nil
	case len(c) == 1 && c[0] == "report":
		us := func(q float64) float64 { return float64(m.latency.Quantile(q)) / 1e3 }
		b, err := json.Marshal(Report{
			Seconds: time.Since(m.since).Seconds(), Received: m.received, Own: m.latency.Count(), P50: us(0.5), P99: us(0.99),
		})
		return string(b), err
	}
	return "", fmt.Errorf("unknown command %q", c)
}

// finish ends the sender, and waits until all own messages are back.
func (m *member) finish(ctx context.Context) (err error) {
	for back := false; err == nil && !back; {
		err = Pause(ctx, time.Millisecond)
		m.mu.Lock()
		m.window, back = 0, m.got[m.me] == m.sent
		m.mu.Unlock()
	}
	return err
}

// send sends as many messages as the window permits. The caller holds the lock.
func (m *member) send(ctx context.Context) error {
	for {
		flying := m.sent - m.got[m.me]
		if flying >= m.window || m.sent-m.slowest() >= m.lead && (flying > 0 || !m.isAwaited()) {
			return nil
		}
		m.stamp(m.data, time.Since(m.start))
		if err := m.link.Send(ctx, m.service, m.data); err != nil {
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

// stamp makes data the next message, whose latency counts from when. The caller holds the lock.
func (m *member) stamp(data []byte, when time.Duration) {
	m.sent++
	load.Header{Sender: uint32(m.me), Number: m.sent, When: when}.Put(data)
	m.told = m.got
	for i := range m.n {
		binary.LittleEndian.PutUint64(data[load.HeaderBytes+8*i:], m.got[i])
	}
}

// slowest is the number of the last own message that all members have.
func (m *member) slowest() uint64 {
	m.acked[m.me] = m.sent
	return slices.Min(m.acked[:m.n])
}

// receive counts a message, and sends what the window then permits.
func (m *member) receive(ctx context.Context, data []byte) error {
	if len(data) < MinPayload {
		return fmt.Errorf("received a message of %d bytes from another program", len(data))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	h := load.ReadHeader(data)
	from, number := uint64(h.Sender), h.Number
	if from >= uint64(m.n) || number != m.got[from]+1 {
		return fmt.Errorf("received message %d of member %d, want %d", number, from, m.got[min(from, MaxMembers-1)]+1)
	}
	m.got[from] = number
	m.received++
	if int(from) == m.me {
		m.latency.Record(time.Since(m.start) - h.When)
	} else {
		m.acked[from] = max(m.acked[from], binary.LittleEndian.Uint64(data[load.HeaderBytes+8*m.me:]))
	}
	return m.send(ctx)
}

const group = "bench"

// Services are those that a member can send with.
var Services = map[string]client.Service{"agreed": client.Agreed, "safe": client.Safe}

// EvensongMember is the role of a member that is a client of a daemon. The arguments are the daemon's address, and
// those of Member.
var EvensongMember = Role{3, func(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	conn, err := dialStarting(ctx, args[0], "c"+args[1])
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
	link := evensongLink{load.Session{Conn: conn}}
	if err := link.AwaitMembers(wait, 1, members); err != nil {
		return fmt.Errorf("wait for the view with all %s members: %w", args[2], err)
	}
	return Member(ctx, link, args[1:], in, out)
}}

// dialStarting waits until a daemon that is starting accepts clients.
func dialStarting(ctx context.Context, address, name string) (*client.Conn, error) {
	for try := 0; ; try++ {
		conn, err := client.Dial(ctx, address, client.WithName(name), client.WithPooledMessages())
		if err == nil || try == 100 {
			return conn, err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

type evensongLink struct{ load.Session }

func (l evensongLink) Send(ctx context.Context, service string, data []byte) error {
	return l.Conn.Multicast(ctx, Services[service], 0, data, group)
}

func (l evensongLink) Receive(ctx context.Context, f func([]byte) error) error {
	return l.Session.Receive(ctx, func(m *client.Message) error { return f(m.Data) },
		func(v *client.View) error { return fmt.Errorf("%w: %v", ErrChanged, v) })
}
