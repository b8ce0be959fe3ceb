// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"evensong/internal/shared/datalink"
	"evensong/internal/shared/jitter"
)

// Pauses between rounds of attempts to connect: the first, and the longest.
const (
	roamPause    = 50 * time.Millisecond
	roamPauseMax = 2 * time.Second
)

// Roamer keeps a session with one of several daemons. When the session is lost, Next returns [*Lost]. The next call
// opens a session with another daemon, joins the same groups, and returns [*Moved].
//
// The new session is another member: it has another private group, and misses what happened in between. A message that
// the old session sent shortly before the loss may or may not have been delivered. A Roamer never sends it again.
//
// A Roamer notices a hung daemon or a dead host within 35 s. In the Evensong protocol, [WithPing] sets that time. In
// the Spread protocol, a quiet session sends itself a probe, which Next never returns. It is lost only if the daemon
// answers neither the probe nor a new handshake, so give the daemons' own addresses, and not a load balancer's.
//
// If it was given evensong:// or evensongs:// addresses, a Roamer also learns the addresses of other daemons. At such
// an address, it accepts only the name of the cluster that announced it.
//
// Only one goroutine may receive. Other methods may be called concurrently. Call Close when you are done. No method
// returns [ErrClosed] before that.
type Roamer struct {
	opts []Option

	mu     sync.Mutex
	addrs  []string // given, then learned
	given  int
	at     int   // index of the present or last daemon in addrs
	conn   *Conn // nil: none at present
	wants  []string
	queue  []Event // events that Next returns first
	closed bool

	cluster string // name of the cluster that has announced the learned addresses
}

// Lost reports that a [Roamer] has lost its session. Events after the next [*Moved] belong to the new session.
type Lost struct {
	// Address is the address of the daemon, as it was dialed.
	Address string
	// Err is an *Error with the reason.
	Err error
}

// GroupName returns an empty string, because the event belongs to no group.
func (l *Lost) GroupName() string { return "" }

// String returns the address and the error in one line.
func (l *Lost) String() string { return fmt.Sprintf("session with %s lost: %v", l.Address, l.Err) }

func (l *Lost) sealed() {}

// Moved reports that a [Roamer] has a new session.
type Moved struct {
	// Address is the address of the daemon, as it was dialed.
	Address string
	// PrivateGroup is the name of the new session.
	PrivateGroup string
	// Rejoins are the groups that the Roamer is joining again. Their views follow.
	Rejoins []string
}

// GroupName returns an empty string, because the event belongs to no group.
func (m *Moved) GroupName() string { return "" }

// String returns the address, the new name and the groups in one line.
func (m *Moved) String() string {
	return fmt.Sprintf("now %s at %s, joining %s again", m.PrivateGroup, m.Address, strings.Join(m.Rejoins, " "))
}

func (m *Moved) sealed() {}

// Roam opens a session with the first daemon in addrs that accepts it. It tries each address once, in order. If all
// fail, the error has a line for each address, and errors.AsType finds the error of the last one. The options are those
// of [Dial].
func Roam(ctx context.Context, addrs []string, opts ...Option) (*Roamer, error) {
	if len(addrs) == 0 {
		return nil, &Error{Op: "roam", Code: ErrIllegalAddress, Detail: "no address; give at least one"}
	}
	opts = append(slices.Clip(opts), func(o *options) { o.roams = true })
	r := &Roamer{opts: opts, addrs: slices.Clone(addrs), given: len(addrs)}
	var errs datalink.DialErrors
	for i, a := range r.addrs {
		c, err := Dial(ctx, a, opts...)
		if err == nil {
			r.adopt(c, i)
			return r, nil
		}
		if errs = append(errs, err); ctx.Err() != nil {
			break
		}
	}
	if len(errs) == 1 {
		return nil, errs[0]
	}
	return nil, errs
}

// Conn returns the current session, or nil while there is none. Do not close it or receive from it.
func (r *Roamer) Conn() *Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.conn
}

// Join joins a group, and joins it again after each move. While there is no session, the next one joins the group.
func (r *Roamer) Join(ctx context.Context, group string) error {
	c := r.want(group, true)
	if c == nil {
		return nil
	}
	err := c.Join(ctx, group)
	if errors.Is(err, ErrIllegalGroup) {
		r.want(group, false)
	}
	return r.forgive(err)
}

