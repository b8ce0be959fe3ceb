// SPDX-License-Identifier: Apache-2.0

package flood

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/internal/cli/latency"
	"evensong/internal/cli/load"
	"evensong/internal/shared/amount"
)

// Types of a flood's messages.
const (
	typeData     int16 = iota
	typeLast           // the sender's last message
	typeListener       // not counted; from a session that only receives
	typeEnd            // not counted; from a session that only sends, to itself
)

// session is one connection of a flood: a goroutine that sends and one that receives.
type session struct {
	*flood
	load.Session

	// pending has the send times of this session's messages in flight, oldest first. Its capacity is the window, so a
	// full window blocks the sender.
	pending chan time.Time
	// Latencies, and the times of the first and the last message. They belong to the receiver, or with SendOnly to the
	// sender.
	times              *latency.Histogram
	sending, receiving span

	// start is closed when the group is complete. slowest is the number of messages that arrived from the slowest
	// member.
	start   chan struct{}
	slowest atomic.Int64
	window  *load.Window

	// The messages of each member, by its index in the first complete view. They belong to the receiver.
	members []string
	index   map[string]int
	got     []int64
	ended   []bool // the member has sent its last message, or only receives
	open    int    // number of members that have not ended
	own     int
	heard   int // messages of all members
}

func newSession(f *flood, s load.Session) *session {
	return &session{flood: f, Session: s, pending: make(chan time.Time, f.Window), times: latency.New(),
		start: make(chan struct{}), window: load.NewWindow(f.Window, 1)}
}

// run executes one session's part of the flood.
func (s *session) run(ctx context.Context) error {
	if s.Direction == SendOnly {
		return s.sendOnly(ctx)
	}
	if err := s.Conn.Join(ctx, s.Group); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := s.send(ctx); err != nil {
			cancel(err)
		}
	})
	if err := s.receive(ctx); err != nil {
		cancel(err)
	}
	wg.Wait()
	return context.Cause(ctx)
}

// send sends all messages, and waits whenever a window is full. The type of the last message informs the members that
// it is the last.
func (s *session) send(ctx context.Context) error {
	if s.Members > 0 {
		select {
		case <-s.start:
		case <-ctx.Done():
			return nil // the receiver reports the error
		}
	}
	if s.Direction == ReceiveOnly {
		if s.Members == 0 {
			return nil
		}
		return s.Conn.Multicast(ctx, s.Service, typeListener, nil, s.Group)
	}
	s.due.Add(1)
	if s.Members == 0 {
		s.slowest.Store(int64(s.Messages)) // the session waits only for its own messages
	}
	return s.window.Send(ctx, func() uint64 { return uint64(s.slowest.Load()) }, func(n uint64) error {
		select {
		case s.pending <- time.Now():
		case <-ctx.Done():
			return load.ErrDone
		}
		if int(n) < s.Messages {
			return s.multicast(ctx, int(n), typeData)
		}
		return cmp.Or(s.multicast(ctx, int(n), typeLast), load.ErrDone)
	})
}

// multicast sends and counts message number n.
func (s *session) multicast(ctx context.Context, n int, t int16) error {
	if err := s.Conn.Multicast(ctx, s.Service, t, s.data, s.Group); err != nil {
		return err
	}
	s.sent.Add(1)
	if s.Step != nil && n%1000 == 0 {
		s.Step(n)
	}
	return nil
}

// sendOnly sends all messages without a window. It then waits until the daemons have ordered them.
func (s *session) sendOnly(ctx context.Context) error {
	s.due.Add(1)
	defer s.due.Add(-1)
	s.sending.add(time.Now())
	for n := 1; n <= s.Messages; n++ {
		if err := s.multicast(ctx, n, typeData); err != nil {
			return err
		}
	}
	if err := s.Conn.Multicast(ctx, client.Agreed, typeEnd, nil, s.Conn.PrivateGroup()); err != nil {
		return err
	}
	return s.Receive(ctx, func(m *client.Message) error {
		if m.Sender != s.Conn.PrivateGroup() || m.Type != typeEnd {
			return nil
		}
		s.sending.add(time.Now())
		return load.ErrDone
	}, nil)
}

