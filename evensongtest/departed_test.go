// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/proto/peers"
	"evensong/internal/sim/virtual"
	"evensong/internal/testing/testlong"
)

// startWithoutFile starts three voters that know only each other's addresses.
func startWithoutFile(t *testing.T) *Cluster {
	return Config{voters: "a b c", tune: new(func(c *node.Config) {
		c.Peers = c.Peers[:3]
		c.Listed, c.Daemons = nil, nil
		c.Voters = nil
	})}.Start(t, "a", "b", "c")
}

// addDaemons starts further daemons with the settings of the first one, and returns their names.
func (c *Cluster) addDaemons(n int) (names []string) {
	c.net.Lock()
	for range n {
		d := c.add(fmt.Sprint("n", len(c.daemons)))
		d.faults.configure = c.daemons[0].faults.configure
		names = append(names, d.Name)
	}
	c.net.Unlock()
	c.Restart(names...)
	return names
}

// LIVE-20: departed daemons slow no failover, and their addresses share a budget.
func TestDepartedDaemons(t *testing.T) {
	departed := testlong.Size(t, 10, 100)
	synctest.Test(t, func(t *testing.T) {
		c := startWithoutFile(t)
		a := c.daemons[0]
		newProgram(t, c, a).hold("job")
		for range departed / 10 {
			c.Crash(c.addDaemons(10)...)
		}
		time.Sleep(30 * time.Second)
		probes := make([]int, len(c.daemons))
		c.inject(func(d *daemon) {
			d.faults.observe = func(fx *node.Effects) {
				for _, s := range fx.Sends {
					for _, to := range s.To {
						probes[virtual.Index(to, len(probes))]++
					}
				}
			}
		}, a)
		time.Sleep(20 * time.Second)
		c.inject(func(d *daemon) { d.faults.observe = nil }, a)
		least, most := slices.Min(probes[3:]), slices.Max(probes[3:])
		shown := len(departedAt(a))
		if least == 0 || most > 200/departed+1 || shown != departed {
			t.Errorf("LIVE-20: in 20 s, each of %d departed daemons gets %d to %d packets", shown, least, most)
		}
		updates := newProgram(t, c, a).update(t, "k", new(atomic.Bool))
		time.Sleep(time.Second)
		c.inject(hang, c.daemons[2])
		time.Sleep(2 * time.Second)
		pause := updates.note()
		t.Logf("beside %d departed daemons, a hung voter pauses updates for %v", departed, pause)
		if pause > 45*time.Millisecond+updateInterval {
			t.Errorf("LIVE-20: a hung voter pauses updates for %v", pause)
		}
	})
}

// Only the side of a partition that can go on forgets the other side.
func TestOneSideForgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startWithoutFile(t)
		c.addDaemons(2)
		c.Partition("a b n3", "c n4")
		time.Sleep(time.Minute)
		larger := departedAt(c.daemons[0])
		smaller := departedAt(c.daemons[2])
		c.Heal()
		healed := departedAt(c.daemons[0])
		if len(larger) != 1 || larger[0].Name != "n4" || smaller != nil || healed != nil {
			t.Errorf("LIVE-20: the departed are %v and %v, and after the merge %v", larger, smaller, healed)
		}
	})
}

// Three voters go on without four late non-voters, unless these serve groups.
func TestLateNonVoters(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, hasGroups := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := startWithoutFile(t)
			newProgram(t, c, c.daemons[0]).hold("job")
			want := 3
			for _, name := range c.addDaemons(4) {
				if hasGroups {
					go (&groupMember{Conn: c.Dial(name)}).count(t)
					want++
				}
			}
			time.Sleep(3 * time.Second)
			for _, voter := range c.daemons[:3] {
				for _, d := range c.daemons[3:] {
					c.SetDelay(voter.Name, d.Name, 500*time.Millisecond)
				}
			}
			time.Sleep(30 * time.Second)
			if members := configurationAt(c.daemons[0]).Members; len(members) != want {
				t.Errorf("LIVE-20: with groups: %t, the members are %v", hasGroups, members)
			}
		})
	}
}

func departedAt(d *daemon) []peers.Departure {
	d.Net.Lock()
	defer d.Net.Unlock()
	return d.node.Order().Table().Departed()
}
