// SPDX-License-Identifier: Apache-2.0

// Package descrypt implements the traditional crypt(3) of Unix systems, by which the method PWORD checks passwords. It
// is 25 rounds of DES over a block of zeros, with the password as key. 12 bits of salt exchange outputs of the
// expansion E. DES is that of FIPS 46-3, with its tables in tables.go; crypto/des of the standard library does not
// support the salt.
//
// The package exists because existing password files and clients support nothing else. By today's standards it is weak:
// only 8 characters of a password count, and 7 bits of each, and a stolen file reveals short passwords. Do not build
// anything else on it.
//
// All functions are pure and may be called concurrently.
package descrypt

import (
	"crypto/subtle"
	"errors"
	"fmt"
	"math/bits"
	"strings"
)

// HashSize is the length of a hash: 2 characters of salt, 11 of result.
const HashSize = 13

// alphabet are the 64 characters of salts and results, each for 6 bits.
const alphabet = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"

// ErrHash is in the error of Check for a string that is not a hash of this kind.
var ErrHash = errors.New("not a traditional crypt hash")

// Check returns an error if s is not a hash.
func Check(s string) error {
	if len(s) != HashSize {
		return fmt.Errorf("%w: its length is %d, not %d", ErrHash, len(s), HashSize)
	}
	for i := range len(s) {
		if six(s[i]) < 0 {
			return fmt.Errorf("%w: character %d is invalid; hashes have only a-z A-Z 0-9 . and /", ErrHash, i+1)
		}
	}
	return nil
}

// Match reports whether hash belongs to password. Its time does not reveal how much of the password is correct. hash
// must have passed Check.
func Match(hash string, password []byte) bool {
	got := Hash(password, hash[:2])
	return subtle.ConstantTimeCompare([]byte(got), []byte(hash)) == 1
}

// Hash returns the hash of password with a salt of two characters of the alphabet; it panics with others. A zero byte
// ends the password, and only the first eight bytes count.
func Hash(password []byte, salt string) string {
	keys := schedule(password)
	mask := saltMask(salt)
	var l, r uint32 // the initial permutation of zeros is zeros
	for range 25 {
		for i := range keys {
			l, r = r, l^round(r, keys[i], mask)
		}
		l, r = r, l
	}
	block := permute(uint64(l)<<32|uint64(r), 64, finalPermutation[:])
	out := make([]byte, 0, HashSize)
	out = append(out, salt...)
	for i := range 10 {
		out = append(out, alphabet[block>>(58-6*i)&63])
	}
	out = append(out, alphabet[block<<2&63]) // four bits are left, and two zeros
	return string(out)
}

// six is the value of a character, or -1.
func six(c byte) int { return strings.IndexByte(alphabet, c) }

// saltMask has a bit for each of the 24 pairs of outputs of E that the salt may exchange. The first pair is the
// leftmost.
func saltMask(salt string) uint32 {
	if len(salt) != 2 || six(salt[0]) < 0 || six(salt[1]) < 0 {
		panic(fmt.Sprintf("descrypt: salt %q", salt))
	}
	twelve := uint32(six(salt[0])) | uint32(six(salt[1]))<<6
	return bits.Reverse32(twelve) >> 8
}

// schedule makes the 16 round keys, of 48 bits each.
func schedule(password []byte) (keys [16]uint64) {
	var key uint64
	for i := range 8 {
		if i >= len(password) || password[i] == 0 {
			break
		}
		key |= uint64(password[i]&0x7f) << 1 << (56 - 8*i) // the last bit of each byte is parity, which is ignored
	}
	cd := permute(key, 64, keyChoice1[:])
	c, d := uint32(cd>>28), uint32(cd&(1<<28-1))
	for i, n := range keyShifts {
		c = (c<<n | c>>(28-n)) & (1<<28 - 1)
		d = (d<<n | d>>(28-n)) & (1<<28 - 1)
		keys[i] = permute(uint64(c)<<28|uint64(d), 56, keyChoice2[:])
	}
	return keys
}

// round is the function f of DES with E salted.
func round(r uint32, key uint64, mask uint32) uint32 {
	// E gives each half of four groups six bits: its own four, and the neighbors on both sides.
	var half [2]uint32
	for k := range 8 {
		half[k/4] = half[k/4]<<6 | bits.RotateLeft32(r, 4*k-1)>>26
	}
	swap := (half[0] ^ half[1]) & mask
	e := uint64(half[0]^swap)<<24 | uint64(half[1]^swap)
	e ^= key
	var out uint32
	for k := range 8 {
		out ^= substitution[k][e>>(42-6*k)&63]
	}
	return out
}

// permute takes the bits of v, which has size bits, in the order of table: 1 is the leftmost.
func permute(v uint64, size int, table []uint8) (out uint64) {
	for _, from := range table {
		out = out<<1 | v>>(size-int(from))&1
	}
	return out
}
