// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"slices"
	"sync"

	"evensong/client"
	"evensong/internal/proto/frame"
	"evensong/internal/shared/datalink"
)

// connect opens the first session, with one attempt at each address.
func (s *Space) connect(ctx context.Context) (*candidate, error) {
	var errs datalink.DialErrors
	c := s.search(ctx, s.route.given, firstPlan, func(all []error) { errs = all })
	switch {
	case c != nil:
		return c, nil
	case len(errs) == 1:
		return nil, errs[0]
	}
	return nil, errs
}

// roam follows a session that the space has adopted, and after its end the next one, until the space closes. The frames
// about data go to the handler of each session.
func (s *Space) roam(c *candidate) {
	for {
		stop := s.seekLocal(c.address)
		err := s.readEvents(c.conn)
		stop()
		if s.ctx.Err() != nil {
			c.conn.Close()
			return
		}
		c.conn.Abort()
		s.mu.Lock()
		if !s.left {
			s.status.Advice = (&client.Lost{Address: c.address, Err: err}).String()
		}
		c, s.spare = s.spare, nil
		addresses := s.route.others()
		s.mu.Unlock()
		if c == nil {
			c = s.search(s.ctx, addresses, lostPlan, s.noteRefusal)
		}
		if c == nil {
			return
		}
		s.adopt(c)
	}
}

// readEvents learns addresses, and takes the answers to questions, until the session or the space ends.
func (s *Space) readEvents(conn *client.Conn) error {
	for {
		event, err := conn.Next(s.ctx)
		if err != nil {
			return err
		}
		if m, ok := event.(*client.Message); ok {
			s.handleMessage(conn, m)
		}
		if p, ok := event.(*client.Peers); ok {
			s.mu.Lock()
			s.forgetAddresses()
			s.learn(p.List)
			s.mu.Unlock()
		}
	}
}

// noteRefusal puts the reason into the status if all daemons refuse, and an operator must change that.
func (s *Space) noteRefusal(errs []error) {
	last := errs[len(errs)-1]
	for _, lasting := range []error{client.ErrIllegalName, client.ErrAuth, client.ErrVersion, client.ErrIllegalAddress} {
		if errors.Is(last, lasting) {
			s.mu.Lock()
			s.status.Advice = explain(last).Error()
			s.mu.Unlock()
		}
	}
}

// seekBetter searches for a daemon with a majority, unless a search is under way, and moves there. The caller holds the
// lock.
func (s *Space) seekBetter() {
	if s.endSearch != nil || s.spare != nil || s.route.fixed {
		return
	}
	ctx, cancel := context.WithCancel(s.ctx)
	s.endSearch = cancel
	addresses := s.route.others()
	p := betterPlan
	p.polled = new(sync.Map)
	if !s.isUnresponsive() {
		p.polled.Store(s.daemon, "") // it reports its majority in the present session
	}
	s.work.Go(func() {
		c := s.search(ctx, addresses, p, func([]error) { s.noteFruitless(ctx) })
		if c != nil && !s.moveTo(ctx, c) {
			c.conn.Abort()
		}
	})
}

// stopSeeking ends the search for a better daemon, if there is one. The caller holds the lock.
func (s *Space) stopSeeking() {
	if s.endSearch != nil {
		s.endSearch()
		s.endSearch = nil
	}
}

// isBetter reports whether a daemon is a reason to leave the present one. It needs the space's data, and a majority
// unless the present daemon has other data. If that one answers and reports a majority, updates may wait at all
// daemons. Then only its absence from the other's ring is a reason.
func (s *Space) isBetter(c *candidate, d *frame.NativeDataInfo) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.isOwn(d):
		return false
	case s.identity.foreign != notForeign:
		return true
	}
	return d.Flags&frame.NativeDataCommits != 0 && (!s.commits || s.isUnresponsive() || !c.lists(s.daemon))
}

// lists reports whether a daemon is that of the candidate, or in its ring.
func (c *candidate) lists(daemon string) bool {
	return c.daemon() == daemon || slices.ContainsFunc(c.conn.Peers(), func(p client.Peer) bool { return p.Name == daemon })
}

func (c *candidate) daemon() string {
	conn, _ := c.conn.Session()
	return conn.Daemon
}

// moveTo gives up the session for that of a search, unless the daemon has recovered meanwhile.
func (s *Space) moveTo(search context.Context, c *candidate) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if search.Err() != nil {
		return false
	}
	s.stopSeeking()
	if s.commits && c.lists(s.daemon) && s.conn.Heard() {
		s.silent = 0
		return false
	}
	s.spare, s.left = c, true
	s.conn.Break()
	return true
}
