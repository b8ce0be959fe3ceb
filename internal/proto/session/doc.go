// SPDX-License-Identifier: Apache-2.0

// Package session is one client's conversation with its daemon, as a pure machine. Bytes and time go in, requests and
// answers come out. It implements the daemon's side of docs/wire/client-protocol.md:
//
//	2.1-2.6    handshake, for old clients too            handshake.go
//	4.1-4.6    what a client may send, odd input         message.go
//	6          limits of a session, in both directions   room of HandleInput; queue.go, pressure.go
//
// It also implements docs/wire/evensong-protocol.md, in native.go and queue_native.go. The client's first three bytes
// select the protocol. The operator's access rules are in access.go, the reasons why a session ends in reason.go.
//
// Package frame encodes, and package access checks the rules. Package node decides about several sessions: whether a
// name is free, what a join means, when there is room for input, and what a session receives. For deliveries, this
// package has an Arena and a Queue for each session. The node encodes a delivery at most once in each client protocol,
// and all queues refer to the same bytes.
//
// # States and inputs
//
//	               Connect          Name       Auth, Credentials   Open             Closed
//	HandleInput    collect          take none  collect             requests         take all, ignore
//	NameDecided    bug              go on      bug                 bug              ignore
//	HandleClosed   close            close      close               close            ignore
//	Advance        close when due   nothing    close when due      nothing, ping    nothing
//	Close          close            close      close               close            ignore
//	Reconfigure    all new          all new    rules, once open    rules            ignore
//
// In Connect, the session waits for the connect message. In Name, it waits for the node's decision about the private
// name. In Auth, the client chooses authentication methods. In Credentials, it sends what a method requires. Open is an
// accepted session. Some cells say "ignore", because an input can arrive after a close. Login interrupts Credentials
// while the daemon checks a password (login.go). It takes no input, and ends with LoginDecided or PostponeLogin.
//
// The handshake accepts bytes in any pieces, and bytes that follow a block. A Spread daemon does not. The answers are
// the same (client-protocol 2.1).
//
// There are two timers. ConnectTimeout limits the time until the connect message is complete. AuthTimeout limits the
// time from then until the session is accepted. Neither counts the node's time in Name. An accepted session in the
// Spread protocol has no timer: an incomplete message may stay incomplete forever (client-protocol 1.4), at the cost of
// one buffer. An accepted session in the Evensong protocol has a timer if the client has requested pings.
package session
