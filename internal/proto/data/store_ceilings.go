// SPDX-License-Identifier: Apache-2.0

package data

import "evensong/internal/proto/update"

// The updates of the store have fixed ceilings. A daemon's settings for etcd's clients stay below them, and
// count only at its port. So all daemons apply an update alike, whatever their settings are.

const (
	// MaxLargeValue bounds a value of the store, and a request in etcd's encoding.
	MaxLargeValue = update.MaxValue
	// MaxLargeUpdate has room for such a request.
	MaxLargeUpdate = 11 << 20
	// MaxTxnOps bounds the setting for each of the three lists of a transaction.
	MaxTxnOps = 10_000
	// MaxTxnItems bounds all comparisons and operations of a transaction, with the nested ones.
	MaxTxnItems = 3 * MaxTxnOps
	// UsualTxnItems is the most that a daemon with default settings sends.
	UsualTxnItems = 8192
	// Only a large value makes an update, a part of a copy or an answer in base64 exceed LargeBytes.
	LargeBytes = MaxStoreUpdate + 192<<10
)

// Items counts the comparisons and operations of all branches.
func (t *Txn) Items() int {
	n := len(t.If) + len(t.Then) + len(t.Else)
	for _, ops := range [][]Op{t.Then, t.Else} {
		for i := range ops {
			if ops[i].Kind == OpTxn {
				n += ops[i].Txn.Items()
			}
		}
	}
	return n
}
