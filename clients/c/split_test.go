// SPDX-License-Identifier: Apache-2.0

//go:build unix

package c_test

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/proto/evs"
	"evensong/internal/testing/interop"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
)

// TestMixedGroupsSplit judges groups of C and Go programs while two daemons split and merge.
func TestMixedGroupsSplit(t *testing.T) {
	testlong.Test(t, "the sanitizers of the C compiler")
	t.Parallel()
	program := linked(t, build(t), "test/flush_member.c")
	first, udp, _ := startProcess(t, "one", "")
	second, _, process := startProcess(t, "two", udp)
	done := make(chan struct{})
	var faults sync.WaitGroup
	faults.Go(func() {
		for pause, still := 400*time.Millisecond, false; ; still = !still {
			select {
			case <-done:
				_ = process.Signal(syscall.SIGCONT)
				return
			case <-time.After(pause):
				_ = process.Signal(map[bool]syscall.Signal{false: syscall.SIGSTOP, true: syscall.SIGCONT}[still])
			}
		}
	})
	history := mixed(t, program, []string{first, second}, 1, 10000)
	close(done)
	faults.Wait()
	judge(t, history)
	splits := 0
	for _, r := range history.Records {
		if r.Kind == evs.TraceVSView && r.View.Cause == evs.CausedByNetwork && len(r.View.Sets[0]) < len(r.View.Members)-1 {
			splits++
		}
	}
	t.Logf("%d views in which several members came from another side", splits)
}

// startProcess starts a daemon in a process of its own. It returns the addresses for clients and for other daemons.
func startProcess(t *testing.T, name, peer string) (tcp, udp string, process *os.Process) {
	t.Helper()
	cmd := interop.Command(t, os.Args[0], "-test.run=^TestDaemonProcess$")
	cmd.Cancel = nil // it must stop in order
	cmd.Env = append(os.Environ(), "EVENSONG_C_DAEMON="+name, "EVENSONG_C_PEER="+peer)
	cmd.Stderr = os.Stderr
	in, out := interop.Start(t, cmd)
	t.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("daemon %s: %v", name, err)
		}
	})
	if _, err := fmt.Fscan(out, &tcp, &udp); err != nil {
		t.Fatal(err)
	}
	return tcp, udp, cmd.Process
}

// TestDaemonProcess is the daemon of startProcess. It ends with its input.
func TestDaemonProcess(t *testing.T) {
	name := os.Getenv("EVENSONG_C_DAEMON")
	if name == "" {
		t.Skip("runs for other tests")
	}
	loopback := netip.MustParseAddrPort("127.0.0.1:0")
	config := daemon.Config{Name: name, Cluster: "split", Bind: loopback, Listen: []netip.AddrPort{loopback}}
	if peer := os.Getenv("EVENSONG_C_PEER"); peer != "" {
		config.Peers = []netip.AddrPort{netip.MustParseAddrPort(peer)}
	}
	d := testdaemon.OnSockets(t).WithDefaultTimers().Start(config)
	fmt.Printf("%d@127.0.0.1 %v\n", d.ListenAddrs()[0].Port(), d.Addr())
	_, _ = io.Copy(io.Discard, os.Stdin)
}
