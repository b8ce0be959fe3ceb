// SPDX-License-Identifier: Apache-2.0

package password

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var (
	here  = netip.MustParseAddr("127.0.0.1")
	there = netip.MustParseAddr("192.0.2.1")
)

func TestHashes(t *testing.T) {
	c := NewChecker()
	made, err := c.Hash(t.Context(), here, "patroni-Xk29fq71")
	if err != nil || !strings.HasPrefix(made, "$2a$10$") {
		t.Fatalf("Hash: %q, %v", made, err)
	}
	const fromLibc = "$2b$05$abcdefghijklmnopqrstuuDk3grtahsgrDuEx7//9UhN5fy6aYzUW"
	for i, row := range []struct {
		hash, password string
		want           bool
		err            error
	}{
		{made, "patroni-Xk29fq71", true, nil},
		{made, "patroni-", false, nil},
		{fromLibc, "patroni-Xk29fq71", true, nil},
		{"$2y" + fromLibc[3:], "patroni-Xk29fq71", true, nil},
		{"$2x" + fromLibc[3:], "patroni-Xk29fq71", false, nil},
		{"$2b$31" + fromLibc[6:], "patroni-Xk29fq71", false, ErrCost},
		{"abJnggxhB/yWI", "password", true, nil},
		{"abJnggxhB/yWI", "passwor", false, nil},
		{"", "", false, nil},
	} {
		got, err := c.Check(t.Context(), here, fmt.Sprint(i), row.hash, row.password)
		if got != row.want || !errors.Is(err, row.err) {
			t.Errorf("%q with %q: got %v, %v; want %v, %v", row.hash, row.password, got, err, row.want, row.err)
		}
	}
	_, err = c.Hash(t.Context(), here, strings.Repeat("x", MaxBytes+1))
	if !errors.Is(err, ErrTooLong) {
		t.Errorf("a password that is too long: %v", err)
	}
}

const checkTime = 60 * time.Millisecond

// A bench is a Checker with one slot in virtual time. Each hash is its own password.
type bench struct {
	*Checker
	t        *testing.T
	computed atomic.Int64
}

func inBench(t *testing.T, f func(b *bench)) {
	synctest.Test(t, func(t *testing.T) {
		b := &bench{Checker: NewChecker(), t: t}
		b.slots.free = 1
		b.match = func(hash, password string) bool {
			b.computed.Add(1)
			time.Sleep(checkTime)
			return hash == password
		}
		f(b)
		time.Sleep(2 * longestPause)
		synctest.Wait()
		if b.slots.free != 1 || len(b.slots.turns)+len(b.slots.byAddr)+len(b.lanes.busy) > 0 {
			t.Errorf("at the end: %d free slots, %d addresses, %d lanes", b.slots.free, len(b.slots.byAddr), len(b.lanes.busy))
		}
	})
}

// guess runs clients that try ever new wrong passwords until the function that it returns is called.
func (b *bench) guess(clients int, from netip.Addr, user func(client int) string) (stop func()) {
	var guesses atomic.Int64
	return b.try(clients, from, user, func() string { return fmt.Sprint(guesses.Add(1)) })
}

// repeat runs clients that have an old password.
func (b *bench) repeat(clients int) (stop func()) {
	return b.try(clients, here, alice, func() string { return "old" })
}

func (b *bench) try(clients int, from netip.Addr, user func(client int) string, password func() string) (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	var all sync.WaitGroup
	for i := range clients {
		all.Go(func() {
			for ctx.Err() == nil {
				if ok, _ := b.Check(ctx, from, user(i), "right", password()); ok {
					b.t.Error("a wrong password has passed")
				}
			}
		})
	}
	return func() {
		cancel()
		all.Wait()
	}
}

func (b *bench) logIn(from netip.Addr, user, password string, within time.Duration) {
	began := time.Now()
	ok, err := b.Check(b.t.Context(), from, user, password, password)
	if took := time.Since(began); !ok || took > within {
		b.t.Errorf("%s from %v: %v, %v after %v; want success within %v", user, from, ok, err, took, within)
	}
}

func alice(int) string { return "alice" }

func TestPausesGrow(t *testing.T) {
	inBench(t, func(b *bench) {
		stop := b.guess(1, here, alice)
		time.Sleep(time.Minute)
		stop()
		if n := b.computed.Load(); n < 25 || n > 40 {
			t.Errorf("%d guesses in a minute, want about one in %v", n, longestPause)
		}
		time.Sleep(2 * forgetAfter)
		_, _ = b.Check(b.t.Context(), here, "alice", "right", "wrong")
		b.logIn(here, "alice", "right", 2*checkTime)
	})
}

func TestGuessingDelaysNoOtherClient(t *testing.T) {
	const oneGuess = 2 * checkTime // with the rest of the slot
	inBench(t, func(b *bench) {
		defer b.guess(200, here, alice)()
		time.Sleep(10 * time.Second)
		b.logIn(here, "bob", "bob's", oneGuess+checkTime)
		b.logIn(there, "alice", "right", oneGuess+checkTime)
	})
	inBench(t, func(b *bench) {
		b.logIn(here, "bob", "bob's", checkTime)
		defer b.guess(200, here, func(i int) string { return fmt.Sprint(i) })()
		time.Sleep(10 * time.Second)
		if n := b.computed.Load(); n > int64(10*time.Second/oneGuess)+2 {
			t.Errorf("%d hashes in 10 s take more than half of the slot", n)
		}
		b.logIn(there, "carol", "carol's", 2*oneGuess+checkTime)
		b.logIn(here, "bob", "bob's", 0)
	})
}

