// SPDX-License-Identifier: Apache-2.0

package timing

import (
	"context"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/vsync"
)

// member is a session of a measurement, with view synchrony or without.
type member struct {
	plain *client.Conn
	flush *vsync.Conn // nil without view synchrony
}

// dial opens session number i. With view synchrony it answers flush requests automatically, like the members of Spread.
func (c *Config) dial(ctx context.Context, i int) (member, error) {
	conn, _, err := cli.DialOne(ctx, c.Session, c.Servers, i)
	if err != nil {
		return member{}, err
	}
	m := member{plain: conn}
	if c.Flush {
		if m.flush, err = vsync.Wrap(conn, vsync.WithAutoFlush()); err != nil {
			conn.Close()
			return member{}, err
		}
	}
	return m, nil
}

func (m member) name() string { return m.plain.PrivateGroup() }

func (m member) join(ctx context.Context, group string) error {
	if m.flush != nil {
		return m.flush.Join(ctx, group)
	}
	return m.plain.Join(ctx, group)
}

func (m member) leave(ctx context.Context, group string) error {
	if m.flush != nil {
		return m.flush.Leave(ctx, group)
	}
	return m.plain.Leave(ctx, group)
}

// sayDone informs the load members that this measuring member has finished. It must be in the group.
func (m member) sayDone(ctx context.Context, group string) error {
	if m.flush != nil {
		return m.flush.Multicast(ctx, group, client.Safe, doneType, nil)
	}
	return m.plain.Multicast(ctx, client.Safe, doneType, nil, group)
}

func (m member) close() {
	if m.flush != nil {
		m.flush.Close()
		return
	}
	m.plain.Close()
}

// happened has the relevant part of an event. The zero value is an irrelevant event.
type happened struct {
	group   string
	members int    // of a view with this session
	left    bool   // the daemons have ordered the own leave
	done    string // name of a measuring member that has finished
}

// next waits for an event. It returns refused requests as errors.
func (m member) next(ctx context.Context) (happened, error) {
	if m.flush != nil {
		ev, err := m.flush.Next(ctx)
		if err != nil {
			return happened{}, err
		}
		switch ev := ev.(type) {
		case *vsync.View:
			return happened{group: ev.Group, members: len(ev.Members)}, nil
		case *vsync.SelfLeave:
			return happened{group: ev.Group, left: true}, nil
		case *vsync.Message:
			return message(ev.Group, ev.Sender, ev.Service, ev.Type), nil
		case *vsync.Rejected:
			return happened{}, cli.RefusedRequest(&ev.Rejected)
		}
		return happened{}, nil
	}
	ev, err := m.plain.Next(ctx)
	if err != nil {
		return happened{}, err
	}
	switch ev := ev.(type) {
	case *client.View:
		return happened{group: ev.Group, members: len(ev.Members)}, nil
	case *client.SelfLeave:
		return happened{group: ev.Group, left: true}, nil
	case *client.Message:
		return message(ev.GroupName(), ev.Sender, ev.Service, ev.Type), nil
	case *client.Rejected:
		return happened{}, cli.RefusedRequest(ev)
	}
	return happened{}, nil
}

func message(group, sender string, service client.Service, messType int16) happened {
	if messType == doneType && service.Level() == client.Safe {
		return happened{group: group, done: sender}
	}
	return happened{}
}

// await waits for an event in the group.
func (m member) await(ctx context.Context, group string, what func(happened) bool) error {
	for {
		h, err := m.next(ctx)
		if err != nil {
			return err
		}
		if h.group == group && what(h) {
			return nil
		}
	}
}
