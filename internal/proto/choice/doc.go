// SPDX-License-Identifier: Apache-2.0

// Package choice decides which log the replicas of a new configuration continue. Each member calls [Decide] with the
// same reports, and so reaches the same decision without a further message.
//
// While no disk loses data, one rule suffices, as in Raft: the log with the newest term, and then the longest one, has
// all committed entries, provided that a quorum of its voters is connected. The other rules handle damaged, restored
// and wiped disks, and an operator's recovery.
//
//	decide.go    the order of the rules, and the bootstrap
//	report.go    what a member knows of its log, and how two logs compare
//	cluster.go   which log of one cluster continues
//	rivals.go    which cluster continues if the members bring several
//	reason.go    the reasons, and why the members wait
//	copies.go    the copies among which an operator can choose
//
// A rule can change only with a protocol level, because members of the previous release must decide alike.
package choice
