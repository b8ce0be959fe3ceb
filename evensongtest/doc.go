// SPDX-License-Identifier: Apache-2.0

// Package evensongtest tests programs that use Evensong. It runs a cluster of daemons inside the test, on a simulated
// network that the test can partition. The daemons run the real protocol code.
//
// Time is virtual: ten minutes of outage take less than a second. So the test runs in a function that
// [testing/synctest.Test] calls:
//
//	func TestMinorityRefuses(t *testing.T) {
//		synctest.Test(t, func(t *testing.T) {
//			c := evensongtest.Start(t, "a", "b", "c")
//			a, b := c.Open("a", "demo"), c.Open("b", "demo")
//			c.Partition("a", "b c")
//			if _, err := a.Counter("n").Add(t.Context(), 1); !errors.Is(err, replicated.ErrNoMajority) {
//				t.Error(err)
//			}
//			if n, err := b.Counter("n").Add(t.Context(), 1); n != 1 {
//				t.Error(n, err)
//			}
//			c.Heal()
//			if n, err := a.Counter("n").Get(t.Context()); n != 1 {
//				t.Error(n, err)
//			}
//		})
//	}
//
// Each daemon is on a machine of its own. [Cluster.Open] and [Cluster.Dial] connect a program on the same machine as a
// daemon. In a partition, the program is on the side of that daemon. A program that opens its own connection
// needs one more option: see [Cluster.From].
//
// As in production, a program reads through shared memory with the daemon on its machine. Most reads with
// [replicated.WithLatest] then take no virtual time. After 100 at one instant, the next one asks the daemon, so that
// time passes for a program that polls.
//
// # Find timing bugs
//
// Many bugs appear only if a fault strikes at a certain moment. Run the test with several seeds, and inject the fault
// a little later each time:
//
//	for seed := range uint64(20) {
//		synctest.Test(t, func(t *testing.T) {
//			c := evensongtest.Config{Seed: seed}.Start(t, "a", "b", "c")
//			go work(t, c.Open("a", "demo"))
//			time.Sleep(time.Duration(seed) * 100 * time.Microsecond)
//			c.Partition("a", "b c")
//			...
//
// A test that fails prints the history of the cluster, with the reasons: which daemons were connected, the views of
// groups, and when updates of replicated data had to wait.
//
// [CheckMachine] and [CheckDiskMachine] test state machines of package replicated, without a cluster. [CheckKeys] and
// [CheckDiskKeys] test the keys that their operations name. [Cluster.Streams] connects the members of a state machine
// on disk.
//
// # Delay, stalls and TCP
//
// [Config.Delay] and [Cluster.SetDelay] put daemons at a distance. [Cluster.Stall] holds the packets of a link, and
// then delivers them in a burst. If your daemons use TCP, mutual TLS or the program's own connections, set
// [Config.Transport], because failover and the return of a daemon take other times there:
//
//	c := evensongtest.Config{Transport: "tcp", Delay: 10 * time.Millisecond}.Start(t, "a", "b", "c")
//	c.Stall("a", "b", time.Second)
//
// [Cluster.SetBandwidth] narrows the link of a daemon's machine.
//
// # Reproduce a run
//
// The simulation is deterministic: the seed decides all delays in the network and all random numbers of the daemons.
// The same test with the same seed repeats the run. Three things can still differ:
//
//   - the order in which goroutines run that are ready at the same moment,
//   - the iteration order of maps,
//   - random numbers of the program.
//
// # Virtual time
//
// Time advances only while all goroutines of the test wait, so a program never misses a deadline because the computer
// is slow. A goroutine must not wait for something outside of the test, such as a socket or a file lock. Close all
// connections that the program itself opens: with an open one, the test ends with the panic "deadlock".
// [testing/synctest] says more.
//
// A test that lasts six hours of virtual time fails, because a call probably blocks forever.
//
// A message needs time to arrive. So synctest.Wait returns before it does: use time.Sleep, or wait for the result.
package evensongtest
