// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"slices"
	"time"

	"evensong/internal/config"
	"evensong/internal/host"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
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
	var told []evs.ProcID
	tell := func(m *node.Machine, now time.Duration, fx *host.Effects) {
		conf := m.Configuration()
		if conf == nil {
			return
		}
		members := slices.Clone(conf.Members)
		told = slices.DeleteFunc(members, func(p evs.ProcID) bool {
			return p.Name == me ||
				!slices.Contains(told, p) && m.SendAdmin(now, p.Name, appendCall(callName, 0, []byte(long)), fx) != node.AdminReached
		})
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

// handleName takes the long name of another daemon. The short name has its hash, so no daemon can claim another one.
func (c *Control) handleName(from, long string) {
	if names := c.cfg.Load().Names; names != nil && len(long) <= config.MaxLongName && config.ShortName(long) == from {
		names.Add(from, long)
	}
}
