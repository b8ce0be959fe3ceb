// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
)

// handleChange notes that the membership has changed. The loop calls it.
func (c *Control) handleChange() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// introduce sends the daemon's long name to each new member, until ctx ends. Without a file, the others cannot know it.
func (c *Control) introduce(ctx context.Context) {
	me, names := c.host.Config().Name, c.cfg.Load().Names
	long := names.In(me)
	if long == me {
		return
	}
	var told []evs.ProcID // members that have the name
	tell := func(m *node.Machine, now time.Duration, fx *host.Effects) {
		conf := m.Configuration()
		if conf == nil {
			return
		}
		told = slices.DeleteFunc(told, func(p evs.ProcID) bool { return !slices.Contains(conf.Members, p) })
		for _, p := range conf.Members {
			if p.Name == me || slices.Contains(told, p) {
				continue
			}
			reach := m.SendAdmin(now, p.Name, appendCall(callName, 0, []byte(long)), fx)
			if reach == node.AdminReached {
				told = append(told, p)
			}
		}
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.changed:
			_ = c.host.Change(ctx, tell) // fails if the host has ended
		}
	}
}

// handleName takes the long name of another daemon. It drops a text that does not shorten to the sender's name.
func (c *Control) handleName(from, long string) {
	if names := c.cfg.Load().Names; names != nil && len(long) <= config.MaxLongName && config.ShortName(long) == from {
		names.Add(from, long)
	}
}
