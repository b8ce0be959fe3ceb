// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/shared/termsafe"
)

// talkers are the three members of the group, one at each daemon.
var talkers = [...]string{"ada", "ben", "cem"}

// lines are the lines of the conversation, which repeats them. An empty one is replaced by the state of the shared
// count.
var lines = []string{
	"Our daemons pass a token round, and its holder sends.",
	"So all of us receive all lines in the same order.",
	"",
	"This line is Safe: all daemons on our side have it first.",
}

// Types of messages.
const (
	speech  = int16(1)
	numbers = int16(2) // of a talker that counts while its daemon crashes
)

// member is one talker and its session.
type member struct {
	home  int // its own daemon, and its place in talkers
	tally tally

	mu    sync.Mutex
	conn  *client.Conn // nil: no session
	at    int          // the daemon of the session
	leave func()       // ends the session, so that the member returns to its daemon
	view  *client.View // the last one of this session
	now   chapter      // its messages in that view
	heard int          // highest number received in this step
}

// company is the three talkers. None has a session yet.
func company() (ms []*member) {
	for i := range talkers {
		ms = append(ms, &member{home: i, tally: tally{more: make(chan struct{}, 1)}})
	}
	return ms
}

// session returns the present session, and its daemon; nil: none.
func (m *member) session() (*client.Conn, int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.conn, m.at
}

// sight returns the member's state.
func (m *member) sight() sight {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := sight{home: m.home, at: m.at}
	if m.conn == nil {
		s.at = -1
	}
	if m.view != nil {
		s.view = slices.Sorted(slices.Values(membersOf(m.view)))
	}
	s.count, s.counts = m.tally.look()
	return s
}

// live keeps the member in the group until ctx ends: through its own daemon if that runs, otherwise through another one
// within its reach.
func (m *member) live(ctx context.Context, c *cluster, b *board) {
	for ctx.Err() == nil {
		next := c.news.next()
		conn, at := m.connect(ctx, c)
		if conn == nil {
			select {
			case <-ctx.Done():
			case <-next:
			case <-time.After(100 * time.Millisecond):
			}
			continue
		}
		here, leave := context.WithCancel(ctx)
		m.mu.Lock()
		m.conn, m.at, m.leave = conn, at, leave
		m.mu.Unlock()
		b.enter(m.home, conn.PrivateGroup(), at)
		if conn.Join(here, Group) == nil {
			m.listen(here, conn, c, b)
		}
		if here.Err() == nil && c.condition(at) == paused {
			var by who
			by[m.home] = true
			b.p.show(by, "Daemon "+names[at]+" does not answer. I join again through another one.")
		}
		leave()
		m.mu.Lock()
		m.conn, m.view, m.now = nil, nil, chapter{}
		m.mu.Unlock()
		conn.Close()
		b.leave(m.home)
		c.news.ring()
	}
}

// connect opens a session with the member's own daemon, or else with the next running one; nil: none runs.
func (m *member) connect(ctx context.Context, c *cluster) (*client.Conn, int) {
	for k := range names {
		i := (m.home + k) % len(names)
		if c.condition(i) != running {
			continue
		}
		address := "evensong://" + c.host(i).ListenAddrs()[0].String()
		ctx, stop := context.WithTimeout(ctx, 5*time.Second)
		conn, err := client.Dial(ctx, address, client.WithName(talkers[m.home]), client.WithDialFunc(c.dial(m.home)))
		stop()
		if err == nil {
			return conn, i
		}
	}
	return nil, 0
}

// goHome ends a session with another daemon when the member's own one runs.
func (m *member) goHome(c *cluster) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.conn != nil && m.at != m.home && c.condition(m.home) == running {
		m.leave()
	}
}

