// SPDX-License-Identifier: Apache-2.0

// Package membership agrees on the next configuration: discovery, gather, commit. It implements the membership protocol
// of Totem (TOCS 1995, 6.2; membership.md) as a pure machine, with another rule for choosing members.
//
// From below it uses packets (Join, probe, Commit token) sent to addresses. To order, above, it offers Steps: install a
// ring of one, leave the ring, stand by the old ring's state as reported, recover on a new ring. It neither orders nor
// recovers messages; order tells it about lost tokens, blamed members and completed installs.
//
// # From the paper to the code
//
//	Totem                                  here
//	Operational state, foreign message     operational.go: probes, and maybeMerge
//	token loss, failure to receive         HandleTokenLost, Suspect
//	Gather state                           gather.go: enterGather
//	Join message                           join.go receives it, and sender.go stands in for the broadcast
//	proc set without the fail set          the proposal: candidates, propose
//	consensus, and its timeout             maybeCommit, Advance
//	Commit state, Commit token             commit.go
//	Recover state                          StepRecover, HandleInstalled; package order recovers the messages
//	ring sequence on stable storage        stores.go
//	repeated failure with one membership   failures.go
//
// The machine makes every transition. Three packages do the work that the paper leaves out:
//
//   - peers has the table of known daemons, with its cliques and majorities (rows.go);
//   - detect says which daemons count as heard, and how long the timers run (verdicts.go);
//   - admit keeps the daemons of other clusters out (admission.go).
//
// # Choosing members
//
// Each daemon keeps a row for every daemon it knows: its state, its ring, the highest ring sequence it knows, the
// daemons it hears, and a version that counts the Joins and probes it has sent. Joins and probes carry all fresh rows;
// the higher version wins. So all daemons that reach each other see nearly the same reachability matrix. Two daemons
// are mutual if each one's row lists the other. In a large cluster, most packets have only one row (brief.go).
//
// Deviation: SRP95 agrees on two sets, proc and fail, that only grow. With one-way or non-transitive reachability that
// ends in configurations that never settle (LIVE-5). Here each daemon cuts all candidates into mutual cliques: first
// one with a majority (in peers), then greedily and in ProcID order. It proposes the clique that contains itself, so
// equal matrices give equal proposals. A daemon expresses every local veto (a suspected member, a bad link, a
// superseded incarnation) as "I do not hear it" in its own row. So the matrix is the only input, and the others see the
// veto.
//
// The first candidates are the expected daemons: the members of the ring that ends, and the partners of an intended
// merge. If all of them agree, there is consensus without waiting for a timer. After the consensus timer has run out,
// the candidates are the daemons known to be gathering. The consensus rule is that of SRP95: in this gather, each
// member of a daemon's proposal has sent it a Join with exactly this proposal.
//
// The lowest member then forms the ring. Its number is 1 + the highest known to any member, and its Commit token makes
// two rotations. In the first rotation, each member promises (StepPromise) and begins to store the number, unless it is
// stored already. In the second, each member that has stored the number forwards the token and starts recovery
// (StepRecover). The representative starts recovery when the token returns.
//
// # Joins that count
//
// A daemon's highest known ring sequence rises only when the daemon promises to join a ring. A ring's number is above
// all numbers that its members knew. So a member's Join with at least this ring's number was sent after the member's
// promise, and shows that it left. A Join with a lower number is old and ignored, however late it arrives (pitfalls
// P-14, P-23 to P-25).
//
// # Daemons of the cluster
//
// Configuration files list the daemons of a cluster. They may differ while an operator changes one after the other:
// lists.go has the rule.
//
// One daemon has a name (names.go), packets go to addresses that answer (addresses.go), and ring numbers near the end
// of their range are refused (numbers.go). A starting daemon knows which peers it is still reaching (reaching.go).
//
// # States and inputs
//
//	              Starting   Gather           Commit              Recover           Operational     Leaving, Left
//	Join, probe   row only   row, proposal    row; gather if a    as in Commit      row; gather if  drop
//	                                          member left                           left, merge
//	Commit, 1st   drop       promise if it    complete, renew,    drop              drop            drop
//	                         is my proposal   or drop (repeated)
//	Commit, 2nd   drop       drop             forward when        drop (repeated)   drop            drop
//	                                          stored; recover
//	Claim         answered, in every state but the last two; names.go has what an answer does
//	Roster        answered, likewise; gather if a member turns out to be a stranger
//	Stored        singleton  note             maybe forward       note              note            note
//	TokenLost     ignore     ignore           ignore (no ring)    gather            gather          ignore
//	Suspect       ignore     veto             veto, gather        veto, gather      veto, gather    ignore
//	Refused       ignore     propose          gather              gather            gather          ignore
//	Silent        impossible propose          impossible          impossible        gather          ignore
//	Late, Accused count a failure; gather if this daemon then stays out (verdicts.go)
//	Token         ignore     ignore           ignore              it went through   ignore          ignore
//	Installed     impossible impossible       impossible          operational       impossible      ignore
//	Leave         left       good-bye         good-bye            good-bye          good-bye        ignore
//	Reconfigure   taken, in every state; it moves nothing by itself
//	limit timer   try again  settle           gather              gather            none            none
//
// # Timers
//
// Package detect derives all times from the token timeout; docs/protocol/detection.md has the table. The machine runs
// the timers.
//
// The consensus timeout is below the token timeout, against the warning of P-23. It is safe here: a Join of any member
// makes all others gather at once, so no member notices the loss a token timeout later.
//
// # Failures that repeat
//
// After three failed attempts with the same members, a member that has missed a token treats its predecessor as not
// heard for a while. In a large cluster, the rows show where the Commit token has stopped (failures.go). After six
// failures all members give up a link, so that the next attempt differs in any case (recovery.md, step 7). Some daemons
// keep sending, but a ring could not keep them. After three such rings, the next merge with them waits for a back-off,
// which doubles each time. Silence in between ends the back-off, because the circumstances have changed. The back-off
// delays the daemon that starts a merge, not an invited one.
package membership
