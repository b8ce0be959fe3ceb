// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/proto/node"
	"evensong/internal/proto/ring"
	"evensong/internal/server/host"
)

var _ admin.Daemon = (*Control)(nil)

// CloseSession implements admin.Daemon.
func (c *Control) CloseSession(ctx context.Context, id uint64) error {
	found := c.host.EtcdClients().Close(id)
	if found {
		return nil
	}
	err := c.host.Change(ctx, func(m *node.Machine, now time.Duration, fx *host.Effects) { found = m.CloseSession(now, id, fx) })
	if err == nil && !found {
		err = &api.Error{Code: api.CodeNotFound, Text: fmt.Sprintf("there is no session %d", id), Next: "\"evensong monitor sessions\" lists all sessions"}
	}
	return err
}

// Partition implements admin.Daemon.
func (c *Control) Partition(ctx context.Context, p api.Partition) error {
	number, components := c.partitions.Add(1), map[string]int{}
	for name, component := range p.Components {
		short, _, err := c.findDaemon(ctx, name)
		if err != nil {
			return err
		}
		components[short] = component
	}
	begin := func(ctx context.Context) error {
		return c.host.Change(ctx, func(m *node.Machine, now time.Duration, fx *host.Effects) {
			if c.partitions.Load() == number {
				m.Partition(now, now+time.Duration(p.Lease), components, fx)
			}
		})
	}
	if p.Delay <= 0 {
		return begin(ctx)
	}
	time.AfterFunc(time.Duration(p.Delay), func() { _ = begin(context.Background()) }) // fails if the host has ended
	return nil
}

// Heal implements admin.Daemon.
func (c *Control) Heal(ctx context.Context) (ended bool, err error) {
	c.partitions.Add(1)
	err = c.host.Change(ctx, func(m *node.Machine, now time.Duration, fx *host.Effects) {
		ended = m.Status(now).Partition != nil
		m.Heal(now, fx)
	})
	if err != nil { // the loop may still set ended
		return false, err
	}
	return ended, nil
}

// Set implements admin.Daemon. The log level changes only if the windows could be.
func (c *Control) Set(ctx context.Context, s api.Settings) (api.Settings, error) {
	level := c.cfg.Load().Level
	var to slog.Level
	if s.LogLevel != "" {
		if level == nil {
			return s, &api.Error{Code: api.CodeRefused, Text: "the log level of this daemon cannot be changed while it runs"}
		}
		var err error
		if to, err = parseLevel(s.LogLevel); err != nil {
			return s, err
		}
	}
	if s.Windows() {
		var refused error
		err := c.host.Read(ctx, func(m *node.Machine, now time.Duration) {
			refused = m.SetWindows(now, window(s.Window), window(s.PersonalWindow), window(s.AcceleratedWindow))
		})
		switch {
		case err != nil:
			return s, err
		case refused != nil:
			return s, api.Invalid(fmt.Sprintf("choose values with accelerated-window <= personal-window <= window <= %d", ring.MaxSpan/2), "%v", refused)
		}
	}
	if s.LogLevel != "" {
		level.Set(to)
	}
	st, err := c.Status(ctx)
	w := st.Windows // in force now, though the ring uses them from its next visit of the token on
	return api.Settings{Window: &w.Global, PersonalWindow: &w.Personal, AcceleratedWindow: &w.Accelerated, LogLevel: st.LogLevel}, err
}

// window returns the machine's value for a window that can stay as it is. Zero and less are no windows.
func window(n *int) int {
	if n == nil {
		return 0
	}
	return *n
}

func parseLevel(name string) (l slog.Level, err error) {
	if !slices.Contains([]string{"debug", "info", "warn", "error"}, name) {
		return 0, api.Invalid("use debug, info, warn or error", "unknown log level %.20q", name)
	}
	return l, l.UnmarshalText([]byte(name))
}

func levelName(l slog.Level) string { return strings.ToLower(l.String()) }

// Reload implements admin.Daemon.
func (c *Control) Reload(ctx context.Context) (api.Reloaded, error) {
	return c.cfg.Load().Reload(ctx)
}

// Terminate implements admin.Daemon.
func (c *Control) Terminate(context.Context) error {
	c.host.Terminate()
	return nil
}
