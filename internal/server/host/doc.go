// SPDX-License-Identifier: Apache-2.0

// Package host runs a machine: it waits for datagrams, clients and the clock, calls one input of the machine at a time,
// and performs the effects. It makes no decisions about the protocol.
//
// One goroutine, the loop, owns the machine. On Linux it waits for everything in its own epoll. On other systems
// goroutines read and write, and exchange bytes with the loop through channels. Both pass the same tests;
// docs/decisions/0004-event-loop.md has the figures. Datagrams come before clients: while the loop serves clients, it
// checks the datagram sockets every few operations, so that a busy client cannot delay the token.
//
// Separate goroutines do slow work: stable storage, the log, a watchdog that notices when the process does not run, and
// those of Config.Background. Other packages make the loop run functions between two inputs: Host.Read reads the
// machine, and Host.Change gives it an input.
//
// The cost of a message, besides the kernel's copies: its sender's daemon copies it three times (into the queue for the
// ring, a packet, the delivery), and each other daemon once. Single datagrams are copied once more, and so are messages
// of less than 6 KiB that were fragmented. A daemon allocates no memory for a message. One system call sends all
// packets of a token's visit, and one receives up to 32 datagrams or runs of them. One writes all deliveries of a turn
// of the loop to a client.
//
// Read these files first:
//
//	config.go  the configuration; reloads    host.go    the methods of a running host
//	start.go   binds, and builds a machine   core.go    the part of the loop that all systems share
//	run.go     the goroutines, and the exit  limits.go  the bounds
//
// Package statedir keeps the state files, listener opens the addresses for clients, and goruntime tunes Go's runtime.
package host
