// SPDX-License-Identifier: Apache-2.0

// Package access decides what a client may do, with pure functions of the known facts about it. An operator writes the
// rules. The lists of the methods IP and PWORD are read elsewhere; this package only applies them (Networks).
//
// Rules are checked in their order. The first rule whose conditions all hold decides; if none does, the default of the
// Rules decides. There are nine decision points: opening a session, joining and leaving a group, sending to a private
// name and to a group, seeing a group and its members, evicting a member, and reading and changing a space of
// replicated data.
//
// The conditions about the client itself do not change while its session lasts. So a session uses a Judge, which has
// evaluated them once, and then only compares names of groups, without allocation. A nil *Judge permits everything. It
// is the judge of trusted clients while there are no rules (trust.go), and costs one comparison.
//
// Everything here except a Judge is immutable after its creation and may be shared.
package access
