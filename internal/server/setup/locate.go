// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"evensong/internal/server/config"
	"evensong/internal/shared/jitter"
)

// resolveTime is how long a start or a reload waits for host names. The running daemon looks up the others.
const resolveTime = 5 * time.Second

func resolve(ctx context.Context, c config.Config, dns config.Resolver) (config.Config, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTime)
	defer cancel()
	return config.Resolve(ctx, c, dns)
}

// FindPeers returns the configuration of an embedded daemon with the addresses of its peers by name. A daemon that
// starts without any address forms a ring of one at once, in which its clients would miss the members of their groups.
func FindPeers(ctx context.Context, c *config.Config, dns config.Resolver) *config.Config {
	if dns == nil {
		dns = net.DefaultResolver
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTime)
	defer cancel()
	return new(config.ResolvePeers(ctx, *c, dns))
}

// Locate looks up the host names of a configuration, and finds out which of its daemons this process is. If a DNS
// answer may be the reason why it cannot, Locate warns in log, and tries again until ctx ends.
func Locate(ctx context.Context, c config.Config, log *slog.Logger) (config.Config, config.Identity, error) {
	return locate(ctx, c, log, net.DefaultResolver, config.ThisHost)
}

func locate(ctx context.Context, written config.Config, log *slog.Logger, dns config.Resolver,
	here func() (config.Host, error)) (config.Config, config.Identity, error) {
	var warnAt time.Time
	for wait := findFirst; ; wait = min(2*wait, findAlone) {
		c, err := resolve(ctx, written, dns)
		if err != nil {
			return c, config.Identity{}, err
		}
		self, err := config.Identify(&c, c.Local.Name, here)
		dependsOnDNS := c.Local.Name == "" && slices.ContainsFunc(c.Daemons, config.Daemon.IsLookedUp)
		if err == nil {
			err = checkInterfaces(c.Daemons[self.Index])
			dependsOnDNS = true
		}
		if err == nil || !dependsOnDNS {
			return c, self, err
		}
		if !time.Now().Before(warnAt) {
			warnAt = time.Now().Add(findWarn)
			log.Warn("the daemon cannot start yet, and keeps looking up the host names of the file",
				"reason", err.Error())
		}
		if !jitter.Sleep(ctx, wait) {
			return c, self, err
		}
	}
}

// checkInterfaces fails if an interface of d has no address. Otherwise the daemon could listen on all addresses by
// mistake.
func checkInterfaces(d config.Daemon) error {
	for _, in := range d.Interfaces {
		if !in.Addr.IsValid() {
			return fmt.Errorf("cannot resolve the interface %q of daemon %q; write its IP address in the file",
				in.Host, d.Name)
		}
	}
	return nil
}

// LogWarnings logs the problems of a configuration that do not keep the daemon from starting, and further ones.
func LogWarnings(log *slog.Logger, c *config.Config, more ...config.Problem) {
	list := slices.Concat(c.Warnings, siteVoters(c))
	if p, ok := c.Unsealed(); ok {
		list = append(list, p)
	}
	logProblems(log, append(list, more...)...)
}

func logProblems(log *slog.Logger, problems ...config.Problem) {
	for _, p := range problems {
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
		return resolve(ctx, next, net.DefaultResolver)
	}
}
