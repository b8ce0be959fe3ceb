// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
)

// digestPrefix begins the main bytes of a state without JSON. It is not valid JSON, so no reader takes it for a state.
const digestPrefix = "evensong state 1 "

// digestRounds is the number of references over which a node's hash covers other nodes.
const digestRounds = 16

// digest returns main bytes that depend on the values of a state, and not on which equal values are shared. It also
// estimates the size of the distinct values.
//
// This is color refinement: each node begins with the hash of its own values, and each round adds the hashes of the
// nodes that it refers to. A node and its duplicate get the same hash, so the set of hashes ignores sharing.
func (g *graph) digest() (main []byte, distinct int64, err error) {
	w := &writer{graph: g, isWhole: true, isDigest: true}
	w.opaqueSums = map[identity][sha256.Size]byte{}
	w.opaqueSizes = map[[sha256.Size]byte]int{}
	hashes := make([]uint64, len(g.nodes))
	starts := make([]int, len(g.nodes)+1) // of each node in w.targets
	for i, n := range g.nodes {
		w.out = w.out[:0]
		isEmpty := n.plan.isBytes && n.value.Len() == 0
		if !n.plan.isOpaque && !isEmpty { // see hashOpaque
			w.contents(n)
		}
		if len(w.out) > 0 {
			sum := sha256.Sum256(w.out)
			hashes[i] = binary.LittleEndian.Uint64(sum[:])
		}
		starts[i+1] = len(w.targets)
	}
	next := make([]uint64, len(hashes))
	for range digestRounds {
		for i, h := range hashes {
			for _, target := range w.targets[starts[i]:starts[i+1]] {
				h = mix(mix(h) + hashes[target])
			}
			next[i] = h
		}
		hashes, next = next, hashes
	}
	sizes := make(map[uint64]int64, len(hashes))
	for i, h := range hashes {
		sizes[h] = max(sizes[h], g.nodes[i].own)
	}
	delete(sizes, 0) // empty nodes, which an omitted field can have or lack
	var set uint64
	for h, size := range sizes {
		set += h
		distinct += size
	}
	for _, size := range w.opaqueSizes {
		distinct += int64(size)
	}
	return fmt.Appendf(nil, "%s%016x%016x\n", digestPrefix, hashes[g.top.place], set), distinct, w.err
}

// mix is a permutation that spreads the bits of a hash.
func mix(h uint64) uint64 {
	const goldenRatio = 0x9e3779b97f4a7c15
	h *= goldenRatio
	return h ^ h>>32
}
