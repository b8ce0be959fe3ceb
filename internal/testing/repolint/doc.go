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
package repolint
