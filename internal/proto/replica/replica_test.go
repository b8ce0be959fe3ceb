// SPDX-License-Identifier: Apache-2.0

package replica

import "evensong/internal/proto/evs"

// procs are daemons with these names. A name has one run.
func procs(names ...string) (out []evs.ProcID) {
	for _, name := range names {
		out = append(out, evs.ProcID{Name: name, Inc: evs.Incarnation(name[0])})
	}
	return out
}

// regular is a configuration, with or without FeatureDataChecks.
func regular(ring evs.RingID, members []evs.ProcID, checks bool) *evs.Configuration {
	conf := &evs.Configuration{Members: members, Features: evs.FeatureData}
	conf.ID.New = ring
	if checks {
		conf.Features |= evs.FeatureDataChecks
	}
	return conf
}
