// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"fmt"
	"slices"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/node"
)

// Members implements admin.Daemon.
func (c *Control) Members(ctx context.Context) (api.Members, error) {
	st, err := c.read(ctx)
	if err != nil {
		return api.Members{}, err
	}
	var s api.Status
	c.configuration(&st, &s)
	var departed []api.Member
	for _, d := range st.Departed {
		departed = append(departed, api.Member{Name: d.Name, Address: d.Addr.String()})
	}
	return api.Members{
		Ring: s.Ring, Leader: s.Leader, Primary: s.Primary, PrimaryReason: s.PrimaryReason,
		Members: s.Members, Missing: s.Missing, Others: s.Others, Departed: departed, TooOld: s.TooOld,
		NonVoters: st.data.NonVoters(slices.Concat(s.Members, s.Missing)),
	}, nil
}

// Groups implements admin.Daemon.
func (c *Control) Groups(ctx context.Context, after string, limit int) (api.GroupPage, error) {
	p := api.GroupPage{Groups: []api.GroupSummary{}}
	err := c.host.Read(ctx, func(m *node.Machine, _ time.Duration) {
		g := m.Groups()
		p.Total = g.Count()
		for name := range g.GroupsAfter(after) {
			if k := len(p.Groups); k == limit {
				p.Next = p.Groups[k-1].Name
				break
			}
			s := api.GroupSummary{Name: name}
			s.Members, s.Here = g.Size(name)
			p.Groups = append(p.Groups, s)
		}
	})
	return p, err
}

// Group implements admin.Daemon.
func (c *Control) Group(ctx context.Context, name string) (api.Group, error) {
	g := api.Group{Name: name, Names: []string{}}
	var found bool
	err := c.host.Read(ctx, func(m *node.Machine, _ time.Duration) {
		t := m.Groups()
		id, ok := t.ViewID(name)
		if !ok {
			return
		}
		found = true
		g.View = fmt.Sprintf("%08x.%08x.%d", id[0], id[1], id[2])
		g.Size, g.Here = t.Size(name)
		for i, x := range t.Members(name) {
			if i == api.MaxGroupMembers {
				break
			}
			g.Names = append(g.Names, x.Private)
		}
	})
	if err == nil && !found {
		err = &api.Error{Code: api.CodeNotFound, Text: fmt.Sprintf("there is no group %.64q", name), Next: "\"evensong groups\" lists all groups"}
	}
	return g, err
}

// sessionOf is a client as the admin plane shows it.
func sessionOf(m *node.Machine, s *node.SessionStatus, now time.Duration) api.Session {
	out := api.Session{
		ID: s.ID, Name: s.Name, State: s.State.String(), Dialect: s.Protocol, Age: api.Duration(now - s.Since),
		QueuedBytes: s.QueuedBytes, Queued: s.QueuedMessages, HighBytes: s.HighBytes, Slow: s.OverSince != 0, Dropped: s.Dropped,
		BytesWritten: s.WrittenBytes, WaitingBytes: s.InputBytes, Waits: s.InputStalled, Groups: []string{},
	}
	out.TLS, out.Certificate = s.TLS, s.Cert
	if s.Peer.IsValid() {
		out.Peer = s.Peer.String()
	}
	if s.StalledSince != 0 {
		out.Stalled = api.Duration(now - s.StalledSince)
	}
	var names []string
	names, out.InGroups = m.Groups().GroupsOf(s.ID, groupsShown)
	out.Groups = append(out.Groups, names...)
	return out
}

// groupsShown bounds the groups that are listed for one session.
const groupsShown = 20

// Sessions implements admin.Daemon. The clients of etcd's port have the highest IDs.
func (c *Control) Sessions(ctx context.Context, after uint64, limit int) (api.SessionPage, error) {
	p := api.SessionPage{Sessions: []api.Session{}}
	err := c.host.Read(ctx, func(m *node.Machine, now time.Duration) {
		p.Total = m.Stats().Sessions
		page := m.SessionPage(after, limit+1)
		for i := range page {
			p.Sessions = append(p.Sessions, sessionOf(m, &page[i], now))
		}
	})
	others, total := c.host.EtcdClients().Page(after, limit+1-len(p.Sessions))
	p.Total += total
	p.Sessions = append(p.Sessions, others...)
	if len(p.Sessions) > limit {
		p.Sessions = p.Sessions[:limit]
		p.Next = p.Sessions[limit-1].ID
	}
	return p, err
}
