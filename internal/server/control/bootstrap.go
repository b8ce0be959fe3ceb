// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/server/host"
)

// Bootstrap implements admin.Daemon. It returns when the daemon accepts updates. During the searchTime after its start,
// the daemon waits, also with Force: it may have lost its disk, and its former cluster finds it by its host name, at
// its address or by multicast. A daemon without a host name that has met all its peers does not wait. The error is
// replica.ErrExists while a cluster calls this daemon as its voter (JOIN-8).
func (c *Control) Bootstrap(ctx context.Context, b api.Bootstrap) (api.Done, error) {
	me := c.host.Config().Name
	udp := c.host.Config().Transport
	isUnknown := udp.Bind.Port() == 0 && len(udp.Groups) == 0 // no former cluster can find a port that is new
	isProposed := false
	try := func(m *node.Machine, now time.Duration, fx *host.Effects) error {
		r := m.Replica()
		err := r.CheckBootstrap()
		if errors.Is(err, replica.ErrExists) && isProposed && slices.Equal(r.Voting(), []string{me}) {
			return nil
		}
		if err != nil {
			return err
		}
		silent := m.SilentPeers()
		hasHeardAll := m.HasMetPeers() || (len(silent) == 0 && isUnknown)
		if !hasHeardAll && now < searchTime {
			return errSearching
		}
		err = m.Bootstrap(now, b.Force, fx)
		if errors.Is(err, node.ErrSilentPeers) {
			text := err.Error() + ": " + strings.Join(silent, ", ")
			return api.Advise(api.CodeConflict, err, advice.Plain(text),
				advice.Textf("start the peers. Only if none of them has data: %s", advice.ForceBootstrap))
		}
		if err == nil { // retry, because a membership change voids the proposal; a duplicate has no effect
			isProposed = true
			return replica.ErrComparing
		}
		return err
	}
	err := await(ctx, func() (bool, error) {
		var refused error
		err := c.host.Change(ctx, func(m *node.Machine, now time.Duration, fx *host.Effects) {
			refused = try(m, now, fx)
		})
		if err != nil {
			return true, err
		}
		isTransient := errors.Is(refused, replica.ErrComparing) || errors.Is(refused, errSearching)
		if _, isAdminError := errors.AsType[*api.Error](refused); refused != nil && !isAdminError {
			refused = refusal("", refused)
		}
		return !isTransient, refused
	})
	if err == nil {
		err = c.AwaitUpdates(ctx)
	}
	if err != nil {
		return api.Done{}, err
	}
	return api.Done{Text: "the cluster has empty data, and " + me + " is its only voter. Add each further voter: " +
		"evensong data voters add DAEMON"}, nil
}
