// SPDX-License-Identifier: Apache-2.0

package data

import (
	"slices"

	"evensong/internal/proto/update"
)

// Rules 4 have fixed ceilings for the updates of the store. A daemon's settings for etcd's clients stay below them, and
// count only at its port. So all daemons apply an update alike, whatever their settings are.

const (
	// MaxLargeValue bounds a value of the store, and a request in etcd's encoding. Older rules have MaxStoreValue.
	MaxLargeValue = update.MaxValue
	// MaxLargeUpdate has room for such a request. Older rules have MaxStoreUpdate.
	MaxLargeUpdate = 11 << 20
	// MaxTxnOps bounds the setting for each of the three lists of a transaction.
	MaxTxnOps = 10_000
	// MaxTxnItems bounds all comparisons and operations of a transaction, with the nested ones.
	MaxTxnItems = 3 * MaxTxnOps
	// UsualTxnItems is the most that daemons send with older rules.
	UsualTxnItems = 8192
	// Only a large value makes an update, a part of a copy or an answer in base64 exceed LargeBytes.
	LargeBytes = MaxStoreUpdate + 192<<10
)

// IsLarge reports whether the update needs rules 4 for its bytes. size is the length of its arguments.
func (u *StoreUpdate) IsLarge(size int) bool {
	switch {
	case size > MaxStoreUpdate:
		return true
	case size <= MaxStoreValue:
		return false
	case u.Import != nil:
		return slices.ContainsFunc(u.Import.Keys, func(k StoredKey) bool { return len(k.Value) > MaxStoreValue })
	}
	return u.Txn.has(func(op *Op) bool { return len(op.Value) > MaxStoreValue })
}

// IsLarge reports whether the step needs rules 4 for its bytes. size is the length of its arguments.
func (x *ExactStep) IsLarge(size int) bool {
	if size <= MaxStoreValue {
		return false
	}
	for e := range (batch{entries: x.Entries}).all() {
		if e != nil && len(e.Value) > MaxStoreValue {
			return true
		}
	}
	return size > MaxStoreUpdate
}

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

// fitsRules reports whether an update of a size is within the ceilings of the state's rules.
func (s *State) fitsRules(u *StoreUpdate, size int) bool {
	if s.rules < 4 {
		return !u.IsLarge(size)
	}
	return u.Txn.Items() <= MaxTxnItems
}
