// SPDX-License-Identifier: Apache-2.0

// Package e2e tests the real program: processes of "evensong serve", each in its own network namespace. The tests cut
// cables, and kill and stop processes. Clients record their events, internal/sim/check checks the records, and the
// tests compare the times with the promised figures.
//
// The tests run on Linux and only on request, because they take minutes and the namespaces need root:
//
//	EVENSONG_E2E=1 go test -v -count=1 ./internal/testing/e2e
//
// Without root, or with EVENSONG_E2E=loopback, the daemons share the loopback interface. Then the tests that need
// cables are skipped; crashes, stops and clients are still tested. With -v, there is a table of figures at the end.
//
//	EVENSONG_E2E_RUNS    how often each time is measured; the median counts (default 5; for copies 1)
//	EVENSONG_E2E_CALM    how long no view may change beside busy processors (default 20s)
//	EVENSONG_E2E_CYCLES  how many random faults are survived (default 10)
//	EVENSONG_E2E_CAUSES  all: inject twenty causes for "evensong explain", not one of each kind
//	EVENSONG_E2E_UPGRADES how often all daemons are replaced, by the release and back (default 2)
//	EVENSONG_E2E_DAMAGES how many files of replicated data are damaged, one at a time (default 6)
//	EVENSONG_E2E_LOSSES  how often the logs of all voters are damaged together (default 1)
//	EVENSONG_E2E_TIMES   under how many kinds of faults the times of locks and updates are measured (default 1)
//	EVENSONG_E2E_LEADERS how many kills, and how many hangs, a leader with a short lease survives (default 2)
//	EVENSONG_E2E_HISTORIES how many histories of replicated data are checked (default 5; on TCP 2)
//	EVENSONG_E2E_COPY_MB how many megabytes a daemon copies beside writes (default 24). From 200 on, the membership
//	                     changes only every 2 s, and TestCopyUnderLoad compares its times with the bar
//	EVENSONG_E2E_STORE_MB how many megabytes the database of TestSQLiteLarge has (default 16)
//	EVENSONG_E2E_ROLLS   how often all voters restart in turn under that load (default 1)
//	EVENSONG_E2E_DAEMONS how many daemons a large ring has; at most 32 in the test of an upgrade (default 20)
//	EVENSONG_E2E_KILLS   how many daemons of a large ring are killed and restarted (default 4)
//	EVENSONG_E2E_TCP     bars: measure daemons on TCP under loss, partitions and kills, and on a slow link
//	EVENSONG_E2E_MINUTES how long that loss lasts (default 10)
//	EVENSONG_E2E_ALERTS  firing: wait until the alerts of Prometheus fire, not only until they are pending
//	EVENSONG_E2E_SEED    the seed of the random faults (default 1)
//	EVENSONG_E2E_LOG     log level of the daemons
//	EVENSONG_E2E_KEY     a file with a cluster's key: all daemons seal their datagrams
//	EVENSONG_E2E_BIN     a program to test in place of one built from this source
//	EVENSONG_E2E_KEEP    a directory in which logs and histories are kept; else those of failed tests are kept in /tmp
//
// # Namespaces and processes
//
// Every namespace is named evstest-<process>-<number>-<daemon>, and the switch between them is a pair of bridges in a
// separate namespace. So nothing appears in the system's own namespace. Daemons are children that die with the test
// process. After a killed run, the next one removes the remains.
//
// All tests with daemons in network namespaces belong here. They are parallel unless they measure a time, or demand a
// calm ring.
//
// # Test a daemon by hand
//
// The program itself reads these variables:
//
//	EVENSONG_LOSS=0.01          "evensong serve" drops 1 % of the received datagrams
//	EVENSONG_CPUPROFILE=FILE    it writes a CPU profile until an orderly stop
//	GODEBUG=asyncpreemptoff=1   it respects this setting, and then needs more CPU time under load
//	EVENSONG_DEV_PAUSE=100ms    "evensong dev" waits this long between two lines of its conversation
package e2e
