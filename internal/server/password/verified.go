// SPDX-License-Identifier: Apache-2.0

package password

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"sync"
	"time"
)

const (
	// verifiedFor is the time for which a verified password needs no new computation.
	verifiedFor = 5 * time.Minute
	// mostVerified limits the remembered hashes. Beyond it, an arbitrary one is forgotten.
	mostVerified = 4096
)

// verified remembers a MAC of the password that has last matched each hash. So hundreds of clients of one user log in
// at the price of one. A new password has a new hash, and so no entry.
type verified struct {
	key    [sha256.Size]byte // random, and only in memory
	mu     sync.Mutex
	byHash map[string]*proof
}

type proof struct {
	mac      []byte
	at       time.Time
	missedAt time.Time // of the last other password that hasRationed has compared
}

func newVerified() *verified {
	v := &verified{byHash: map[string]*proof{}}
	rand.Read(v.key[:])
	return v
}

func (v *verified) mac(hash, password string) []byte {
	m := hmac.New(sha256.New, v.key[:])
	m.Write([]byte(hash))
	m.Write([]byte(password))
	return m.Sum(nil)
}

func (v *verified) add(hash string, mac []byte) {
	v.mu.Lock()
	defer v.mu.Unlock()
	putBounded(v.byHash, hash, &proof{mac: mac, at: time.Now()}, mostVerified)
}

// has reports whether the password with this MAC has matched hash recently.
func (v *verified) has(hash string, mac []byte) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := v.fresh(hash)
	return p != nil && hmac.Equal(p.mac, mac)
}

// hasRationed is like has, for a call without a slot. After a wrong password, it reports false for firstPause.
// Otherwise a client could guess at the speed of the MAC: it would cancel each call that does not succeed at once.
func (v *verified) hasRationed(hash string, mac []byte) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := v.fresh(hash)
	if p == nil || time.Since(p.missedAt) < firstPause {
		return false
	}
	ok := hmac.Equal(p.mac, mac)
	if !ok {
		p.missedAt = time.Now()
	}
	return ok
}

// fresh returns the entry of a hash, or nil if it is missing or too old.
func (v *verified) fresh(hash string) *proof {
	p := v.byHash[hash]
	if p != nil && time.Since(p.at) >= verifiedFor {
		delete(v.byHash, hash)
		return nil
	}
	return p
}
