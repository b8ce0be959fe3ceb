// SPDX-License-Identifier: Apache-2.0

// Package admit tells the daemons of this cluster from those of other clusters. Package membership shows each Join and
// probe to a Gate, and handles only those that pass.
//
// The gate holds the packets of an unknown daemon while the two exchange rosters of their voters (contacts.go). The
// rosters decide whether they are strangers (strangers.go). A daemon without voters borrows those of a sponsor
// (sponsor.go), and voters remember each other across restarts (known.go) and seek each other (calls.go). named.go has
// the stricter rules of a daemon with a host name. listed.go says which daemons a daemon without a key lists.
//
// The gate owns the contacts, the roster and the known voters. It reads the table of package peers, and acts through a
// Host. docs/protocol/membership.md describes the rules under "Other clusters", and joining.md those for host names.
package admit
