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
package sim
