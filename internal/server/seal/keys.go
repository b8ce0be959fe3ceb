// SPDX-License-Identifier: Apache-2.0

package seal

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"slices"
	"strings"
)

const (
	// KeySize is the length of a cluster's key in bytes.
	KeySize = 32
	// MaxKeys bounds the keys that are accepted at a time: the old one, the new one, and a reserve for mistakes.
	MaxKeys = 4
)

// Purposes of derived keys. A change of the format changes them.
const (
	infoDatagrams = "evensong datagrams 1"
	infoID        = "evensong cluster key id 1"
)

// KeyID identifies a key without revealing it. Operators compare it, and a receiver finds the key of a datagram by it.
type KeyID uint32

// String is eight hexadecimal digits.
func (id KeyID) String() string { return fmt.Sprintf("%08x", uint32(id)) }

// Key is one secret of a cluster. It prints as its ID.
type Key struct {
	prk [sha256.Size]byte // HKDF-Extract of the secret, from which the keys of senders are derived
	id  KeyID
}

// NewKey returns the key of a secret.
func NewKey(secret [KeySize]byte) (Key, error) {
	if bytes.Count(secret[:], secret[:1]) == KeySize {
		return Key{}, errors.New("all bytes of the key are the same; use a random key")
	}
	prk, err := hkdf.Extract(sha256.New, secret[:], nil)
	if err != nil {
		return Key{}, fmt.Errorf("derive a key from the cluster key: %w", err)
	}
	id, err := hkdf.Expand(sha256.New, prk, infoID, 4)
	if err != nil {
		return Key{}, fmt.Errorf("derive a key from the cluster key: %w", err)
	}
	return Key{[sha256.Size]byte(prk), KeyID(binary.LittleEndian.Uint32(id))}, nil
}

// String is the ID, so that no log gets the secret.
func (k Key) String() string { return k.id.String() }

// GoString is String, for the same reason.
func (k Key) GoString() string { return "seal.Key(" + k.id.String() + ")" }

// Draw returns a new secret.
func Draw() (secret [KeySize]byte) {
	rand.Read(secret[:]) // never fails
	return secret
}

// Format returns a secret as hexadecimal digits.
func Format(secret [KeySize]byte) string { return hex.EncodeToString(secret[:]) }

// ParseSecret reads a secret of 64 hexadecimal digits, or in base64. Its errors do not repeat the text.
func ParseSecret(text string) (secret [KeySize]byte, err error) {
	b, err := hex.DecodeString(text)
	if err != nil {
		b, err = base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "="))
	}
	switch {
	case err != nil:
		return secret, errors.New("not a key; write 32 bytes as 64 hexadecimal digits or in base64")
	case len(b) != KeySize:
		return secret, fmt.Errorf("the key has %d bytes; use %d, as 64 hexadecimal digits or in base64", len(b), KeySize)
	}
	return [KeySize]byte(b), nil
}

// Keys are the keys of a cluster: the first seals, all open. Do not modify them after NewKeys.
type Keys struct {
	list []Key
}

// NewKeys returns the keys of at least one and at most MaxKeys, of which no two may have the same ID.
func NewKeys(list ...Key) (*Keys, error) {
	if len(list) == 0 {
		return nil, errors.New("no key")
	}
	if len(list) > MaxKeys {
		return nil, fmt.Errorf("%d keys: use at most %d; remove keys that no daemon uses for encryption", len(list), MaxKeys)
	}
	keys := &Keys{slices.Clone(list)}
	for i, k := range list {
		if keys.index(k.id) < i {
			return nil, fmt.Errorf("the key %v is listed twice", k)
		}
	}
	return keys, nil
}

// IDs returns the IDs of the keys, beginning with the sealing key.
func (k *Keys) IDs() []KeyID {
	var ids []KeyID
	for i := range k.list {
		ids = append(ids, k.list[i].id)
	}
	return ids
}

// Derive returns a secret for another purpose from each key, beginning with the sealing key. The secrets reveal nothing
// about the keys.
func (k *Keys) Derive(purpose string) (secrets [][]byte) {
	for i := range k.list {
		mac := hmac.New(sha256.New, k.list[i].prk[:])
		mac.Write([]byte(purpose))
		secrets = append(secrets, mac.Sum(nil))
	}
	return secrets
}

// Equal reports whether both have the same keys in the same order.
func (k *Keys) Equal(o *Keys) bool { return slices.EqualFunc(k.list, o.list, Key.equal) }

func (k Key) equal(o Key) bool { return hmac.Equal(k.prk[:], o.prk[:]) }

// String describes the use of each key: "encrypts with 1a2b3c4d, also decrypts with 5e6f7081".
func (k *Keys) String() string {
	s := "encrypts with " + k.list[0].String()
	link := ", also decrypts with "
	for _, other := range k.list[1:] {
		s += link + other.String()
		link = " and "
	}
	return s
}

// GoString is String, so that no output reveals secrets.
func (k *Keys) GoString() string { return "seal.Keys(" + k.String() + ")" }

// index is the place of the key with an ID, or -1.
func (k *Keys) index(id KeyID) int {
	for i := range k.list {
		if k.list[i].id == id {
			return i
		}
	}
	return -1
}

// Permitted returns an error if the process may not seal datagrams. With GODEBUG=fips140=only Go refuses AES-GCM with
// nonces that the program chooses.
func Permitted() error {
	block, err := aes.NewCipher(make([]byte, KeySize))
	if err == nil {
		_, err = cipher.NewGCM(block)
	}
	return err
}

// deriver makes the ciphers of senders from one key. It keeps the state of the HMAC. So a datagram of an unknown sender
// costs only the hash of one block and the tables of the cipher.
type deriver struct {
	mac hash.Hash
	sum [sha256.Size]byte
}

func newDeriver(k *Key) *deriver { return &deriver{mac: hmac.New(sha256.New, k.prk[:])} }

// cipher returns the cipher of the sender with a salt: HKDF-Expand (RFC 5869, 2.3) of one block, with the purpose and
// the salt as information.
func (d *deriver) cipher(salt *Salt) cipher.AEAD {
	d.mac.Reset()
	d.mac.Write([]byte(infoDatagrams))
	d.mac.Write(salt[:])
	d.mac.Write([]byte{1})
	block, err := aes.NewCipher(d.mac.Sum(d.sum[:0]))
	if err != nil {
		panic("aes: " + err.Error()) // the length of the key is right
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		panic("gcm: " + err.Error())
	}
	return aead
}
