// SPDX-License-Identifier: Apache-2.0

// Package testport reserves ports of the loopback interface for tests. A port stays free while a test restarts its
// daemon: other tests respect the reservation, also in other processes, and the system assigns only higher ports.
// Tests in virtual time use [InMemory].
package testport

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"runtime"
	"sync"
	"syscall"
	"testing"
)

// Ports come in blocks. A listener at the last port of a block reserves it.
const (
	lowest    = 20000
	blocks    = 3000 // the last port is below 32768, where the range of Linux for outgoing connections begins
	blockSize = 4
)

// Reserve returns the first of three consecutive ports that are free for TCP and UDP until the test ends.
func Reserve(t testing.TB) int {
	t.Helper()
	first, guard, err := Claim()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { guard.Close() })
	return first
}

// Claim is [Reserve] for programs. Closing guard ends the reservation.
func Claim() (first int, guard io.Closer, err error) {
	for range 100 {
		first = lowest + blockSize*rand.IntN(blocks)
		guard, err = net.Listen("tcp4", loopback(first+blockSize-1).String())
		if err != nil {
			continue
		}
		for port := first; port < first+blockSize-1 && err == nil; port++ {
			err = probe(port)
		}
		if err == nil {
			return first, guard, nil
		}
		guard.Close()
	}
	return 0, nil, fmt.Errorf("no free port: %w", err)
}

// Addr returns a reserved port with the address 127.0.0.1.
func Addr(t testing.TB) netip.AddrPort {
	t.Helper()
	return loopback(Reserve(t))
}

// NeedAddrs skips the test unless it can bind these IP addresses. The loopback interface of macOS has only 127.0.0.1.
func NeedAddrs(t testing.TB, addrs ...string) {
	t.Helper()
	for _, addr := range addrs {
		c, err := net.ListenPacket("udp", net.JoinHostPort(addr, "0"))
		if err != nil {
			t.Skipf("It needs the address %s: %v", addr, err)
		}
		_ = c.Close() // it has sent nothing
	}
}

func loopback(port int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(port))
}

// checkPidfd makes the package os test its support for pidfd. That test runs once, and forks without syscall.ForkLock.
var checkPidfd = sync.OnceFunc(func() {
	self, err := os.FindProcess(os.Getpid())
	if err == nil {
		_ = self.Release() // it cannot fail on Linux
	}
})

// probe returns an error if another program uses the port.
func probe(port int) error {
	// A child that is forked now would keep these sockets until its exec. On some other systems, net takes this lock
	// itself, and a second read lock can deadlock.
	if runtime.GOOS == "linux" {
		checkPidfd()
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	l, err := net.Listen("tcp4", loopback(port).String())
	if err != nil {
		return err
	}
	defer l.Close()
	c, err := net.ListenPacket("udp4", loopback(port).String())
	if err != nil {
		return err
	}
	return c.Close()
}
