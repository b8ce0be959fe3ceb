// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/server/setup"
)

// cluster has the three daemons, and the effects of the user's steps.
type cluster struct {
	dir  string // has the page's token and the daemons' state; removed at the end
	boot func(i int, listen, unix []string, isFirst bool) (*setup.Daemon, error)
	page *page
	// quiet suppresses warnings during a step and while its damage lasts, because the results say the same.
	quiet atomic.Bool
	news  bell // rings when a daemon, a session or a view has changed

	mu    sync.Mutex
	seats []*seat
	cut   map[string]int // component of each daemon; nil: the network is whole
	wires map[*wire]bool // of the talkers
}

// seat is the place of a daemon, which can start again.
type seat struct {
	host   *setup.Daemon
	unix   []string      // its sockets for clients
	killed bool          // by the user, who decides about the restart
	resume func()        // ends its pause; nil: it is not paused
	start  chan struct{} // has capacity for one request to start it
}

// bell informs any number of goroutines of a change.
type bell struct {
	mu sync.Mutex
	ch chan struct{}
}

// next returns a channel that the next ring closes.
func (b *bell) next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

func (b *bell) ring() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}

func over(h *setup.Daemon) bool {
	select {
	case <-h.Done():
		return true
	default:
		return false
	}
}

// host returns a daemon as it runs at present, or as it ran last.
func (c *cluster) host(i int) *setup.Daemon {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.seats[i].host
}

// condition is the state of a daemon.
type condition uint8

const (
	running condition = iota
	paused
	stopped
)

func (c *cluster) condition(i int) condition {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.seats[i].condition()
}

func (s *seat) condition() condition {
	switch {
	case over(s.host):
		return stopped
	case s.resume != nil:
		return paused
	}
	return running
}

// kill stops a daemon without a good-bye, like a crash. It stays away until start.
func (c *cluster) kill(i int) error {
	c.mu.Lock()
	s := c.seats[i]
	if s.condition() == stopped {
		c.mu.Unlock()
		return fmt.Errorf("daemon %s does not run; start it first", names[i])
	}
	h, resume := s.host, s.resume
	s.killed, s.resume = true, nil
	c.mu.Unlock()
	h.Stop()
	if resume != nil {
		resume()
	}
	<-h.Done()
	c.news.ring()
	return nil
}

// pause stops the daemon's loop, as if the system gave it no processor time.
func (c *cluster) pause(i int) error {
	if c.condition(i) != running {
		return fmt.Errorf("daemon %s does not run; start it first", names[i])
	}
	resume, err := c.host(i).Pause()
	if err != nil {
		return fmt.Errorf("daemon %s has just stopped", names[i])
	}
	c.mu.Lock()
	c.seats[i].resume = resume
	c.mu.Unlock()
	c.news.ring()
	return nil
}

// start ends the pause of a daemon, or has it started again.
func (c *cluster) start(ctx context.Context, i int) error {
	c.mu.Lock()
	s := c.seats[i]
	resume := s.resume
	was := s.condition()
	s.resume = nil
	if was == stopped {
		select {
		case s.start <- struct{}{}:
		default: // a request waits already
		}
	}
	c.mu.Unlock()
	switch was {
	case running:
		return fmt.Errorf("daemon %s runs already", names[i])
	case paused:
		resume()
		c.news.ring()
		return c.separate(ctx, i)
	case stopped:
	}
	return nil
}

// resumeAll ends all pauses, so that the daemons can end in order.
func (c *cluster) resumeAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.seats {
		if s.resume != nil {
			s.resume()
			s.resume = nil
		}
	}
}

// adminAddress returns a daemon's admin address over TCP.
func adminAddress(h *setup.Daemon) string {
	all := h.AdminAddrs()
	return all[len(all)-1] // the socket, if there is one, comes first
}

// answering returns the admin address of the first running daemon; empty: none runs.
func (c *cluster) answering() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.seats {
		if s.condition() == running {
			return adminAddress(s.host)
		}
	}
	return ""
}

// keep restarts a stopped daemon, until ctx ends. After a kill by the user, it waits for the user's request. Otherwise
// it restarts the daemon after a while, as a service manager would.
func (c *cluster) keep(ctx context.Context, i int, after time.Duration, p *printer) {
	listen := []string{}
	for _, a := range c.host(i).ListenAddrs() {
		listen = append(listen, a.String())
	}
	c.mu.Lock()
	s := c.seats[i]
	c.mu.Unlock()
	for {
		old := c.host(i)
		select {
		case <-ctx.Done():
			return
		case <-old.Done():
		}
		old.Close()
		c.news.ring()
		c.mu.Lock()
		killed := s.killed
		c.mu.Unlock()
		var soon <-chan time.Time
		if !killed {
			p.say("daemon %s has stopped, and starts again in %v", names[i], after)
			soon = time.After(after)
		}
		for {
			select {
			case <-ctx.Done():
				return
			case <-soon:
			case <-s.start:
			}
			h, err := c.boot(i, listen, s.unix, false)
			if err == nil {
				c.mu.Lock()
				s.host, s.killed, s.resume = h, false, nil
				select {
				case <-s.start: // a request came during the start
				default:
				}
				c.mu.Unlock()
				break
			}
			p.say("daemon %s does not start, and tries again in %v: %v", names[i], after, err)
			soon = time.After(after)
		}
		p.replaceLinks(c.links())
		if err := c.separate(ctx, i); err != nil && ctx.Err() == nil {
			p.say("the cut does not reach a daemon: %v", err)
		}
		c.news.ring()
	}
}

func (c *cluster) close() {
	c.resumeAll()
	var wg sync.WaitGroup
	for _, s := range c.seats {
		wg.Go(func() { s.host.Close() })
	}
	wg.Wait()
	if c.page != nil {
		c.page.close()
	}
	os.RemoveAll(c.dir)
}