// listen receives until the session ends.
func (m *member) listen(ctx context.Context, conn *client.Conn, c *cluster, b *board) {
	for ev, err := range conn.Events(ctx) {
		if err != nil {
			return
		}
		switch ev := ev.(type) {
		case *client.Message:
			if ev.Type == numbers {
				m.hear(ev, c)
				continue
			}
			m.mu.Lock()
			v := m.view
			m.now.count++
			m.now.digest = mix(m.now.digest, ev)
			m.mu.Unlock()
			if v != nil {
				from, _ := split(ev.Sender)
				b.message(m.home, v, termsafe.Name(from), termsafe.Name(strings.TrimRight(string(ev.Data), "\n")))
			}
		case *client.View:
			m.mu.Lock()
			past := m.now
			past.came = strings.Join(ev.Came(conn.PrivateGroup()), " ")
			m.mu.Unlock()
			b.view(m.home, ev, past) // before a step can end because of it
			m.mu.Lock()
			m.view, m.now = ev, chapter{from: ev.ID}
			m.mu.Unlock()
			c.news.ring()
		}
	}
}

// hear records a number from a talker whose daemon crashes.
func (m *member) hear(ev *client.Message, c *cluster) {
	n, _ := strconv.Atoi(string(ev.Data))
	m.mu.Lock()
	defer m.mu.Unlock()
	m.heard = max(n, m.heard)
	if n == enough {
		c.news.ring()
	}
}

func (m *member) lastHeard() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.heard
}

// mix adds a message to a digest.
func mix(digest uint64, ev *client.Message) uint64 {
	h := fnv.New64a()
	fmt.Fprintf(h, "%x %s %s", digest, ev.Sender, ev.Data)
	return h.Sum64()
}

// converse runs the conversation until ctx ends.
func converse(ctx context.Context, c *cluster, ms []*member, pause time.Duration, p *printer) {
	var wg sync.WaitGroup
	defer wg.Wait()
	waitForRing(ctx, c)
	b := &board{p: p, paused: func(i int) bool { return c.condition(i) == paused }}
	for _, m := range ms {
		wg.Go(func() { m.live(ctx, c, b) })
		wg.Go(func() { m.tally.keep(ctx, c, m.home) })
	}
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for last, turn := len(ms)-1, 0; ; {
		next := c.news.next()
		for _, m := range ms {
			m.goHome(c)
		}
		b.flush()
		select {
		case <-ctx.Done():
			return
		case <-next:
			continue
		case <-tick.C:
		}
		for k := range ms { // the next one that can
			i := (last + 1 + k) % len(ms)
			if ms[i].speak(ctx, c, turn) {
				last, turn = i, turn+1
				break
			}
		}
	}
}

// speak sends the next line; false: the member cannot.
func (m *member) speak(ctx context.Context, c *cluster, turn int) bool {
	conn, at := m.session()
	if conn == nil || c.condition(at) != running || m.sight().view == nil {
		return false
	}
	text, service := lines[turn%len(lines)], client.Agreed
	if strings.Contains(text, "Safe") {
		service = client.Safe
	}
	n, ok := m.tally.look()
	switch {
	case ok && !n.majority && !look(c, nil).hasMajority(at): // the daemons may be about to agree on a majority
		text = "No quorum here. Our count of lines waits."
	case text != "":
	case ok:
		text = fmt.Sprintf("We have said %d lines. Our daemons keep this count.", n.total)
	default:
		text = lines[0]
	}
	if conn.Multicast(ctx, service, speech, []byte(text), Group) != nil {
		return false
	}
	m.tally.add()
	return true
}

// waitForRing waits until the three daemons are in one configuration, so that the first views have all members. If that
// takes too long, the talkers begin earlier.
func waitForRing(ctx context.Context, c *cluster) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		together := true
		for i := range names {
			n, err := c.host(i).Members(ctx)
			together = together && err == nil && len(n) == len(names)
		}
		if together {
			return
		}
		_ = cli.Pause(ctx, 10*time.Millisecond) // the end of ctx only shortens the pause
	}
}

// membersOf are the members of a view, as name@daemon.
func membersOf(v *client.View) (out []string) {
	for _, m := range v.Members {
		name, daemon := split(m)
		out = append(out, termsafe.Name(name)+"@"+daemon)
	}
	return out
}

// split splits "#user#daemon".
func split(private string) (name, daemon string) {
	name, daemon, _ = strings.Cut(strings.TrimPrefix(private, "#"), "#")
	return name, daemon
}
