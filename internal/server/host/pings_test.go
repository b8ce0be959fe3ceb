// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"testing"

	"evensong/internal/admin"
	"evensong/internal/testing/testport"
)

// All daemons measure their paths, with and without encryption. A daemon that does not run gives no answer.
func TestMeasurePaths(t *testing.T) {
	t.Parallel()
	for _, sealed := range []bool{false, true} {
		t.Run(fmt.Sprint("sealed=", sealed), func(t *testing.T) {
			t.Parallel()
			addrs := []netip.AddrPort{testport.Addr(t), testport.Addr(t), testport.Addr(t)}
			// A socket that only hears itself keeps other tests from the address of the daemon that does not run.
			gone := net.UDPAddrFromAddrPort(addrs[2])
			keep, err := net.DialUDP("udp4", gone, gone)
			if err != nil {
				t.Fatal(err)
			}
			defer keep.Close()
			text := "TokenTimeout = 5000\n" // a test machine may be busy
			for i, n := range []string{"a", "b", "gone"} {
				text = segment(n, addrs[i]) + text
			}
			if sealed {
				text += keyLine(t, secretA)
			}
			a, b := startFiled(t, "a", text), startFiled(t, "b", text)
			a.until("b a")
			b.until("b a")
			answers, err := a.operator.All(t.Context(), "/v1/paths")
			if err != nil || len(answers) != 3 || answers[0].Name != "gone" || answers[0].Error == nil {
				t.Fatalf("%+v, %v", answers, err)
			}
			for _, x := range answers[1:] {
				var p admin.Paths
				if err := json.Unmarshal(x.Answer, &p); err != nil || len(p.Paths) != 2 {
					t.Fatalf("%s: %s, %v, %v", x.Name, x.Answer, x.Error, err)
				}
				for _, p := range p.Paths {
					if p.To == "gone" && (p.Answered > 0 || p.Sent != 100 || runtime.GOOS == "linux" && p.Fault != "refused") {
						t.Errorf("%s measured a daemon that does not run: %+v", x.Name, p)
					} else if p.To != "gone" && (p.Answered == 0 || p.Name != p.To || p.OtherCluster || p.Delay <= 0) {
						t.Errorf("%s: %+v", x.Name, p)
					}
				}
			}
		})
	}
}
