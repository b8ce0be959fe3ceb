// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"slices"
	"strings"

	"evensong/internal/admin/api"
	"evensong/internal/proto/evs"
)

// isClosed reports whether a daemon knows that etcd's keys need credentials.
func isClosed(d Daemon) bool {
	return d.status != nil && (d.status.Data.Guarded || d.status.Data.AuthEnabled)
}

// judgeDoors reports the ways by which clients without credentials reach etcd's keys through a daemon.
func judgeDoors(s *api.Status) (out []Finding) {
	for _, door := range s.Host.EtcdDoors {
		passesRoles := s.Data.AuthEnabled && door.PassesRoles
		hasOnlyGuard := s.Data.Guarded && !s.Data.AuthEnabled
		if passesRoles || hasOnlyGuard {
			out = append(out, Finding{Text: door.Text, Next: door.Next})
		}
	}
	return out
}

// judgeOldDoors reports the doors that older releases and their rules leave open.
func judgeOldDoors(daemons []Daemon) (out []Finding) {
	i := slices.IndexFunc(daemons, isClosed)
	if i < 0 {
		return nil
	}
	s := daemons[i].status
	for _, f := range s.Features {
		if f.Name == evs.FeatureDataRecovery.String() && len(f.Lacking) > 0 {
			out = append(out, Finding{
				Daemon: strings.Join(f.Lacking, ", "),
				Text: "an older release serves etcd's keys without credentials at an open port of its own, to a name that a " +
					"rule with user= fits, and after a start without a quorum",
				Next: "upgrade it: evensong help upgrade",
			})
		}
	}
	if s.Data.Rules < 3 {
		out = append(out, Finding{
			Daemon: "all",
			Text: "with data format version 2, clients of other spaces can take all capacity of etcd's keys, " +
				"and tokens do not expire",
			Next: "when all daemons run this release, run: evensong data upgrade",
		})
	}
	return out
}
