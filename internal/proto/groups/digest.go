// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"encoding/binary"
	"math/bits"

	"evensong/internal/proto/evs"
)

// A digest is a sum over entries: one for each group, and one for each member of a group. So it does not depend on the
// order in which they came, and an update costs only the changed entries. Tables that differ because of a bug have
// equal digests with a probability of 2^-128. A digest does not protect against an attacker who constructs such tables.
type digest [2]uint64

func (d *digest) add(x digest) { d[0], d[1] = d[0]+x[0], d[1]+x[1] }
func (d *digest) sub(x digest) { d[0], d[1] = d[0]-x[0], d[1]-x[1] }

// digestKeys are the fractional parts of the square roots of 2, 3, 5 and 7, made odd.
var digestKeys = [4]uint64{0x6a09e667f3bcc909, 0xbb67ae8584caa73b, 0x3c6ef372fe94f82b, 0xa54ff53a5f1d36f1}

// word is d with 64 bits mixed in.
func (d digest) word(x uint64) digest {
	h0, l0 := bits.Mul64(d[0]^x^digestKeys[0], digestKeys[1])
	h1, l1 := bits.Mul64(d[1]+x^digestKeys[2], digestKeys[3])
	return digest{(h0 ^ l0) + x, (h1 ^ l1) - x}
}

// text is d with a string mixed in.
func text(d digest, s string) digest {
	d = d.word(uint64(len(s)))
	var b [8]byte
	for len(s) > 0 {
		b = [8]byte{}
		s = s[copy(b[:], s):]
		d = d.word(binary.LittleEndian.Uint64(b[:]))
	}
	return d
}

// viewDigest is the entry of a group.
func viewDigest(group string, id evs.ViewID, signalled bool) digest {
	ended := uint64(0)
	if signalled {
		ended = 1 << 32
	}
	return text(digest{}.word(uint64(id[0])<<32|uint64(id[1])).word(ended|uint64(id[2])), group)
}

// sessionDigest is what a session adds to the entries of its memberships.
func sessionDigest(proc evs.ProcID, num uint64, user string) digest {
	return text(text(digest{}.word(uint64(proc.Inc)).word(uint64(proc.Rank)).word(num), proc.Name), user)
}

// memberDigest is the entry of a session as member of a group.
func memberDigest(session digest, group string) digest { return text(session, group) }