// Leave leaves a group. The Roamer does not join it again after a move.
func (r *Roamer) Leave(ctx context.Context, group string) error {
	c := r.want(group, false)
	if c == nil {
		return nil
	}
	return r.forgive(c.Leave(ctx, group))
}

// forgive ignores the loss of the session. The next session joins the wanted groups.
func (r *Roamer) forgive(err error) error {
	if errors.Is(err, ErrLost) {
		return nil
	}
	return err
}

func (r *Roamer) want(group string, in bool) *Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wants = slices.DeleteFunc(r.wants, func(g string) bool { return g == group })
	if in {
		r.wants = append(r.wants, group)
	}
	return r.conn
}

// Send sends a message like [Conn.Send]. While there is no session, it returns [ErrLost], as Multicast does.
func (r *Roamer) Send(ctx context.Context, group string, data []byte) error {
	return r.Multicast(ctx, Agreed, 0, data, group)
}

// Multicast sends a message like [Conn.Multicast]. While there is no session, it returns [ErrLost] and
// sends nothing. The caller decides whether to send the message in the next session.
func (r *Roamer) Multicast(ctx context.Context, service Service, messType int16, data []byte, groups ...string) error {
	c := r.Conn()
	if c == nil {
		return &Error{Op: multicastOp(groups), Code: ErrLost, Detail: "no session; Next connects to another daemon"}
	}
	return c.Multicast(ctx, service, messType, data, groups...)
}

// Next returns the next event, as [Conn.Next] does. If the session is lost, Next returns [*Lost]. The following call
// connects to another daemon and returns [*Moved]. It tries all addresses, with growing pauses of up to 2 s, until a
// daemon accepts or ctx ends.
//
// If all daemons refuse, and the last refusal is permanent, Next returns that error. An invalid name and failed
// authentication are permanent.
func (r *Roamer) Next(ctx context.Context) (Event, error) {
	for {
		r.mu.Lock()
		if len(r.queue) > 0 {
			ev := r.queue[0]
			r.queue = r.queue[1:]
			r.mu.Unlock()
			return ev, nil
		}
		c, closed := r.conn, r.closed
		r.mu.Unlock()
		switch {
		case closed:
			return nil, wrap("receive", errClosed)
		case c == nil:
			if err := r.move(ctx); err != nil {
				return nil, err
			}
			continue
		}
		ev, err := c.Next(ctx)
		if err == nil {
			if p, ok := ev.(*Peers); ok {
				r.mu.Lock()
				r.learn(p.List)
				r.mu.Unlock()
			}
			return ev, nil
		}
		if !errors.Is(err, ErrLost) && !errors.Is(err, ErrIllegalMessage) {
			return nil, err // ctx has ended, or Close was called
		}
		// A lost session releases its resources itself. Abort would make concurrent calls return ErrClosed.
		r.mu.Lock()
		r.conn = nil
		l := &Lost{Address: r.addrs[r.at], Err: err}
		r.mu.Unlock()
		return l, nil
	}
}

// Events returns an iterator over the events of Next, as [Conn.Events] does.
func (r *Roamer) Events(ctx context.Context) iter.Seq2[Event, error] { return loop(ctx, r.Next) }

// move connects to another daemon and queues the event about it.
func (r *Roamer) move(ctx context.Context) error {
	var last error
	// ended returns the error after the end of ctx, with the reason for the missing session, because no event has it.
	ended := func() error {
		if last == nil {
			return wrap("receive", ctx.Err())
		}
		return &Error{Op: "receive", Detail: "no daemon accepts a session: " + last.Error(), Err: ctx.Err()}
	}
	for pause := roamPause; ; pause = min(2*pause, roamPauseMax) {
		r.mu.Lock()
		addrs, first := slices.Clone(r.addrs), r.at+1 // the lost one comes last
		r.mu.Unlock()
		for k := range addrs {
			i := (first + k) % len(addrs)
			c, err := r.dial(ctx, addrs[i])
			if ctx.Err() != nil {
				if c != nil {
					c.Abort()
				}
				return ended()
			}
			if err != nil {
				last = err
				continue
			}
			return r.moved(ctx, c, addrs[i])
		}
		for _, lasting := range []error{ErrIllegalName, ErrAuth, ErrVersion, ErrIllegalAddress} {
			if errors.Is(last, lasting) {
				return last
			}
		}
		if !jitter.Sleep(ctx, jitter.Shorten(pause)) {
			return ended()
		}
		r.mu.Lock()
		closed := r.closed
		r.mu.Unlock()
		if closed {
			return wrap("receive", errClosed)
		}
	}
}

