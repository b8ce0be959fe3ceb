// SPDX-License-Identifier: Apache-2.0

// Package machinetest has the scenarios of state machines, in memory and on disk. It has only tests. Their checkers
// name the rules of docs/protocol/disk-machines.md.
//
//	disk_trial, disk_member, disk_ledger  the workload on disk, its programs, and the store that checks each call
//	disk_faults, disk_recovery            TestDiskFaults and its episodes
//	disk_roster*, disk_restore*           the same with changing members, and with backups
//	keyed_*                               operations that name their keys
package machinetest
