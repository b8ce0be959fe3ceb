// SPDX-License-Identifier: Apache-2.0

// Package groups keeps the process groups of a cluster: their members, the views that members see, and the local
// sessions that receive each message.
//
// From below it uses one stream, the same at all daemons that move together: ordered messages and configurations
// (EVS-10, EVS-13). Joins, leaves, evictions and disconnects are ordered messages, so every daemon of a configuration
// holds the same table and needs to ask no other (GRP-4). Above it offers views, transitional signals and self-leaves
// (client-protocol 5.3 to 5.5) and the recipients of each message. There are no timers: the machine acts only when
// something is delivered.
//
// # Table sets and the state exchange
//
// When configurations meet, their tables are merged (groups.md). Daemons that are known to hold the same table form a
// table set, and are each other's peers. Tables of two sets have no member in common: a set's table has the sessions of
// its own daemons. The first daemon of each set in ring order represents it:
//
//  1. It multicasts a digest of the table. Its peers compare that with theirs.
//  2. If at most one set has groups, its table becomes that of the configuration, and its daemons continue. The
//     other daemons learn the table meanwhile. After a crash there are no others.
//  3. Otherwise each set that has groups multicasts its table, and all wait for the last part.
//
// All daemons see the same digests and tables in the same order. So each step ends at the same place in the order
// everywhere, and the new table depends only on these messages.
//
// A table set begins as all members of a configuration that have its table, and each transitional configuration
// restricts it. It is not the same as the transitional set of the daemon level: if a further change aborts an exchange,
// two daemons come from one ring and still hold different tables. Members of a transitional set delivered the same
// messages (EVS-10), so the exchange ended for all of them or for none. Hence peers agree on the set of peers. To clean
// up an aborted exchange, a daemon only discards the states that it received (P-29). The table in force is still the
// last agreed one, restricted to the peers, and its views are still the last ones that members saw.
//
// # Large tables
//
// A change touches the groups that lose or gain members, not the table: groups are found by name, in the order of names
// (groupSet), and by the daemons and sessions of their members (roster). The remaining work may still be long, so it is
// divided into steps. An input does the first steps, and Continue the others. In between, the daemon passes the token.
// Inputs that come meanwhile wait: see work.go.
//
// # States
//
//	Fresh        no configuration yet.
//	Stable       regular configuration, table agreed by all its members except those that learn it. Ended by a
//	             transitional configuration.
//	Transitional the last messages of the old ring arrive; the table still lists members out of reach. Ended by a
//	             regular configuration.
//	Exchange     regular configuration; digests or states of other table sets are missing. Ended by the last one, or
//	             by a transitional configuration.
//	Aborted      transitional configuration that interrupted an exchange. Ended by a regular configuration.
//	Learning     the other daemons are Stable. No session here is in a group, and the table arrives. Ended by its last
//	             part, or by a regular configuration; a transitional one stops the transfer.
//
//	input                  Fresh  Stable  Transitional  Exchange  Aborted  Learning
//	Open, Close            do     do      do            do        do       do
//	data                   drop   deliver deliver       queue     drop     deliver
//	join, leave, evict,
//	disconnect             drop   do      interim view  queue     drop     queue
//	state for this ring    drop   drop    drop          do        drop     do
//	state for another      drop   drop    drop          drop      drop     drop
//	transitional conf.     panic  signal  panic         abort     panic    abort
//	regular conf.          begin  panic   begin         panic     begin    panic
//
// In Stable, a daemon reads the states by which others learn the table, to know when they have it. In Learning, after a
// transitional configuration, changes of the table are dropped, and a regular configuration begins an exchange. Data in
// Learning can only be for private names.
//
// Queue: a Reliable message may overtake the last state (GRP-14), because its sender had that state already. A message
// from Causal up cannot, as long as daemons originate no client messages before Effects.Ready. If a daemon breaks this
// rule, its message is queued in order, and noted. Drop in Aborted: only a daemon that completed the exchange
// originates messages. Then all its peers of the transitional configuration have completed it, too. So the message
// comes from a daemon out of reach, and was sent in a view that no member here installs. The panics mean that the layer
// below has violated EVS-6.
//
// # Names of views
//
// A view's id has three words (client-protocol 5.2, GRP-3): two name the configuration, one is an index that counts the
// view changes of the configuration over all its groups. Network views have index 1, the first join, leave or
// disconnect 2. Changes after the signal hash the transitional configuration into the first word, because two sides of
// a partition may each make such views. The other two words are those of the ring that ends, and the index continues.
// So ids rise at each member.
//
// # Deviations
//
// Client-protocol 5.3 sorts the VS sets of a network view by the words of their previous ids. For Spread, this is the
// order of their leaders' addresses. Here these words are hashes, and the sets are in ring order of their first
// daemons. Clients see the same order.
package groups
