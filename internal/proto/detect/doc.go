// SPDX-License-Identifier: Apache-2.0

// Package detect is the failure detector of the membership. Totem has only fixed timeouts for that. A Detector measures
// silence, loss, delay and overload. It says which daemons count as heard, when this daemon stays out, and how long
// each timer runs.
//
// The methods named Observe are its inputs, and Update derives the timers. The detector sends no packet, draws no
// random number and ends no ring. It returns verdicts, and membership/verdicts.go acts on them. Package health has the
// arithmetic for a single daemon, link or path.
//
// A wrong verdict costs time or a member, and never the order of messages. But the leases of locks follow Pause,
// DistancePause and WideMargin.
//
// docs/protocol/detection.md lists the inputs, verdicts and timers, and says how to change them.
package detect
