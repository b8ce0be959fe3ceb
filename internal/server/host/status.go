// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/shared/version"
)

// Read runs f in the loop, between two inputs of the machine. It fails like Do.
func (h *Host) Read(ctx context.Context, f func(m *node.Machine, now time.Duration)) error {
	return h.Do(ctx, func(now time.Duration) { f(h.core.node, now) })
}

// Change runs an input of the machine in the loop, and performs its effects. It fails like Do.
func (h *Host) Change(ctx context.Context, f func(m *node.Machine, now time.Duration, fx *Effects)) error {
	c := h.core
	return h.Read(ctx, func(m *node.Machine, now time.Duration) {
		f(m, now, &c.fx)
		c.perform()
	})
}

// Progress returns a number that rises with rotations of the token and with attempts to form a ring. moving says that
// it must rise in a working daemon: a single daemon need not pass a token.
func (h *Host) Progress(ctx context.Context) (steps uint64, moving bool, err error) {
	err = h.Read(ctx, func(m *node.Machine, _ time.Duration) {
		s := m.Stats().Order
		steps = s.Rotations + s.Attempts + s.Installs
		c := m.Configuration()
		moving = c != nil && len(c.Members) > 1
	})
	return steps, moving, err
}

// DataProgress is Progress for the goroutine that applies updates of replicated data. One step can take seconds.
func (h *Host) DataProgress() (steps uint64, moving bool) { return h.core.data.progress() }

// Members returns the members of the installed configuration, in ring order; none before the first.
func (h *Host) Members(ctx context.Context) (members []evs.ProcID, err error) {
	err = h.Read(ctx, func(m *node.Machine, _ time.Duration) {
		if c := m.Configuration(); c != nil {
			members = c.Members
		}
	})
	return members, err
}

// Names returns the names of daemons.
func Names(ps []evs.ProcID) []string {
	out := make([]string, len(ps))
	for i, p := range ps {
		out[i] = p.Name
	}
	return out
}

// Version returns the version of this build.
func Version() string { return version.This().Version }
