// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"context"
	"errors"

	"evensong/client"
	"evensong/internal/proto/flush"
)

// Join asks to become a member of a group. It returns when the request is in the send buffer. The first [View] of the
// group shows that the join took effect. All members must agree first. If the session is already a member, Join
// returns [ErrIllegalGroup].
func (c *Conn) Join(ctx context.Context, group string) error {
	return c.request(ctx, "join", group, func() error { return c.machine.Join(group, &c.fx) }, c.under.Join)
}

// Leave asks to leave a group. The event [SelfLeave] confirms it. No flush is needed. If the session is not a member
// yet, or is leaving, Leave returns [ErrIllegalGroup].
func (c *Conn) Leave(ctx context.Context, group string) error {
	return c.request(ctx, "leave", group, func() error { return c.machine.Leave(group, &c.fx) }, func(ctx context.Context, group string) error {
		return c.under.Leave(context.WithoutCancel(ctx), group) // the machine has noted it
	})
}

// request checks a join or leave with the machine, then sends it to the daemon.
func (c *Conn) request(ctx context.Context, verb, group string, ask func() error, send func(context.Context, string) error) error {
	if err := c.acquire(ctx); err != nil {
		return &client.Error{Op: op(verb, group), Err: err}
	}
	defer c.release()
	if err := ask(); err != nil {
		c.fx.Reset()
		return refused(verb, group, err)
	}
	c.fx.Reset()
	return send(ctx, group)
}

// Flush answers a [FlushRequest]. The program cannot send to the group until it receives the next [View]. Without a
// request that the program has received, Flush returns [ErrIllegalState]. If the session is not a member, or is
// leaving, it returns [ErrIllegalGroup].
func (c *Conn) Flush(ctx context.Context, group string) error {
	if err := c.acquire(ctx); err != nil {
		return &client.Error{Op: op("flush", group), Err: err}
	}
	defer c.release()
	if c.machine.Membership(group) == flush.Joined && !c.received.of(group).asked {
		// The request may be on its way to the program, which cannot answer it yet.
		return refused("flush", group, flush.RefuseState)
	}
	if err := c.machine.Flush(c.now(), group, &c.fx); err != nil {
		return refused("flush", group, err)
	}
	c.received.answered(group)
	return c.perform()
}

// Send sends data to the members of a group's current view, as a [client.Agreed] message of type 0. It is the short
// form of Multicast.
func (c *Conn) Send(ctx context.Context, group string, data []byte) error {
	return c.Multicast(ctx, group, client.Agreed, 0, data)
}

// Multicast sends a message to the members of a group's current view. The group can also be the private group of a
// session. messType is a tag for the receiving program, at least [MinMessageType]. The data may be empty. Multicast
// copies it.
//
// Multicast returns when the message is in the send buffer, as [client.Conn.Multicast] does. If the session is not a
// member, it returns [ErrIllegalGroup]. Between Flush and the next view it returns [ErrIllegalState], or waits with
// [WithAutoFlush]. An update to the group of a [Replica] also waits for slow members.
//
// The arguments have another order than those of [client.Conn.Multicast], which takes several groups.
func (c *Conn) Multicast(ctx context.Context, group string, service client.Service, messType int16, data []byte) error {
	return c.MulticastParts(ctx, group, service, messType, [][]byte{data})
}

// MulticastParts is like Multicast, but joins several pieces of data into one message.
func (c *Conn) MulticastParts(ctx context.Context, group string, service client.Service, messType int16, parts [][]byte) error {
	rn := c.replica.Load()
	if rn != nil && rn.group == group {
		return rn.multicast(ctx, service, messType, parts)
	}
	return c.multicast(ctx, group, service, messType, parts)
}

func (c *Conn) multicast(ctx context.Context, group string, service client.Service, messType int16, parts [][]byte,
) error {
	return c.cast(ctx, "multicast to", group, parts, func() error {
		return c.machine.Multicast(group, flush.Service(service), messType, nil, &c.fx)
	})
}

// Subgroupcast sends a message to some members of the current view: up to [client.MaxGroups] private groups. They
// receive it in the view in which it was sent. If a receiver is not in the view, Subgroupcast returns
// [ErrIllegalReceivers]. Otherwise it is like Multicast.
func (c *Conn) Subgroupcast(ctx context.Context, group string, receivers []string, service client.Service, messType int16, data []byte) error {
	return c.SubgroupcastParts(ctx, group, receivers, service, messType, [][]byte{data})
}

// SubgroupcastParts is like Subgroupcast, but joins several pieces of data into one message.
func (c *Conn) SubgroupcastParts(ctx context.Context, group string, receivers []string, service client.Service, messType int16, parts [][]byte) error {
	return c.cast(ctx, "subgroupcast in", group, parts, func() error {
		return c.machine.Subgroupcast(group, receivers, flush.Service(service), messType, nil, &c.fx)
	})
}

// Unicast sends a message to one member of the current view, as Subgroupcast does.
func (c *Conn) Unicast(ctx context.Context, group, receiver string, service client.Service, messType int16, data []byte) error {
	return c.Subgroupcast(ctx, group, []string{receiver}, service, messType, data)
}

// cast sends a message of the program. ask lets the machine encode it.
func (c *Conn) cast(ctx context.Context, verb, group string, parts [][]byte, ask func() error) error {
	for {
		if err := c.acquire(ctx); err != nil {
			return &client.Error{Op: op(verb, group), Err: err}
		}
		err := c.mayCast(group)
		if err == nil {
			err = ask()
		}
		if err == nil {
			s := &c.fx.Sends[0]
			all := append(append(make([][]byte, 0, len(parts)+1), parts...), s.Tail)
			err = c.under.MulticastParts(ctx, client.Service(s.Service), s.Type, all, s.Groups...)
			c.fx.Reset()
			c.release()
			return err
		}
		c.fx.Reset()
		changed := c.changed
		over := c.ended
		c.release()
		if !c.opts.autoFlush || over || !errors.Is(err, flush.RefuseState) {
			return refused(verb, group, err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &client.Error{Op: op(verb, group), Err: ctx.Err()}
		}
	}
}

// mayCast refuses messages for a view that the program has not received yet. The caller holds the lock.
func (c *Conn) mayCast(group string) error {
	if c.opts.autoFlush {
		return nil
	}
	if id, ok := c.machine.Installed(group); ok && c.received.of(group).view != client.ViewID(id) {
		return flush.RefuseState
	}
	return nil
}
