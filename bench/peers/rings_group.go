// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"evensong/bench/run"
	"evensong/client"
)

const groupName = "rings"

// group has a client at each daemon, and notes when views and messages arrive.
type group struct {
	mu      sync.Mutex
	members map[string]*member // by daemon; without the victim of a fault
	// split describes the first view that separated two of the members, after the last call of takeSplit.
	split string
}

type member struct {
	conn              *client.Conn
	view              *client.View
	viewAt, messageAt time.Time
	lost              error // why the session has ended
}

// connect adds a client at each daemon that has none.
func (g *group) connect(ctx context.Context, daemons []*run.Daemon) error {
	if g.members == nil {
		g.members = map[string]*member{}
	}
	for _, d := range daemons {
		if g.members[d.Name] != nil {
			continue
		}
		conn, err := client.Dial(ctx, "unix:"+d.Unix, client.WithName("rings"))
		if err != nil {
			return err
		}
		m := &member{conn: conn}
		g.mu.Lock()
		g.members[d.Name] = m
		g.mu.Unlock()
		go g.receive(d.Name, m)
		if err := conn.Join(ctx, groupName); err != nil {
			return err
		}
	}
	return nil
}

// receive ends with the session.
func (g *group) receive(daemon string, m *member) {
	for m.lost == nil {
		event, err := m.conn.Next(context.Background())
		now := time.Now()
		g.mu.Lock()
		m.lost = err
		switch e := event.(type) {
		case *client.Message:
			m.messageAt = now
		case *client.View:
			g.noteView(daemon, e)
			m.view, m.viewAt = e, now
		}
		g.mu.Unlock()
	}
}

// noteView notes a view that lacks a member, or whose members come from different views. The lock is held.
func (g *group) noteView(daemon string, v *client.View) {
	if g.split == "" && g.members[daemon] != nil && (len(v.Members) < len(g.members) || len(v.VSSets) > 1) {
		g.split = fmt.Sprintf("the client at %s got a view with %d of %d members, from %d earlier views",
			daemon, len(v.Members), len(g.members), len(v.VSSets))
	}
}

func (g *group) takeSplit() (split string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	split, g.split = g.split, ""
	return split
}

// forget stops expecting the client of a daemon in views. The caller ends its session.
func (g *group) forget(daemon string) *client.Conn {
	g.mu.Lock()
	defer g.mu.Unlock()
	conn := g.members[daemon].conn
	delete(g.members, daemon)
	return conn
}

func (g *group) close() {
	for _, m := range g.members {
		m.conn.Abort()
	}
}

// awaitView waits until all members have one view with exactly themselves. It returns when the last one received it.
func (g *group) awaitView(ctx context.Context) (time.Time, error) {
	var want []string
	for _, m := range g.members {
		want = append(want, m.conn.PrivateGroup())
	}
	slices.Sort(want)
	some := slices.Collect(maps.Values(g.members))[0]
	return g.await(ctx, "common view", func(m *member) (time.Time, bool) {
		return m.viewAt, m.view != nil && some.view != nil && m.view.ID == some.view.ID &&
			len(m.view.Members) == len(want) && slices.Equal(slices.Sorted(slices.Values(m.view.Members)), want)
	})
}

// await waits until all members have an event, and returns the latest of their times.
func (g *group) await(ctx context.Context, what string, has func(*member) (time.Time, bool)) (time.Time, error) {
	for {
		var last time.Time
		var missing []string
		var lost error
		g.mu.Lock()
		for daemon, m := range g.members {
			if at, ok := has(m); !ok {
				missing = append(missing, daemon)
			} else if at.After(last) {
				last = at
			}
			if m.lost != nil {
				lost = fmt.Errorf("the client at %s: %w", daemon, m.lost)
			}
		}
		g.mu.Unlock()
		if lost != nil || len(missing) == 0 {
			return last, lost
		}
		if err := run.Pause(ctx, 20*time.Millisecond); err != nil {
			slices.Sort(missing)
			return last, fmt.Errorf("no %s at %s: %w", what, strings.Join(missing, " "), err)
		}
	}
}
