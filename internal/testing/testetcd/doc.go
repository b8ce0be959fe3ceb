// SPDX-License-Identifier: Apache-2.0

// Package testetcd is the root of the module that tests etcd's API. docs/evidence.md lists its outside suites.
//
// etcd decides what its API means. The first test sends the same requests to etcd 3.7 and to a daemon;
// twin/exceptions_test.go has all permitted differences. The second one lets etcd's robustness checker judge three
// daemons under kills, pauses, partitions, snapshots and wiped disks. Both need Linux:
//
//	EVENSONG_SEEDS=all go test -C internal/testing/testetcd -timeout 30m ./twin
//	EVENSONG_ROBUSTNESS=200 go test -C internal/testing/testetcd -parallel 4 -timeout 40m ./robustness
//
// EVENSONG_ROBUSTNESS is the number of the checker's runs. EVENSONG_ETCD=all enables the tests that need other programs
// or much time. With it, the step "programs" runs Kubernetes, Patroni and six clients. The module compiles for minutes,
// so only ".ci/run suites" lints it.
//
// The suite ./operation stalls disks, overwrites 10 GiB, and holds 10,000 watchers and leases. It also lets greedy,
// slow and paused clients call daemons with a full store and little memory. It saves snapshots of 400 MB under load.
//
// The step "mix" needs root, and runs greedy clients of both kinds at daemons with little memory. Run its test after
// you change a share of docs/protocol/memory.md:
//
//	EVENSONG_ETCD=all go test -C internal/testing/testetcd -v -run TestMix ./operation
//
// EVENSONG_MIX_TIME sets its time for each size of memory, and EVENSONG_MIX_SEED its seed. EVENSONG_ETCD_GIB sets the
// amount that TestOverwrites writes.
package testetcd
