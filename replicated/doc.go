// SPDX-License-Identifier: Apache-2.0

// Package replicated provides replicated maps, counters, locks, leader election and state machines. The data survives
// crashes of programs, daemons and machines.
//
// Every Evensong daemon stores the data. An update commits when a quorum, which is a majority of the voting daemons,
// has stored it. All programs see all updates in the same order, and each keeps a copy of its open maps in memory. The
// command "evensong help replication" explains the protocol.
//
// This program counts its runs. The command "evensong dev" starts daemons to try it with.
//
//	ctx := context.Background()
//	s, err := replicated.Open(ctx, "", "demo")
//	if err != nil {
//		log.Fatal(err)
//	}
//	defer s.Close()
//	fmt.Println(s.Counter("visits").Add(ctx, 1))
//
// "demo" is the name of a space. A space holds counters and maps, and programs that open the same space share them. The
// next program stores a rate limit, and watches for changes:
//
//	type Limit struct{ PerSecond int }
//
//	limits, err := replicated.OpenMap[Limit](ctx, s, "limits")
//	if err != nil {
//		log.Fatal(err)
//	}
//	if err := limits.Put(ctx, "eu", Limit{100}); err != nil {
//		log.Fatal(err)
//	}
//	for c, err := range limits.Watch(ctx) { // the entries, then each change
//		if err != nil {
//			log.Print(err) // a value of another type, or the end
//			continue
//		}
//		fmt.Println(c.Key, c.Value.PerSecond, c.Deleted, c.Version)
//	}
//
// # Read
//
//   - [Map.Get] is linearizable: it sees every completed update. By default it is a quorum read, which needs no clocks.
//   - [WithLatest] turns Get into a lease read, which is still linearizable, and usually comes from local memory. It
//     needs clocks that never stop, and whose rates differ by at most 10 %.
//   - [Map.Peek] returns the value in the program's own copy. It never waits, but can be stale. The copy includes the
//     program's own updates. Updates of other programs arrive in the copy a moment after they take effect.
//   - [Map.Watch] yields the entries, and then each change.
//   - [OpenPrefix] copies and watches only the keys with a prefix.
//
// # Update
//
// A nil error means that the update has committed.
//
//   - [Map.Put] and [Map.Delete] ignore the old value.
//   - [Map.Update] and [Counter.Add] are atomic read-modify-write operations, like a compare-and-swap loop. A Get
//     followed by a Put could overwrite another program's update.
//   - [Space.Transact] changes several values atomically.
//   - [Map.PutEphemeral] puts an entry that is deleted when the program exits or crashes, for service discovery.
//   - [Map.PutTTL] puts an entry that is deleted after a time to live.
//   - [Map.DeletePrefix], [Space.DeleteMap] and [Space.DeleteAll] delete many keys in one update.
//
// Methods whose names end in Async do not wait, so one goroutine can have thousands of updates in flight. [Space.Flush]
// waits for them, and returns their errors.
//
// # Locks and leader election
//
// [Space.Lock] provides mutual exclusion, [Space.Lead] elects a leader, and [Space.Split] shards work among programs.
// Use them for external resources, such as files and databases. Entries of maps need no lock: use [Map.Update] or
// [Space.Transact].
//
// # State machines
//
// A [Machine] replicates a type of your own: every program applies the same deterministic operations in the same order.
// Use one if maps and [Space.Transact] do not fit: for a large structure such as an index, or for rules that need much
// of the state. A service opens it with [KeepMachine]. [Ask] divides a search among all programs with a copy.
//
// A [DiskMachine] keeps its state in a store of your own, such as SQLite, so the state may exceed the memory.
//
// # Errors
//
// Only [ErrUnknown] means that an update may have taken effect. After any other error it has not, and never will. So
// retry an update after ErrUnknown only if it is idempotent.
//
// If the daemon fails, the space connects to another one. Waiting calls continue there, and each update takes effect
// only once. Without a quorum, calls wait for 5 s and then return [ErrNoMajority]. Peek
// still works. Canceling a context ends only the wait: if the update was sent, the error also matches ErrUnknown.
//
// # Limits
//
// A key has at most 1 KiB, a value 10 MiB, and a space 256 MiB. State machines count only against DataLimit. Values are
// stored as JSON, unless [WithCodec] says otherwise. A value that JSON would change is refused: see [OpenMap]. A
// program that keeps opening new maps must close the old ones: see [Map.Close].
package replicated
