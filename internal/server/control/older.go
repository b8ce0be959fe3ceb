// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"context"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/proto/advice"
)

// checkOlderElsewhere fails if another member waits for daemons that are too old. These send only to the daemons that
// they know, so a new member may never hear them. A member that does not answer is no obstacle.
func (c *Control) checkOlderElsewhere(ctx context.Context) error {
	ring, err := c.Members(ctx)
	if err != nil {
		return err
	}
	refusals := make([]error, len(ring.Members))
	admin.Each(len(refusals), func(i int) {
		name := ring.Members[i].Name
		if name == c.host.Config().Name {
			return
		}
		s, err := admin.AskStatus(ctx, others{c}, name)
		if err == nil && s.WaitsForTooOld() {
			f := s.TooOldFindings()[0]
			refusals[i] = api.Advise(api.CodeConflict, nil,
				advice.Textf("other daemons may still accept updates. %s is %s", name, f.Text),
				advice.Textf("follow the advice in the status of %s", name))
		}
	})
	return cmp.Or(refusals...)
}
