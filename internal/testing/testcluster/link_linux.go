// SPDX-License-Identifier: Apache-2.0

package testcluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// ErrNoDevice means that the kernel gives this process no device for frames or packets.
var ErrNoDevice = errors.New("no TUN or TAP device")

// Delay connects the hosts by links that delay each frame, and gives them their addresses. The hosts must have no
// cables. The frames pass through this process, because not every kernel can delay them. sleep must be more precise
// than Go's timers.
func (n *Network) Delay(delay time.Duration, sleep func(time.Duration)) error {
	for _, host := range n.Hosts {
		link, err := OpenLink(host, unix.IFF_TAP)
		if err != nil {
			return err
		}
		n.links = append(n.links, link)
	}
	for _, from := range n.links {
		n.carry(from, delay, sleep)
	}
	return n.configure()
}

// carry forwards the frames of one host to the others, until its link closes.
func (n *Network) carry(from *os.File, delay time.Duration, sleep func(time.Duration)) {
	type frame struct {
		due   time.Time
		bytes []byte
	}
	way := make(chan frame, 4096)
	go func() {
		defer close(way)
		b := make([]byte, 2048)
		for {
			size, err := from.Read(b)
			if err != nil {
				return
			}
			way <- frame{time.Now().Add(delay), bytes.Clone(b[:size])}
		}
	}()
	go func() {
		for f := range way {
			sleep(time.Until(f.due))
			to := int(f.bytes[5]) - 1 // see mac
			if f.bytes[0] == 2 && to < len(n.links) {
				_, _ = n.links[to].Write(f.bytes) // the link may be closed
			}
		}
	}()
}

// OpenLink makes the device e0 in a namespace, and returns its other end. flags has IFF_TAP or IFF_TUN.
func OpenLink(namespace string, flags uint16) (end *os.File, err error) {
	err = Inside(namespace, func() error {
		request, err := unix.NewIfreq("e0")
		if err != nil {
			return err
		}
		request.SetUint16(flags | unix.IFF_NO_PI)
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
		if err != nil {
			unix.Close(fd)
			return err
		}
		end = os.NewFile(uintptr(fd), "e0")
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoDevice, err)
	}
	return end, nil
}

// Inside calls f in a network namespace. Sockets and devices that f opens stay there.
func Inside(namespace string, f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer own.Close()
	other, err := os.Open("/run/netns/" + namespace)
	if err != nil {
		return err
	}
	defer other.Close()
	err = unix.Setns(int(other.Fd()), unix.CLONE_NEWNET)
	if err != nil {
		return err
	}
	defer func() {
		err := unix.Setns(int(own.Fd()), unix.CLONE_NEWNET)
		if err != nil {
			panic(err) // the thread would stay in the namespace
		}
	}()
	return f()
}
