// SPDX-License-Identifier: Apache-2.0

package main

// A row gives some tests a share of the search's time, which they divide equally.
type row struct {
	weight int      // the weights add up to 100
	dirs   []string // packages, from the root of the repository
	tests  []string // nil selects all seeded tests of the packages that no other row names
}

// profiles returns a row for schedules of the simulator.
func profiles(weight int, names ...string) row {
	r := row{weight: weight, dirs: []string{"internal/sim"}}
	for _, name := range names {
		r.tests = append(r.tests, "TestSchedules/"+name)
	}
	return r
}

func packages(weight int, dirs ...string) row { return row{weight: weight, dirs: dirs} }

// weights gives most time to the profile mixed, which combines the faults. Its rare bugs need thousands of schedules.
var weights = []row{
	profiles(37, "mixed"),
	profiles(11, "wide", "delay", "bursts", "damage", "disk", "recovery", "lifecycle", "etcd", "raise"),
	profiles(5, "starved", "large", "big", "bulk"),
	profiles(4, "calm", "partition", "restart", "asym", "churn", "reload", "primary", "pressure", "group", "strangers",
		"table", "path", "segments"),
	packages(6, "internal/sim", "internal/sim/check"),
	{4, []string{"internal/sim"}, []string{"TestLinearEarly"}},
	packages(9, "evensongtest"),
	packages(8, "internal/testing/scenario", "internal/testing/scenario/machinetest",
		"internal/testing/scenario/datatest", "internal/testing/scenario/jointest"),
	packages(6, "internal/proto/replica"),
	packages(3, "internal/proto/membership", "internal/proto/health", "internal/proto/ring",
		"internal/proto/congestion", "internal/proto/peers", "internal/proto/detect"),
	packages(3, "internal/proto/btree", "internal/proto/data", "internal/proto/dataserver", "internal/proto/flush",
		"internal/proto/groups", "internal/proto/node", "internal/proto/session", "internal/server/wal"),
	packages(2, "replicated", "internal/machines", "vsync", "internal/shared/statecodec", "internal/shared/backlog"),
	{2, []string{"internal/machines"}, []string{"TestBatchFaults"}},
	{0, []string{"cmd/evensong"}, []string{"TestDoors"}},                               // needs a real clock, so the step suites has it
	{0, []string{"internal/proto/transfer"}, []string{"TestSearchWithoutFirstUpdate"}}, // exhaustive
	{0, []string{"internal/sim"}, []string{"TestSeeds", "TestPlanted"}},                // these only replay known schedules
}
