// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"

	"evensong/bench/run"
)

// These parts measure single kinds of calls, with three members on loopback. Completed loads count despite an error.

// compareOnLoopback compares the libraries with their data in memory.
func (d *deployments) compareOnLoopback(ctx context.Context) error {
	systems := []system{{name: evensongName}, {name: raftName}, {name: gatherName}, {name: forwardName}}
	found, err := d.measureRates(ctx, setting{Members: 3}, systems, loopbackLoads)
	d.sheet.addLoopback(found, systems)
	return err
}

func (s *sheet) addLoopback(found rates, systems []system) {
	for _, l := range loopbackLoads {
		for i, column := range []string{"Evensong", "plain Raft", "Raft with batching", "Raft with forwarding"} {
			best := found.of(l, systems[i])
			if best == nil || l.title == "" {
				continue
			}
			for _, name := range l.rivals {
				other := found.of(loadNamed(name), systems[i])
				if systems[i].name != evensongName && other != nil && run.Median(other) > run.Median(best) {
					best = other
				}
			}
			s.addValues(loopbackTable, l.title, column, best)
		}
	}
}

// compareEtcdClients lets the same client call etcd and Evensong's port.
func (d *deployments) compareEtcdClients(ctx context.Context) error {
	port := system{name: portName}
	systems := []system{port, d.etcd}
	found, err := d.measureRates(ctx, setting{Members: 3, Disk: true}, systems, etcdLoads)
	for _, l := range etcdLoads {
		own, etcd := found.of(l, port), found.of(l, d.etcd)
		d.sheet.addValues(etcdTable, l.title, "Evensong, thousands per second", own)
		d.sheet.addValues(etcdTable, l.title, "etcd, thousands per second", etcd)
		d.sheet.addValues(etcdTable, l.title, "ratio", run.Ratios(own, etcd))
	}
	return err
}
