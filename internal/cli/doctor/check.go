// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/cli/monitor"
)

// Check is the verdict of "status --check". It returns the failures and outages in the daemons' statuses, without a
// test of the network. It also judges the other daemons of a report's cluster, as far as they have answered.
func Check(reports []*monitor.Report) error {
	if len(reports) == 1 && len(reports[0].Cluster) > 0 {
		reports = reports[0].Cluster
	}
	var statuses []*api.Status
	for _, r := range reports {
		if r.Status != nil {
			statuses = append(statuses, r.Status)
		}
	}
	var failures []error
	for _, f := range api.Judge(time.Now(), statuses...) {
		if f.Level.Fails() {
			failures = append(failures, fmt.Errorf("%s: %v", findingOf(f).Daemon, f))
		}
	}
	return errors.Join(failures...)
}

// CheckCommits is the verdict of "status --check-commits". Each report must have a status.
func CheckCommits(reports []*monitor.Report) error {
	var failures []error
	for _, r := range reports {
		if d := &r.Status.Data; !d.Commits || d.Refusal != "" {
			failures = append(failures, fmt.Errorf("%s cannot commit updates: %s", r.Daemon, cmp.Or(d.Reason, d.Refusal)))
		}
	}
	return errors.Join(failures...)
}
