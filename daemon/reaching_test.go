// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/membership"
	"evensong/internal/sim/network"
	"evensong/internal/testing/testrig"
)

var addrA, addrB = netip.MustParseAddrPort("127.0.0.1:4803"), netip.MustParseAddrPort("127.0.0.2:4803")

// startBehindLoss starts a, and then b. From then on, one host sends one more packet to the other, and loses the
// following ones for some time. It returns b, and the time of its start.
func startBehindLoss(t *testing.T, lostFrom netip.AddrPort, d time.Duration) (*Daemon, time.Time) {
	rig := testrig.New(t)
	cfg := Config{Name: "a", Bind: addrA, Peers: []netip.AddrPort{addrA, addrB}, ClusterKey: streamKey}
	firstMembers(t, startOn(t.Context(), t, rig, cfg))
	h, began, sent := rig.Host(lostFrom), time.Now(), 0
	h.Locked(func() {
		h.Drops = func(_, to *network.Machine) bool {
			if to == h.Machine {
				return false
			}
			sent++
			return sent > 1 && time.Since(began) < d
		}
	})
	cfg.Name, cfg.Bind = "b", addrB
	return startOn(t.Context(), t, rig, cfg), began
}

// START: a peer counts from the first datagram of the key's handshake. It counts while it is heard, up to the bound.
func TestGroupsWaitForHeardPeer(t *testing.T) {
	for _, row := range []struct {
		name        string
		lostFrom    netip.AddrPort // all its datagrams except the first are lost
		lostFor     time.Duration
		least, most time.Duration
		members     int
	}{
		{"slow handshake", addrA, 600 * time.Millisecond, 0, 2 * time.Second, 2},
		{"falls silent", addrA, time.Hour, time.Second, 2 * time.Second, 1},
		{"never merges", addrB, time.Hour, membership.ReachingTime, membership.ReachingTime + time.Second/10, 1},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, began := startBehindLoss(t, row.lostFrom, row.lostFor)
				first := firstMembers(t, b)
				if took := time.Since(began); len(first) != row.members || took < row.least || took > row.most {
					t.Errorf("the first view has %v after %v", first, took)
				}
			})
		})
	}
}

// START: a stream that is refused, or that leads to a member, does not make the daemon wait until the bound.
func TestRefusedStreamsEndTheWait(t *testing.T) {
	secure, foreign := peerTLS(t), peerTLS(t)
	for name, set := range map[string]func(first, second *Config){
		"stopped":         func(_, second *Config) { second.Transport, second.PeerTLS = "both", secure },
		"on UDP":          func(_, second *Config) { second.Transport, second.PeerTLS = "both", secure },
		"other authority": func(first, second *Config) { first.PeerTLS, second.PeerTLS = foreign, secure },
		"without TLS":     func(first, second *Config) { first.ClusterKey, second.PeerTLS = streamKey, secure },
	} {
		t.Run(name, func(t *testing.T) {
			all := members(t, 2, func(c *Config) { c.Transport = "tcp" })
			set(&all[0], &all[1])
			if name == "on UDP" {
				all[0].Transport = "udp"
			}
			if name != "stopped" {
				startWithDefaultTimers(t.Context(), t, all[0])
			}
			var log lockedLog
			all[1].Logger = log.logger()
			firstMembers(t, startWithDefaultTimers(t.Context(), t, all[1]))
			if strings.Contains(log.Take(), "has not reached") {
				t.Error("the daemon has waited until the bound")
			}
		})
	}
}

// START: a daemon that stops during the wait gives no client a view of its lone ring.
func TestStopDuringWaitServesNoJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := startBehindLoss(t, addrB, time.Hour)
		c, err := d.Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Abort()
		err = c.Join(t.Context(), "g")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(membership.ReachingTime / 2)
		began := time.Now()
		d.Close()
		if took := time.Since(began); took > 200*time.Millisecond {
			t.Errorf("the stop took %v", took)
		}
		if ev, err := c.Next(t.Context()); err == nil {
			t.Errorf("START: the client got %+v", ev)
		}
	})
}
