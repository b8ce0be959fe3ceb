// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testrig"
)

// The voters are a, b and c. A round trip takes the delays of both ends.
func TestFarNonVoterIsProblem(t *testing.T) {
	const ms = time.Millisecond
	for name, row := range map[string]struct {
		delays map[string]time.Duration
		isFar  bool
	}{
		"far reader":         {map[string]time.Duration{"reader": 160 * ms}, true},
		"one region":         {map[string]time.Duration{"reader": 7 * ms}, false},
		"equally far":        {map[string]time.Duration{"a": 30 * ms, "b": 30 * ms, "c": 30 * ms, "reader": 30 * ms}, false},
		"far voter":          {map[string]time.Duration{"c": 160 * ms}, false},
		"voter is as far":    {map[string]time.Duration{"c": 80 * ms, "reader": 80 * ms}, false},
		"beyond wide voters": {map[string]time.Duration{"a": 10 * ms, "b": 10 * ms, "c": 10 * ms, "reader": 160 * ms}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				captureLog(t)
				rig := testrig.New(t)
				members := map[string]*Daemon{}
				for _, name := range []string{"a", "b", "c", "reader"} {
					cfg := Config{Name: name, Bind: letterAddr(name[0]), Voters: trioNames, MaxProcs: -1}
					cfg.Peers = []netip.AddrPort{letterAddr('a'), letterAddr('b'), letterAddr('c'), letterAddr('r')}
					if name == "reader" {
						cfg.Voters, cfg.Join = nil, true
					}
					h := rig.Host(cfg.Bind)
					h.Locked(func() { h.Out.Delay = row.delays[name] })
					members[name] = startOn(t.Context(), t, rig, cfg)
				}
				time.Sleep(15 * time.Second)
				for name, d := range members {
					s := must(d.Status(t.Context()))
					text := strings.Join(s.Problems, "\n")
					want := 0
					if row.isFar && name != "reader" {
						want = 1
					}
					isNamed := strings.Count(text, "reader has no vote") == want
					if len(s.Members) != 4 || !isNamed || strings.Count(text, "should be a client") != want {
						t.Errorf("%s has the members %v and the problems %q", name, s.Members, s.Problems)
					}
				}
			})
		})
	}
}
