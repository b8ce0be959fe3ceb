// SPDX-License-Identifier: Apache-2.0

// Package repolint tests the repository itself: the imports, the purity of the protocol packages, license lines, links
// between documents, and the sources of the code's citations.
//
// The rules are part of the design, and only tests preserve them through many changes. The policy of imports is the
// table in policy_test.go, and changing it needs a record in docs/decisions.
//
// There is nothing here to import. Every check is a function from a set of files to a list of problems. So the tests
// can also check that it rejects a few bad lines. Files are parsed, never built. So the checks include files with build
// tags for other systems, and take only a second in all.
//
// # Write a page
//
// The tests check the lengths below. The other rules are up to the author.
//
//   - Give the answer in the first two lines. Continue with a table or an example, and end with the reason.
//   - Name the actor: daemon, member, client, operator. Use nouns, not "what is sent" or "who has".
//   - Write natural technical English in the active voice, and keep the "because" that connects ideas. Tell readers
//     what to do.
//   - State the present. Git has the history. A requirement such as "needs 0.2.0" is a present fact.
//   - Use one word for one thing, and the word that an engineer would search for. For users, "membership" is the set of
//     connected daemons, and a "file" is what they edit.
//   - State a fact in one place and link to it. A number has its unit, command and hardware.
//   - The README has at most 800 words, CONTRIBUTING 1,200, and each of docs/*.md 3,000. Markup and blocks of code or
//     sample output do not count, except in CONTRIBUTING.
//   - At a release, all pages for users together have at most 50,000 words: the README, docs/*.md, and the READMEs of
//     bench and the clients. Only the lane release checks this sum, with EVENSONG_MANUAL=1 and TestManualLength.
//   - Near a limit, drop a repetition, a secondary table or a topic that few need. Never compress sentences, and never
//     leave out a fact that users need or move it to docs/protocol.
//   - Lines have at most 120 columns. A <!-- run --> comment above a block makes a test run its commands.
package repolint
