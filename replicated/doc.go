// SPDX-License-Identifier: Apache-2.0

// Package replicated shares counters and maps between programs on several machines. The data survives crashes of
// programs, daemons and machines.
//
// The Evensong daemons keep the data. An update takes effect when a majority of the daemons has it. All programs see
// all updates in the same order. Each program has its own copy of the maps that it opens, and reads it as fast as a Go
// map.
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
// next program keeps limits, which all programs of the space follow:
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
//   - [Map.Get] returns the newest value: reads and updates are linearizable. It waits for an answer of the daemons.
//   - [Map.Peek] returns the value in the program's own copy. It never waits. The copy includes the program's own
//     updates. Updates of other programs arrive in the copy a moment after they take effect.
//   - [Map.Watch] yields the entries, and then each change.
//   - [OpenPrefix] copies and watches only the keys with a prefix.
//
// # Update
//
// A nil error means that the update has taken effect: a majority of the daemons has it.
//
//   - [Map.Put] and [Map.Delete] ignore the old value.
//   - [Map.Update] and [Counter.Add] change a value that depends on the old one. Get and Put could lose the update of
//     another program.
//   - [Space.Transact] changes several values at once.
//   - [Map.PutEphemeral] puts an entry that is deleted when the program ends, however it ends.
//   - [Map.PutTTL] puts an entry that is deleted after a time to live.
//   - [Map.DeletePrefix], [Space.DeleteMap] and [Space.DeleteAll] delete many keys in one update.
//
// Methods whose names end in Async do not wait, so one goroutine can have thousands of updates under way. [Space.Flush]
// waits for them, and returns their errors.
//
// # Locks and leaders
//
// [Space.Lock] and [Space.Lead] let one program at a time do a job, and [Space.Split] divides it. They are for files,
// databases and other things outside of the space. Entries of maps need no lock: use [Map.Update] or [Space.Transact].
//
// # State machines
//
// A [Machine] is a type of yours whose methods change the state in all programs, in the same order. Use one if maps and
// [Space.Transact] do not fit: for a large structure such as an index, or for rules that need much of the state. [Ask]
// divides a search among all programs with a copy.
//
// # Errors
//
// Only [ErrUnknown] means that an update may have taken effect. After any other error it has not, and never will. So
// repeat an update after ErrUnknown only if doing it twice does no harm.
//
// If the daemon fails, the space connects to another one. Waiting calls continue there, and each update takes effect
// only once. When no majority of the daemons is connected, calls wait for 5 s and then return [ErrNoMajority]. Peek
// still works. Canceling a context ends only the wait: if the update was sent, the error also matches ErrUnknown.
//
// # Limits
//
// A key has at most 1 KiB, a value 1 MiB, and a space 256 MiB. In data with rules 5, state machines count only against
// DataLimit. Values are stored as JSON, unless [WithCodec] says otherwise. A value that JSON would change is refused:
// see [OpenMap]. A program that uses ever new maps must close the old ones: see [Map.Close].
package replicated
