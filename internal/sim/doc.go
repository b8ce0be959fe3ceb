// SPDX-License-Identifier: Apache-2.0

// Package sim runs whole clusters in virtual time: real node machines, simulated clients that speak the real client
// protocol, and between them a network, disks and connections that fail on purpose. One number, the seed, decides
// everything, so a failure is repeated by its seed alone.
//
// A run has two phases. The first is a schedule of work and faults (profile.go). Then all faults end. Within bounded
// virtual time, all daemons must form one configuration, all views must be correct, and every message must be delivered
// (LIVE-1, 2, 4; tail.go). Package check checks the history of the whole run. The simulator checks a node's invariants
// after every input (world.go).
//
//	world.go    virtual time, the queue of events, the history
//	network.go  links between daemons: delay, loss, cuts
//	host.go     the work of package host for a real daemon: gives it inputs, owns the disk and the connections
//	host_effects.go performs the effects of an input, and checks the invariants
//	processor.go the processor time that daemons need in some profiles; overload.go its lack, and the rule about that
//	room.go     datagrams in shared buffers, which get garbage after their release
//	client.go   a client: handshake, requests, what it received; native.go one that speaks the Evensong protocol
//	locker.go   a program that takes a lock
//	profile.go  schedules from seeds; fault.go performs their faults
//	disk.go     replicated data in the files of package wal; folder.go holds these files in memory
//	apply.go    the goroutine that applies updates, and its lag
//	damage.go   disks that lose replicated data; damage_judge.go the rules about them
//	recovery.go episodes with copies (recovery_copy.go), with unrelated data (recovery_choice.go,
//	            recovery_standoff.go), and with locks across new data (recovery_lock.go)
//	raise.go    directories with old rules, and faults around their raise; release.go daemons of other releases
//	lifecycle.go a cluster without a file that grows; lifecycle_episodes.go what happens to its members
//	store.go    clients of etcd's API; store_watch.go their watchers
//	strangers.go daemons and datagrams that do not belong to the cluster, and the rules about them
//	tail.go     the quiet end, and its conditions
//	run.go      one run; batch.go many, with their sums
//	script.go   schedules written by hand: their language and a run; script_command.go what the commands do,
//	            script_expect.go the expectations
//	stepper.go  the same commands one by one, for tests of other packages
//
// Everything is single-threaded and never ranges over a map into effects. Batch runs many worlds side by side.
//
// # Debug a seed
//
// A failed simulation prints one line that repeats it exactly:
//
//	go run ./cmd/evensong sim --seed 81985529216486895 ...
//
// Then follow these steps:
//
//  1. Run the line. If the result differs, something below internal/proto is not pure: fix that first.
//  2. Read the violated rule in docs/protocol/rules.md, then the records that prove it.
//  3. Find the step that went wrong. Comments such as "EVS-15" and "recovery.md, step 6" lead from rules and steps to
//     the code.
//  4. Write a script (internal/sim/testdata/scripts) or a test of the layer. A seed finds other schedules after the
//     next change.
//  5. Keep the seed too, in internal/sim/testdata/seeds/seeds.txt.
//
// If you found the error and no checker did, fix the checker first. The simulator must find each bug in
// internal/sim/testdata/mutants:
//
//	EVENSONG_MUTANTS=all go test -v -run 'TestMutants$' ./internal/sim
//
// The first command below simulates more clusters. The second one tests that the checkers reject wrong histories:
//
//	go run ./cmd/evensong sim --schedules 2000
//	go test ./internal/sim/check ./internal/testing/testlinear
//
// # Check a restructuring
//
// A restructuring must change no packet, deadline or log event. Run this before it, to record the digests of 300
// simulated schedules, and after it, to compare them:
//
//	EVENSONG_REPLAY=/tmp/digests go test -count=1 -run TestReplay ./internal/sim
package sim
