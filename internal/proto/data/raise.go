// SPDX-License-Identifier: Apache-2.0

package data

// LiveRules are the oldest rules under which daemons serve data. A daemon raises older data to them by itself. The
// previous release knows them too, so that raise prevents no rollback. Newer rules wait for the operator.
const LiveRules = 6

// NeedsRaise reports whether data with these rules may only replay its log, until an update gives it LiveRules.
func NeedsRaise(rules uint64) bool { return rules < LiveRules }
