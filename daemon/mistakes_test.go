// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
)

// A member with a wrong key names the cause. It offers no recovery, and refuses one, while the others run.
func TestWrongKeyIsNoLostMajority(t *testing.T) {
	testlong.Test(t, "a long simulation")
	captureLog(t)
	one, other := strings.Repeat("1f2e", 16), strings.Repeat("3d4c", 16)
	for name, keys := range map[string][2]string{"other": {one, other}, "missing": {one, ""}, "only": {"", one}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newService(t, "")
				s.key = keys[0]
				for _, name := range []string{"a", "b", "c"} {
					s.start(name, "abc")
				}
				s.add("c", 1, 1)
				s.key = keys[1]
				c := s.start("c", "abc")
				_, err := c.Open(within(t, 10*time.Second), "shop")
				wantError(t, err, "does not have the same cluster key")
				reason := must(c.Status(t.Context())).Reason
				for range 60 {
					wantError(t, c.Recover(testwait.Context(t), Recovery{From: "c"}), "do not recover", "missing: a, b", reason)
					time.Sleep(time.Second)
				}
				s.stop("a", "b")
				time.Sleep(6 * time.Second)
				s.check(c.Recover(testwait.Context(t), Recovery{From: "c"}))
			})
		})
	}
}

// A cluster that shares only the network does not hinder a recovery.
func TestStrangersKeyAllowsRecovery(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "abc")
		s.add("c", 1, 1)
		s.stop("a", "b")
		s.key = strings.Repeat("1f2e", 16)
		s.start("x", "cx")
		time.Sleep(10 * time.Second)
		s.check(s.members["c"].Recover(testwait.Context(t), Recovery{From: "c"}))
		problems := fmt.Sprint(must(s.members["c"].Status(t.Context())).Problems)
		wantError(t, errors.New(problems), "1 of 3. Until the others connect, updates need a quorum of c;")
	})
}

// While all voters are connected, the key of another daemon does not matter.
func TestKeyOfNonVoterAllowsRecovery(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "abc")
		s.add("a", 1, 1)
		s.stop("a", "b", "c")
		s.morePeers = "x"
		s.start("a", "abc")
		s.dir = t.TempDir()
		s.start("b", "abc")
		s.start("c", "abc")
		s.key = strings.Repeat("1f2e", 16)
		s.start("x", "ax")
		time.Sleep(10 * time.Second)
		s.check(s.members["a"].Recover(testwait.Context(t), Recovery{From: "a"}))
	})
}

// A new cluster without all voters does not speak of lost data, and its advice works.
func TestFirstStartWithoutAllVoters(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "")
		a := s.start("a", "abc")
		s.start("b", "abc")
		_, err := a.Open(within(t, 10*time.Second), "shop")
		wantError(t, err, "a new cluster needs all its voters once; start c,", "Daemon.Recover with the option Empty")
		s.check(a.Recover(testwait.Context(t), Recovery{Empty: true}))
		s.add("b", 1, 1)
	})
}

// Each member of a new cluster names the lists of voters that differ.
func TestFirstStartWithOtherVoters(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "")
		s.start("a", "abc")
		s.start("b", "abc")
		s.start("c", "abcd")
		for _, d := range s.members {
			_, err := d.Open(within(t, 10*time.Second), "shop")
			wantError(t, err, "a lists a b c", "c lists a b c d", "the same Config.Voters")
		}
	})
}

// One running peer is enough, so the peers of a new member are no difference.
func TestNewMemberDoesNotDiffer(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "abc")
		s.add("a", 1, 1)
		s.check(s.start("d", "abcd").AddVoter(testwait.Context(t), "d"))
		time.Sleep(time.Minute)
		for name, d := range s.members {
			for _, m := range must(d.host.Control().Status(t.Context())).Members {
				if len(m.Differs) > 0 {
					t.Errorf("%s says of %s: %v", name, m.Name, m.Differs)
				}
			}
		}
	})
}
