// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"slices"
	"time"

	"evensong/internal/admin/api"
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
	long := names.Long(me)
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

// LongName returns the name that the operator has given to the daemon with a short name, as far as it is known here.
func (c *Control) LongName(short string) string { return c.cfg.Load().Names.Long(short) }

// WithLongNames replaces the short names in a text.
func (c *Control) WithLongNames(text string) string { return c.cfg.Load().Names.In(text) }

// findDaemon returns the short name of the daemon that an operator calls name: see config.FindName. It looks among the
// members, the voters and the configured daemons. If isKnown is false, short is the short form of name itself.
func (c *Control) findDaemon(ctx context.Context, name string) (short string, isKnown bool, err error) {
	if name == "" {
		return "", true, nil
	}
	names := []string{c.host.Config().Name}
	for _, d := range c.cfg.Load().Daemons {
		names = append(names, d.Name)
	}
	err = c.host.Read(ctx, func(m *node.Machine, _ time.Duration) {
		if conf := m.Configuration(); conf != nil {
			names = append(names, host.Names(conf.Members)...)
		}
		for _, v := range m.DataVoters() {
			names = append(names, v.Name)
		}
	})
	if err != nil {
		return "", false, err
	}
	for i := range names {
		names[i] = c.LongName(names[i])
	}
	i, err := config.FindName(names, name)
	switch {
	case err != nil:
		return "", false, api.Invalid("use one of these names", "%v", err)
	case i < 0:
		return config.ShortName(name), false, nil
	}
	return config.ShortName(names[i]), true, nil
}
