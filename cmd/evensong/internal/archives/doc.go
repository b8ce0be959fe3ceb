// SPDX-License-Identifier: Apache-2.0

// Package archives tests that this source opens the state directories and exports of all releases. It builds no old
// release: each zip in testdata has files that the programs of releases have written. Never change one.
//
// A zip is named after these releases, in the order in which they ran. It has:
//
//	a, b, c      state directories of three killed voters, each with a snapshot and a tail. Voter c is behind, and
//	             voter a has an entry that is not committed. A program held a lock.
//	exports      an export of each kind that the last release has
//	record.json  the answers of the last release, and the fencing token of that lock
//
// In a zip with two releases, the second one has continued older data. 5ccaf3e3 has kept rules 1, and 6dbe0fd1 after
// 9a6e7e61 has raised them to 2 by itself. The other two have run "data upgrade" after the last snapshot.
//
// This command records the previous release, on Linux:
//
//	go test -run TestRecord ./cmd/evensong/internal/archives -record
package archives
