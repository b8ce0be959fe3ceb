// SPDX-License-Identifier: Apache-2.0

// Package password checks and hashes the passwords of all ports of a daemon. It makes guessing slow, and keeps a
// guessing client from delaying the others.
//
// A check passes three stages:
//
//  1. It waits in the lane of its address and user name. A lane runs one check at a time, and pauses after a failure.
//  2. It ends at once if the password has matched the same hash recently.
//  3. It waits for one of a few slots, and computes the hash there. Addresses take turns at the slots.
//
// A wrong password that the same address has sent recently skips these stages. It only pauses its sender.
//
// No failure locks a user out. Only a client that shares both the address and the name with a guessing one waits for
// its pauses.
package password

import (
	"context"
	"errors"
	"net/netip"
	"runtime"
	"time"
)

// ErrBusy refuses a call because too many calls from its address wait. The client may try again.
var ErrBusy = errors.New("too many passwords from this address wait for their check")

const (
	// mostWaiting limits the calls that wait in one lane, and those of one address that wait for a slot.
	mostWaiting = 1024
	// processorsPerSlot gives the slots a quarter of the processors. There is at least one slot.
	processorsPerSlot = 4
)

// A Checker checks the passwords of one daemon. Its methods block, and may be called concurrently. It has no goroutine.
type Checker struct {
	lanes    lanes
	verified *verified
	refused  *refused
	slots    slots
	match    func(hash, password string) bool // tests replace it
}

// NewChecker returns a Checker.
func NewChecker() *Checker {
	c := &Checker{verified: newVerified(), refused: newRefused(), match: match}
	c.lanes = lanes{busy: map[laneKey]*lane{}, failed: map[laneKey]failure{}}
	c.slots.byAddr = map[netip.Addr]*source{}
	c.slots.free = max(1, runtime.GOMAXPROCS(0)/processorsPerSlot)
	return c
}

// Check reports whether password matches hash, which is from bcrypt or the traditional crypt(3). For an unknown user,
// pass an empty hash: the check fails, and takes as long as for a wrong password. So does a malformed hash. The error
// is ErrBusy, ErrCost or that of ctx.
func (c *Checker) Check(ctx context.Context, from netip.Addr, user, hash, password string) (bool, error) {
	err := Validate(hash)
	if errors.Is(err, ErrCost) {
		return false, err
	}
	source := sourceOf(from)
	d := c.refused.digest(source, user, hash, password)
	if known := c.refused.find(d); known != nil {
		return false, c.refused.pause(ctx, known)
	}
	l, err := c.lanes.enter(ctx, source, user)
	if err != nil {
		return false, err
	}
	if known := c.refused.find(d); known != nil { // an earlier call in the lane sent the same password
		c.lanes.leave(l, false)
		return false, c.refused.pause(ctx, known)
	}
	ok, err := c.verify(ctx, source, hash, password)
	isWrong := !ok && err == nil
	if isWrong {
		c.refused.add(d)
	}
	c.lanes.leave(l, isWrong)
	return ok, err
}

// verify runs the stages after the lane.
func (c *Checker) verify(ctx context.Context, source netip.Addr, hash, password string) (bool, error) {
	mac := c.verified.mac(hash, password)
	if c.verified.hasRationed(hash, mac) {
		return true, nil
	}
	err := c.slots.take(ctx, source)
	if err != nil {
		return false, err
	}
	began := time.Now()
	// Another client may have verified the same password while this one waited.
	if c.verified.has(hash, mac) {
		c.slots.release()
		return true, nil
	}
	if c.match(hash, password) {
		c.verified.add(hash, mac)
		c.slots.release()
		return true, nil
	}
	// The slot rests, so wrong passwords get at most half of its time.
	time.AfterFunc(time.Since(began), c.slots.release)
	return false, nil
}

// Hash returns a new bcrypt hash of a password. The error is ErrBusy, ErrTooLong or that of ctx.
func (c *Checker) Hash(ctx context.Context, from netip.Addr, password string) (string, error) {
	err := c.slots.take(ctx, sourceOf(from))
	if err != nil {
		return "", err
	}
	defer c.slots.release()
	return New(password)
}

// sourceOf returns the address under which a client waits. One host often has a whole /64 of IPv6.
func sourceOf(from netip.Addr) netip.Addr {
	from = from.Unmap()
	if from.Is6() {
		return netip.PrefixFrom(from, 64).Masked().Addr()
	}
	return from
}
