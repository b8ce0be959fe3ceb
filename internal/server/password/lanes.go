// SPDX-License-Identifier: Apache-2.0

package password

import (
	"context"
	"crypto/sha256"
	"net/netip"
	"sync"
	"time"
)

const (
	// firstPause follows the first failure in a lane. Each further failure doubles the pause, up to longestPause.
	firstPause   = 50 * time.Millisecond
	longestPause = 2 * time.Second
	// forgetAfter is the time without a failure after which the pauses begin again with firstPause.
	forgetAfter = time.Minute
	// mostFailed limits the lanes whose failures are remembered. Beyond it, an arbitrary one is forgotten.
	mostFailed = 4096
)

// lanes runs the checks for each pair of address and user name one after another, with a pause after each failure.
type lanes struct {
	mu     sync.Mutex
	busy   map[laneKey]*lane // with a running check or a pause
	failed map[laneKey]failure
}

type laneKey struct {
	source netip.Addr
	user   [sha256.Size]byte // a digest, because a client chooses the length of the name
}

type lane struct {
	key     laneKey
	waiting queue
}

// failure describes the last failure in a lane, or of one password. The zero value means none.
type failure struct {
	at    time.Time
	pause time.Duration
}

// next returns the failure that follows f at this moment.
func (f failure) next() failure {
	if time.Since(f.at) >= forgetAfter {
		return failure{at: time.Now(), pause: firstPause}
	}
	return failure{at: time.Now(), pause: min(2*f.pause, longestPause)}
}

// enter waits until the lane is free. After nil, the caller must call leave.
func (ls *lanes) enter(ctx context.Context, source netip.Addr, user string) (*lane, error) {
	key := laneKey{source, sha256.Sum256([]byte(user))}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l := ls.busy[key]; l != nil {
		return l, l.waiting.wait(ctx, &ls.mu)
	}
	l := &lane{key: key}
	ls.busy[key] = l
	return l, nil
}

// leave passes the lane on, after a pause if the check has failed.
func (ls *lanes) leave(l *lane, failed bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	switch {
	case failed:
		// The waiting calls share the pause. Otherwise a few guessing clients would make the user time out.
		pause := ls.recordFailure(l.key) / time.Duration(1+len(l.waiting))
		time.AfterFunc(max(pause, firstPause), func() { ls.leave(l, false) })
	case len(l.waiting) > 0:
		l.waiting.wake()
	default:
		delete(ls.busy, l.key)
	}
}

// recordFailure returns the pause for a failure. A success does not shorten the pauses: it may be another client's.
func (ls *lanes) recordFailure(key laneKey) time.Duration {
	next := ls.failed[key].next()
	putBounded(ls.failed, key, next, mostFailed)
	return next.pause
}

// putBounded sets an entry of m. If m would exceed most entries, it deletes an arbitrary one.
func putBounded[K comparable, V any](m map[K]V, key K, value V, most int) {
	delete(m, key)
	for other := range m {
		if len(m) < most {
			break
		}
		delete(m, other)
	}
	m[key] = value
}
