// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// procs are daemons with these names. A name has one run.
func procs(names ...string) (out []evs.ProcID) {
	for _, name := range names {
		out = append(out, evs.ProcID{Name: name, Inc: evs.Incarnation(name[0])})
	}
	return out
}

// regular is a configuration.
func regular(ring evs.RingID, members []evs.ProcID) *evs.Configuration {
	conf := &evs.Configuration{Members: members, Level: evs.CurrentLevel}
	conf.ID.New = ring
	return conf
}

// oldReplicas returns three voters with a log that 0.1.0 has stored: it has rules 1, and no entries for its terms.
func oldReplicas(updates ...string) (all []*Machine) {
	list := List{Since: 1, Voters: []Voter{{Name: "a", ID: 1}, {Name: "b", ID: 2}, {Name: "c", ID: 3}}}
	for _, v := range list.Voters {
		all = append(all, New(replicaOf(v.Name, v.ID).cfg, oldDisk(list, updates...)))
	}
	return all
}

func oldDisk(list List, updates ...string) *DurableState {
	disk := &DurableState{Epoch: 2, LastTerm: evs.RingID{Rep: 1}, Committed: update.Position(1 + len(updates))}
	disk.append(appendBegin(nil, disk.Epoch, list))
	for _, u := range updates {
		disk.append(append([]byte{byte(kindUpdate)}, u...))
	}
	return disk
}
