// SPDX-License-Identifier: Apache-2.0

package transfer

import "evensong/internal/proto/evs"

// A digest is an FNV-1a hash of a sequence of values. Members compare digests, so the function is part of the protocol.
type digest uint64

const (
	fnvOffset digest = 14695981039346656037
	fnvPrime  digest = 1099511628211
)

// origin returns the digest of a member's name and a view, with which all sequences begin.
func origin(member string, view evs.ViewID) digest {
	d := fnvOffset
	for i := range len(member) {
		d = (d ^ digest(member[i])) * fnvPrime
	}
	return d.withView(view)
}

func (d digest) with(n uint64) digest {
	for shift := 56; shift >= 0; shift -= 8 {
		d = (d ^ digest(n>>shift&0xff)) * fnvPrime
	}
	return d
}

func (d digest) withView(view evs.ViewID) digest {
	return d.with(uint64(view[0])).with(uint64(view[1])).with(uint64(view[2]))
}

// A history identifies a state by its first holder and the updates since. Equal histories mean equal states. The vs set
// cannot show that, because its members may have begun the previous view with different states.
type history struct {
	applied uint64
	digest  digest
}

func (h history) with(update digest) history {
	return history{applied: h.applied + 1, digest: h.digest.with(uint64(update))}
}
