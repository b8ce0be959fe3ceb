// SPDX-License-Identifier: Apache-2.0

package password

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"sync"
	"time"
)

const (
	// refusedFor is how long a wrong password is remembered after its last refusal.
	refusedFor = 5 * time.Minute
	// mostRefused limits the remembered wrong passwords. Beyond it, an arbitrary one is forgotten.
	mostRefused = 4096
)

// refused remembers wrong passwords. A program with an old password repeats it, which is no new guess. So that program
// pauses alone, and the programs with the new password do not wait for it.
type refused struct {
	key      [sha256.Size]byte // random, and only in memory
	mu       sync.Mutex
	byDigest map[digest]*refusal
}

type digest [sha256.Size]byte

type refusal struct {
	last    failure // at is the time of the answer, which is in the future during a pause
	pausing int     // calls that pause now; at most mostWaiting
}

func newRefused() *refused {
	r := &refused{byDigest: map[digest]*refusal{}}
	rand.Read(r.key[:])
	return r
}

// digest identifies a check. It covers the hash, because a wrong password can become the right one. It covers the
// address and the name, so a client learns nothing about the attempts of others.
func (r *refused) digest(source netip.Addr, user, hash, password string) digest {
	m := hmac.New(sha256.New, r.key[:])
	for _, part := range []string{source.String(), user, hash, password} {
		_, _ = fmt.Fprintf(m, "%d:%s", len(part), part)
	}
	return digest(m.Sum(nil))
}

func (r *refused) add(d digest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	putBounded(r.byDigest, d, &refusal{last: failure{}.next()}, mostRefused)
}

// find returns the refusal of a check; nil: there is no recent one.
func (r *refused) find(d digest) *refusal {
	r.mu.Lock()
	defer r.mu.Unlock()
	known := r.byDigest[d]
	if known != nil && time.Since(known.last.at) >= refusedFor {
		delete(r.byDigest, d)
		return nil
	}
	return known
}

// pause delays the answer to a repeated password. As in a lane, the pause counts from the last answer, and doubles.
func (r *refused) pause(ctx context.Context, known *refusal) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known.pausing >= mostWaiting {
		return ErrBusy
	}
	last := known.last
	wait := max(last.pause-max(time.Since(last.at), 0), firstPause)
	known.last = failure{at: time.Now().Add(wait), pause: last.next().pause}
	known.pausing++
	r.mu.Unlock()
	select {
	case <-time.After(wait):
	case <-ctx.Done():
	}
	r.mu.Lock()
	known.pausing--
	return context.Cause(ctx)
}