// receive receives all messages that this session expects.
func (s *session) receive(ctx context.Context) error {
	err := s.Receive(ctx, func(m *client.Message) error {
		if m.GroupName() != s.Group {
			return nil
		}
		if err := s.note(m); err != nil || !s.finished() {
			return err
		}
		return load.ErrDone
	}, s.view)
	if err == nil && s.Direction == Both {
		s.due.Add(-1)
	}
	return err
}

// finished reports whether all expected messages have arrived.
func (s *session) finished() bool {
	switch {
	case s.Members > 0:
		return s.index != nil && s.open == 0
	case s.Direction == ReceiveOnly:
		return s.heard >= s.Messages
	}
	return s.own >= s.Messages
}

// view starts the flood when the group is complete. A member that leaves before its last message is an error.
func (s *session) view(v *client.View) error {
	if v.Group != s.Group || s.Members == 0 {
		return nil
	}
	if s.index == nil {
		n := len(v.Members)
		if s.Waiting != nil && s == s.sessions[0] && s.Members > s.Sessions {
			s.Waiting(min(n, s.Members), s.Members)
		}
		switch {
		case n < s.Members:
			return nil
		case n > s.Members:
			return fmt.Errorf("the group %s has %s, more than the expected %d; use a different --group, or a larger --members", s.Group, amount.Of(n, "member"), s.Members)
		}
		s.members, s.open = slices.Clone(v.Members), s.Members
		s.got, s.ended = make([]int64, s.Members), make([]bool, s.Members)
		s.index = make(map[string]int, s.Members)
		for i, m := range s.members {
			s.index[m] = i
		}
		close(s.start)
		return nil
	}
	for i, m := range s.members {
		if !s.ended[i] && v.Rank(m) < 0 {
			return fmt.Errorf("%s left after %s, before its last message", m, amount.Of(s.got[i], "message"))
		}
	}
	return nil
}

// note counts a message.
func (s *session) note(m *client.Message) error {
	i := -1
	if s.Members > 0 {
		var ok bool
		if i, ok = s.index[m.Sender]; !ok {
			return nil // from a session that is not part of the flood
		}
	}
	if m.Type == typeListener {
		if i >= 0 {
			s.end(i)
		}
		return nil
	}
	now := time.Now()
	if m.Sender == s.Conn.PrivateGroup() {
		if s.Direction != Both {
			return errors.New("received a message from a session that only receives")
		}
		sent := <-s.pending // never blocks, because the sender adds the time before it sends
		if s.own == 0 {
			s.sending.add(sent)
		}
		s.sending.add(now)
		s.times.Record(now.Sub(sent))
		s.own++
	}
	s.heard++
	s.received.Add(1)
	s.receiving.add(now)
	if s.Step != nil && s.Direction == ReceiveOnly && s.heard%1000 == 0 {
		s.Step(s.heard)
	}
	if i < 0 {
		return nil
	}
	s.got[i]++
	if m.Type == typeLast {
		s.end(i)
	} else if s.got[i]-1 == s.slowest.Load() {
		s.advance()
	}
	return nil
}

// end records that a member has sent its last message.
func (s *session) end(i int) {
	if !s.ended[i] {
		s.ended[i] = true
		s.open--
		s.advance()
	}
}

// advance updates the slowest member.
func (s *session) advance() {
	low := int64(-1)
	for i, n := range s.got {
		if !s.ended[i] && (low < 0 || n < low) {
			low = n
		}
	}
	if low < 0 {
		low = int64(s.Messages) // all members have ended
	}
	s.slowest.Store(low)
	s.window.Arrived(uint64(low))
}