// dial opens a session. Another cluster may have taken over a learned address, so it checks the name there.
func (r *Roamer) dial(ctx context.Context, addr string) (*Conn, error) {
	c, err := Dial(ctx, addr, r.opts...)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	cluster, isGiven := r.cluster, slices.Contains(r.addrs[:r.given], addr)
	r.mu.Unlock()
	s, _ := c.Session()
	if isGiven || s.Cluster == cluster {
		return c, nil
	}
	c.Abort()
	detail := fmt.Sprintf("the daemon belongs to the cluster %q, not to %q", s.Cluster, cluster)
	return nil, &Error{Op: "dial " + addr, Code: ErrCouldNotConnect, Detail: detail}
}

// adopt makes c the current session. at is the index of its address. The caller holds the lock, or is the only user
// of r.
func (r *Roamer) adopt(c *Conn, at int) {
	r.conn, r.at = c, at
	s, ok := c.Session()
	if ok && s.Cluster != r.cluster {
		r.cluster, r.addrs = s.Cluster, r.addrs[:r.given]
	}
	r.learn(c.Peers())
}

// moved joins the wanted groups in c, then makes c the current session. Before that, Join and Leave send nothing: they
// only change the wanted groups. So a request of moved cannot undo a later one of the program.
func (r *Roamer) moved(ctx context.Context, c *Conn, addr string) error {
	var joined []string
	var refused []Event
	r.mu.Lock()
	for !r.closed && !slices.Equal(joined, r.wants) {
		wants := slices.Clone(r.wants)
		r.mu.Unlock()
		for _, g := range joined {
			if !slices.Contains(wants, g) {
				_ = c.Leave(ctx, g) // an error comes again below, or with the next event
			}
		}
		for _, g := range wants {
			if slices.Contains(joined, g) {
				continue
			}
			if err := c.Join(ctx, g); errors.Is(err, ErrIllegalGroup) { // the daemons can have different protocols
				refused = append(refused, &Rejected{Request: RequestJoin, Groups: []string{g}, Reason: err.Error()})
			}
		}
		if ctx.Err() != nil {
			c.Abort()
			return wrap("receive", ctx.Err())
		}
		joined = wants
		r.mu.Lock()
	}
	defer r.mu.Unlock()
	if r.closed {
		c.Abort()
		return wrap("receive", errClosed)
	}
	r.adopt(c, max(slices.Index(r.addrs, addr), 0))
	r.queue = append(r.queue, &Moved{Address: addr, PrivateGroup: c.PrivateGroup(), Rejoins: joined})
	r.queue = append(r.queue, refused...)
	return nil
}

// learn replaces the learned addresses and keeps the given ones. Addresses keep their order, so that moves reach all
// daemons in turn. The caller holds the lock, or is the only user of r.
func (r *Roamer) learn(list []Peer) {
	if len(list) == 0 {
		return
	}
	here, with := r.addrs[r.at], scheme
	if strings.HasPrefix(here, secureScheme) {
		with = secureScheme // never continue without TLS
	}
	known := []string{here}
	var further []string // they come last, so that a silent daemon delays the next daemon only once
	for _, p := range list {
		for i, a := range p.Addresses {
			if i == 0 {
				known = append(known, with+a)
			} else {
				further = append(further, with+a)
			}
		}
	}
	known = append(known, further...)
	learned := slices.DeleteFunc(r.addrs[r.given:], func(a string) bool { return !slices.Contains(known, a) })
	r.addrs = r.addrs[:r.given+len(learned)]
	for _, a := range known {
		if !slices.Contains(r.addrs, a) {
			r.addrs = append(r.addrs, a)
		}
	}
	r.at = slices.Index(r.addrs, here)
}

// Close closes the current session and ends the Roamer. It may be called more than once.
func (r *Roamer) Close() error {
	r.mu.Lock()
	c := r.conn
	r.closed, r.conn = true, nil
	r.mu.Unlock()
	if c == nil {
		return nil
	}
	return c.Close()
}
