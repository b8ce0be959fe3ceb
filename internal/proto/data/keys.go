// SPDX-License-Identifier: Apache-2.0

package data

import (
	"cmp"
	"iter"
	"slices"
)

// blockKeys bounds a block of keys. An insertion moves half of it.
const blockKeys = 512

// keys has spaces or objects, sorted by name. They are in blocks, because there can be millions.
type keys[V any] struct{ blocks [][]keyed[V] }

type keyed[V any] struct {
	key   string
	value V
}

func (k keyed[V]) compare(key string) int { return cmp.Compare(k.key, key) }

// find is the place of a key: the first one that is not lower.
func (k *keys[V]) find(key string) (block, i int) {
	block, _ = slices.BinarySearchFunc(k.blocks, key, func(b []keyed[V], key string) int { return b[len(b)-1].compare(key) })
	if block < len(k.blocks) {
		i, _ = slices.BinarySearchFunc(k.blocks[block], key, keyed[V].compare)
	}
	return block, i
}

// insert adds a key that is not there.
func (k *keys[V]) insert(key string, value V) {
	b, i := k.find(key)
	if b == len(k.blocks) {
		if b == 0 {
			k.blocks = [][]keyed[V]{{{key, value}}}
			return
		}
		b--
		i = len(k.blocks[b])
	}
	k.blocks[b] = slices.Insert(k.blocks[b], i, keyed[V]{key, value})
	if all := k.blocks[b]; len(all) > blockKeys {
		half := len(all) / 2
		if b == len(k.blocks)-1 && i == len(all)-1 {
			half = len(all) - 1 // keys that come in their order fill the blocks
		}
		k.blocks[b] = all[:half:half]
		k.blocks = slices.Insert(k.blocks, b+1, slices.Clone(all[half:]))
	}
}

// remove takes out a key that is there.
func (k *keys[V]) remove(key string) {
	b, i := k.find(key)
	k.blocks[b] = slices.Delete(k.blocks[b], i, i+1)
	if len(k.blocks[b]) == 0 {
		k.blocks = slices.Delete(k.blocks, b, b+1)
	}
}

// from yields the values from a key on.
func (k *keys[V]) from(key string) iter.Seq[V] {
	return func(yield func(V) bool) {
		b, i := k.find(key)
		for ; b < len(k.blocks); b, i = b+1, 0 {
			for _, e := range k.blocks[b][i:] {
				if !yield(e.value) {
					return
				}
			}
		}
	}
}