func TestNoLockOut(t *testing.T) {
	for _, clients := range []int{1, 8, 16} {
		inBench(t, func(b *bench) {
			defer b.guess(clients, here, alice)()
			time.Sleep(time.Minute)
			b.logIn(here, "alice", "right", 2*longestPause)
		})
	}
}

func TestOldPasswordDelaysNoLogin(t *testing.T) {
	for _, clients := range []int{1, 5, 200} {
		inBench(t, func(b *bench) {
			defer b.repeat(clients)()
			time.Sleep(time.Second)
			for range 20 {
				b.logIn(here, "alice", "right", checkTime)
				time.Sleep(700 * time.Millisecond)
			}
			if n := b.computed.Load(); n != 2 {
				t.Errorf("REPEATED: %d hashes for two passwords", n)
			}
		})
	}
}

// The times of the answers are the same for a user and for an unknown name.
func TestRepeatedPasswordPausesItsSender(t *testing.T) {
	for _, hash := range []string{"right", ""} {
		inBench(t, func(b *bench) {
			var took []time.Duration
			for range 9 {
				began := time.Now()
				_, _ = b.Check(b.t.Context(), here, "alice", hash, "old")
				took = append(took, time.Since(began))
			}
			if got := fmt.Sprint(took); got != "[60ms 50ms 100ms 200ms 400ms 800ms 1.6s 2s 2s]" {
				t.Errorf("PAUSE: with the hash %q, the answers take %s", hash, got)
			}
		})
	}
}

func TestWhichPasswordIsRepeated(t *testing.T) {
	inBench(t, func(b *bench) {
		computes := func(from netip.Addr, user, hash, password string) bool {
			before := b.computed.Load()
			_, _ = b.Check(b.t.Context(), from, user, hash, password)
			return b.computed.Load() > before
		}
		for i, isRight := range []bool{
			computes(here, "alice", "right", "next"),
			!computes(here, "alice", "right", "next"),
			computes(there, "alice", "right", "next"),
			computes(here, "bob", "right", "next"),
			computes(here, "alice", "rightn", "ext"),
			computes(here, "alice", "next", "next"), // the password has become the right one
		} {
			if !isRight {
				t.Errorf("DIGEST: check %d", i)
			}
		}
		time.Sleep(refusedFor)
		if !computes(here, "alice", "right", "next") {
			t.Errorf("a password is remembered after %v", refusedFor)
		}
	})
}

func TestManyClientsOfOneUserCostOneHash(t *testing.T) {
	inBench(t, func(b *bench) {
		var all sync.WaitGroup
		for i := range 600 {
			all.Go(func() { b.logIn(netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), "alice", "right", checkTime) })
		}
		all.Wait()
		time.Sleep(verifiedFor)
		b.logIn(here, "alice", "right", checkTime)
		if n := b.computed.Load(); n != 2 {
			t.Errorf("%d hashes, want one at first and one after %v", n, verifiedFor)
		}
	})
}

func TestCanceledCallsDoNotGuessFast(t *testing.T) {
	inBench(t, func(b *bench) {
		b.logIn(here, "alice", "right", checkTime)
		_ = b.slots.take(b.t.Context(), there)
		defer b.slots.release()
		ctx, cancel := context.WithCancel(b.t.Context())
		cancel()
		for _, password := range []string{"wrong", "right"} {
			ok, err := b.Check(ctx, here, "alice", "right", password)
			if ok || !errors.Is(err, context.Canceled) {
				t.Errorf("%q: %v, %v; want no verdict", password, ok, err)
			}
		}
	})
}

func TestBounds(t *testing.T) {
	inBench(t, func(b *bench) {
		stop := b.guess(1+mostWaiting, here, alice)
		synctest.Wait()
		_, err := b.Check(b.t.Context(), here, "alice", "right", "wrong")
		if !errors.Is(err, ErrBusy) {
			t.Errorf("in a full lane: %v", err)
		}
		stop()
		stop = b.repeat(mostWaiting)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		_, err = b.Check(b.t.Context(), here, "alice", "right", "old")
		if !errors.Is(err, ErrBusy) {
			t.Errorf("beside many paused clients: %v", err)
		}
		stop()
		for i := range mostFailed + 10 {
			_, _ = b.Check(b.t.Context(), here, fmt.Sprint(i), "right", "wrong")
			_, _ = b.Check(b.t.Context(), there, "bob", fmt.Sprint(i), fmt.Sprint(i))
		}
		if len(b.lanes.failed) > mostFailed || len(b.verified.byHash) > mostVerified {
			t.Errorf("%d failures and %d hashes are remembered", len(b.lanes.failed), len(b.verified.byHash))
		}
		if len(b.refused.byDigest) > mostRefused {
			t.Errorf("%d wrong passwords are remembered", len(b.refused.byDigest))
		}
	})
}

func TestOneNetworkOfIPv6IsOneSource(t *testing.T) {
	source := func(s string) netip.Addr { return sourceOf(netip.MustParseAddr(s)) }
	if source("2001:db8::1") != source("2001:db8::2:3") || source("2001:db8::1") == source("2001:db8:0:1::1") {
		t.Error("the source of an IPv6 address is not its /64")
	}
	if source("::ffff:192.0.2.1") != there {
		t.Error("a mapped address is not its IPv4 address")
	}
}
