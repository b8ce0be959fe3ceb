// SPDX-License-Identifier: Apache-2.0

// Package conformance tests the client protocol of running daemons, byte by byte. Each case of its tests has a name, a
// citation and the expected bytes. It cites a section of docs/wire/client-protocol.md, or a row of
// internal/testing/repolint/testdata/compatibility.tsv as "features D41".
//
// The suite reads and writes bytes with a few functions of its own, made only from the document. It uses neither our
// codec nor our clients, because the same mistake on both sides would remain hidden. TestNativeBytes ensures that.
//
// Each case runs over TCP, over IPv6, over a Unix socket, and against the daemon's portable event loop. Each of these
// runs once with all bytes in one write, and once with one write per byte. While cases run at a daemon, a witness sends
// messages to itself through it. No case may prevent it from receiving exactly its own messages.
//
// A group whose notices are larger than any of Spread's takes some seconds more:
//
//	EVENSONG_LONG=all go test ./internal/testing/conformance
package conformance
