// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"evensong/internal/cli/latency"
	"evensong/internal/testing/testcluster"
)

// distance is the time that a datagram takes from one site to another, one way.
var distance = [3][3]time.Duration{
	{0, 40 * time.Millisecond, 80 * time.Millisecond},
	{40 * time.Millisecond, 0, 60 * time.Millisecond},
	{80 * time.Millisecond, 60 * time.Millisecond, 0},
}

// wideArea is a cluster of three distant sites with three daemons each.
type wideArea struct {
	*cluster
	orders io.WriteCloser // for the carrier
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
	link, err := testcluster.OpenLink(w.net.sw, unix.IFF_TUN|unix.IFF_VNET_HDR)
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
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.ExtraFiles, cmd.Stderr = append(os.Environ(), carrier+"=1"), []*os.File{link}, os.Stderr
	if w.orders, err = cmd.StdinPipe(); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		w.orders.Close()
		if err := cmd.Wait(); err != nil {
			t.Error("the carrier: ", err)
		}
	})
	return w
}

// cutOff drops all packets that enter or leave the given sites. Without sites, all packets pass.
func (w *wideArea) cutOff(sites ...int) {
	w.t.Helper()
	var set byte
	for _, site := range sites {
		set |= 1 << site
	}
	if _, err := w.orders.Write([]byte{set}); err != nil {
		w.t.Fatal(err)
	}
}

// carrier is the variable that makes a process carry packets between sites. The test process cannot do that: while its
// history grows on a busy machine, it may pause for longer than the token timeout.
const carrier = "EVENSONG_E2E_CARRIER"

// carry returns each packet of the device to it after the distance between its sites. Each byte of standard input
// is a set of sites to cut off. The process ends with that input.
func carry(link *os.File) {
	var cutOff atomic.Uint32
	go func() {
		for b := make([]byte, 1); ; cutOff.Store(uint32(b[0])) {
			if _, err := os.Stdin.Read(b); err != nil {
				os.Exit(0)
			}
		}
	}()
	type packet struct {
		at    time.Time
		bytes []byte
	}
	var ways [3][3]chan packet
	for from := range ways {
		for to := range ways {
			way := make(chan packet, 1<<16)
			ways[from][to] = way
			go func() {
				var warned time.Time
				for p := range way {
					latency.Nap(time.Until(p.at))
					if late := time.Since(p.at); late > time.Second && time.Since(warned) > time.Second {
						warned = time.Now()
						fmt.Fprintln(os.Stderr, "the carrier got no CPU time for", late)
					}
					if cutOff.Load()&(1<<from|1<<to) == 0 {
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
