// SPDX-License-Identifier: Apache-2.0

// Package seal encrypts and authenticates the datagrams between daemons with the cluster's key
// (docs/decisions/0010-sealed-datagrams.md). It handles only bytes and times, and does not interpret the datagrams. The
// host seals the machine's packets, and opens received datagrams before the machine gets them.
//
//	+0  'E' 'S' · version 1 · kind 1 · key id 4
//	+8  salt 12
//	+20 counter 8
//	+28 ciphertext
//	    tag 16
//
// Integers are little-endian. The cipher is AES-256-GCM. Its key is HKDF-SHA256 of the cluster's key and the sender's
// salt, a random number that each daemon draws when it starts. Its nonce is the counter, and a sender uses each value
// once. The header is authenticated with the rest. So no pair of key and nonce repeats, also after restarts.
//
// An attacker may replay recorded datagrams. From a known sender, a daemon accepts each counter once (window). From an
// unknown sender, it accepts nothing until the sender has proved that it is alive. To prove it, the sender must return
// a cookie: the daemon sends it in a hello, and the sender answers with a hello that contains it (hello.go). So
// replayed datagrams of daemons that have ended are not accepted, and take no place in the table of senders.
package seal
