// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"time"

	"evensong/internal/server/config"
)

// resolveTime is how long a start or a reload waits for host names. The running daemon looks up the others.
const resolveTime = 5 * time.Second

func resolve(ctx context.Context, c config.Config) (config.Config, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTime)
	defer cancel()
	return config.Resolve(ctx, c, net.DefaultResolver)
}

// Locate looks up the host names of a configuration, and finds out which of its daemons this process is.
func Locate(ctx context.Context, c config.Config) (config.Config, config.Identity, error) {
	c, err := resolve(ctx, c)
	if err != nil {
		return c, config.Identity{}, err
	}
	self, err := config.Identify(&c, c.Local.Name, config.ThisHost)
	return c, self, err
}

// LogWarnings logs the problems of a configuration that do not keep the daemon from starting, and further ones.
func LogWarnings(log *slog.Logger, c *config.Config, more ...config.Problem) {
	list := slices.Concat(c.Warnings, siteVoters(c))
	if p, ok := c.Unsealed(); ok {
		list = append(list, p)
	}
	for _, p := range append(list, more...) {
		log.Log(context.Background(), LevelOf(p), "configuration", "reason", p.String())
	}
}

// LevelOf returns the log level of a problem that does not keep the daemon from starting.
func LevelOf(p config.Problem) slog.Level {
	if p.Severity == config.Notice {
		return slog.LevelInfo
	}
	return slog.LevelWarn
}

// FollowFile completes h for a daemon that has a configuration file. Operators find the daemon at the default socket,
// and can have it reload the file with reread.
func (h *Config) FollowFile(c *config.Config, self int, reread func() (config.Config, error)) {
	h.Admin.UseDefaultSocket(c, self)
	h.Reread = func(ctx context.Context) (config.Config, error) {
		next, err := reread()
		if err != nil {
			return next, err
		}
		return resolve(ctx, next)
	}
}
