// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"evensong/internal/cli/latency"
)

// distance is the time that a datagram takes from one site to another, one way.
var distance = [3][3]time.Duration{
	{0, 40 * time.Millisecond, 80 * time.Millisecond},
	{40 * time.Millisecond, 0, 60 * time.Millisecond},
	{80 * time.Millisecond, 60 * time.Millisecond, 0},
}

// wideRotation is the time that the token needs to visit each site once.
var wideRotation = distance[0][1] + distance[1][2] + distance[2][0]

// wideArea is a cluster of three distant sites with three daemons each.
type wideArea struct {
	*cluster
	cutOff [3]atomic.Bool // by site: no packet enters or leaves it
}

// newWideArea makes the sites, but starts no daemon. The daemons have a cluster key and default settings otherwise.
// Each drops 0.1 % of the datagrams that it receives.
func newWideArea(t *testing.T) *wideArea {
	t.Helper()
	w := &wideArea{cluster: sited(t, `Spread_Segment 239.77.0.1:4803 { d1 %[1]s  d2 %[2]s  d3 %[3]s }
Spread_Segment 239.77.0.2:4803 { d4 %[4]s  d5 %[5]s  d6 %[6]s }
Spread_Segment 239.77.0.3:4803 { d7 %[7]s  d8 %[8]s  d9 %[9]s }
`+keyFile(t), 3, 3, 3)}
	for _, d := range w.daemons {
		d.env = []string{"EVENSONG_LOSS=0.001"}
	}
	link, err := openLink("/run/netns/"+w.net.sw, unix.IFF_TUN|unix.IFF_VNET_HDR)
	if err != nil {
		t.Skip("NOT RUN: needs a device for packets: ", err)
	}
	t.Cleanup(func() { link.Close() })
	if raw, err := link.SyscallConn(); err == nil {
		// With segmentation offload, one call carries a run of datagrams. Older kernels refuse, and are only slower.
		_ = raw.Control(func(fd uintptr) {
			_ = unix.IoctlSetInt(int(fd), unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_USO4|unix.TUN_F_USO6)
		})
	}
	// The router sends packets between sites to the device, and forwards them when they come back from it.
	var b strings.Builder
	b.WriteString("link set e0 txqueuelen 10000 up\nroute add default dev e0 table 100\n")
	for site := range distance {
		fmt.Fprintf(&b, "rule add iif br%d lookup 100\n", site)
	}
	w.net.must(b.String(), "ip", "-n", w.net.sw, "-batch", "-")
	w.net.must("for f in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 > $f; done", "ip", "netns", "exec", w.net.sw, "sh")
	go w.carry(link)
	return w
}

// carry returns each packet of the device to it after the distance between its sites, until the device is closed.
func (w *wideArea) carry(link *os.File) {
	type packet struct {
		at    time.Time
		bytes []byte
	}
	var ways [3][3]chan packet
	for from := range ways {
		for to := range ways {
			way := make(chan packet, 1<<16)
			defer close(way)
			ways[from][to] = way
			go func() {
				for p := range way {
					latency.Nap(time.Until(p.at))
					if !w.cutOff[from].Load() && !w.cutOff[to].Load() {
						_, _ = link.Write(p.bytes) // the test may have ended
					}
				}
			}()
		}
	}
	const offloadHeader = 10
	for b := make([]byte, 1<<17); ; {
		n, err := link.Read(b)
		if err != nil {
			return
		}
		ip := b[offloadHeader:]
		if from, to := ip[13]-100, ip[17]-100; ip[0]>>4 == 4 && from < 3 && to < 3 { // see newSites
			ways[from][to] <- packet{time.Now().Add(distance[from][to]), slices.Clone(b[:n])}
		}
	}
}
