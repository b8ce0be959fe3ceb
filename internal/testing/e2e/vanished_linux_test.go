// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/testing/testcluster"
)

// TestClientVanishes: the cable of a client's host is pulled. The others see that client go within ClientTimeout,
// whether bytes were under way to it or not. A client that was stopped and takes no bytes stays: its host is alive.
func TestClientVanishes(t *testing.T) {
	cables(t)
	const timeout = 5 * time.Second
	for _, busy := range []bool{false, true} {
		name := "idle"
		if busy {
			name = "bytes under way"
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 2)
			d := c.daemons[0]
			c.daemons = c.daemons[:1] // the second host has clients only
			c.configured("Spread_Segment " + d.addr() + " { d1 " + d.addr() + " }\nClientTimeout = 5000\n")
			d.start()
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			here := d.dial(ctx)
			defer here.Close()
			if err := here.Join(ctx, room); err != nil {
				t.Fatal(err)
			}
			views := make(chan int, 16)
			go func() {
				for ev, err := range here.Events(ctx) {
					if v, ok := ev.(*client.View); ok && err == nil {
						views <- len(v.Members)
					}
				}
			}()
			members := func(want int) {
				t.Helper()
				for n := 0; n != want; {
					select {
					case n = <-views:
					case <-ctx.Done():
						t.Fatalf("the view has %d members, want %d", n, want)
					}
				}
			}
			c.subscribe("gone", room, 1)
			stopped := c.subscribe("stopped", room, 0)
			members(3)
			if err := stopped.Signal(syscall.SIGSTOP); err != nil {
				t.Fatal(err)
			}
			c.net.cable(1, false)
			begin := time.Now()
			if busy {
				for range 60 { // more than the system keeps for a client, and less than makes it slow
					if err := here.Multicast(ctx, client.Agreed, 0, make([]byte, 100_000), room); err != nil {
						t.Fatal(err)
					}
				}
			}
			members(2)
			if took := time.Since(begin); took > timeout+time.Second {
				t.Errorf("the client was a member for %v after its host had vanished, want %v at most", took, timeout)
			}
			select {
			case n := <-views:
				t.Errorf("a view of %d members: the client that was stopped is gone, too", n)
			case <-time.After(timeout):
			}
		})
	}
}

// dial connects to a daemon that starts.
func (d *daemon) dial(ctx context.Context) *client.Conn {
	d.c.t.Helper()
	for {
		conn, err := client.Dial(ctx, "unix:"+d.socket())
		if err == nil {
			return conn
		}
		if ctx.Err() != nil {
			d.c.t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// subscribe runs a client of the first daemon on host i, over TCP and in a group, until the test ends.
func (c *cluster) subscribe(user, group string, i int) *os.Process {
	c.t.Helper()
	sub := exec.Command("ip", "netns", "exec", c.net.ns(i), setup.binary, "sub", group, "-o", "raw", "-u", user, "-s", "4803@"+c.daemons[0].addr())
	return testcluster.Launch(c.t, sub).Cmd.Process
}
