// SPDX-License-Identifier: Apache-2.0

// Package machines implements the state machines of package replicated, which has their public types and comments. It
// reaches the daemons only through a [Host], whose comment has the order of the locks.
//
// A state machine is a log of operations in the daemons' data. A logCopy follows that log and appends to it. It is part
// of a machineCopy, which keeps the state in memory, or of a diskCopy, which keeps it in the program's store. Files
// named memory_ serve the first kind, files named disk_ the second, and the others both. A [Space] has the copies of
// one program and space, and their problems.
//
// # An operation
//
//  1. Do encodes the operation (do.go), and its keys (keys.go). Concurrent callers share an entry (batching.go).
//  2. The caller waits until the log has room (memory_room.go, disk_admit.go), and checks that all running programs
//     know the operation's fields (fields.go).
//  3. [Feed.Append] sends the entry, and returns when the daemons have committed it.
//  4. The host delivers the entry to each copy, on the goroutine that reads from the daemon. The copy only queues it
//     (queue.go), because Apply can take long.
//  5. In memory, the goroutine run (memory_follow.go) passes the entry to the replay (memory_replay.go), which calls
//     Apply (memory_rules.go) and compares the results with those of other programs. On disk, the goroutine follow
//     (disk_follow.go) writes it to a backlog, and applyAll (disk_apply.go) applies and commits it.
//  6. The sender's copy hands the result to the caller (do.go, result.go).
//  7. In memory, the next operation records that result in the log, or else an entry of its own (memory_record.go).
//
// # A read
//
//  1. With a lease, [Feed.Position] returns at once which entries the read must see. Otherwise [Feed.AwaitLatest] asks
//     the daemon, and waits until they have arrived (keys.go).
//  2. The reader waits until the copy has applied these entries (progress.go).
//  3. In memory, it locks the state and calls the program's function (copy.go). On disk, the program then
//     queries its store.
//
// # Other files
//
//	opening     memory_object.go, memory_opening.go, memory_requests.go; disk_run.go, disk_opening.go
//	snapshots   memory_writers.go chooses the writer; memory_state.go takes them; memory_upload.go uploads them
//	capacity    memory_budget.go; disk_maintain.go trims the log; disk_transfer.go copies a store
//	operators   problems.go, version.go, disk_operate.go; disk_roster.go keeps the members
package machines
