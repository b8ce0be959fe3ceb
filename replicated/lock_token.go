// SPDX-License-Identifier: Apache-2.0

package replicated

import "evensong/internal/proto/update"

// Token is a fencing token: the number of a holder of a lock, or of a leader. Each later one has a higher token, also
// after all daemons have lost their data.
//
// A program that was paused can continue its work before it learns that it has lost the lock. So store the token with
// the data that the lock protects, and refuse writes with a lower one:
//
//	UPDATE report SET text=$1, token=$2 WHERE token<=$2
//
// A file cannot refuse a write. So write a file of your own, with the token in its name. Readers take the file with the
// highest token. The example shows it.
type Token int64

// newToken is the token of an entry: its position plus the epoch, a time in microseconds. New data begins later
// by more than one microsecond for each update of the old data, so tokens grow.
func newToken(epoch update.Epoch, version uint64) Token { return Token(epoch.Plus(version)) }
