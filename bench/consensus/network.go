// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"evensong/bench/run"
	"evensong/internal/cli/latency"
)

// network is a namespace for each member, with links that carry each frame after a delay. The frames pass through this
// process, because not every kernel can delay them. A nil network is loopback.
type network struct {
	delay time.Duration
	names []string   // of the namespaces
	links []*os.File // the other ends of the members' network devices
}

// newNetwork makes the namespaces and links. After an error the network must still be removed.
func newNetwork(n int, delay time.Duration) (*network, error) {
	w := &network{delay: delay}
	for i := range n {
		name := fmt.Sprintf("evsc%d-%d", os.Getpid(), i)
		if err := run.IP(context.Background(), "", "netns", "add", name); err != nil {
			return w, fmt.Errorf("%w; links with a delay need root and iproute2", err)
		}
		w.names = append(w.names, name)
		link, err := openLink(name)
		if err != nil {
			return w, fmt.Errorf("make a network device: %w", err)
		}
		w.links = append(w.links, link)
		if err := run.ConfigureNamespace(context.Background(), name, i, n, w.host, mac); err != nil {
			return w, err
		}
	}
	for _, from := range w.links {
		w.carry(from)
	}
	return w, nil
}

// host is the address of a member.
func (w *network) host(member int) string {
	if w == nil {
		return fmt.Sprintf("127.9.%d.%d", os.Getpid()%250, member+1) // so that the ports are free
	}
	return fmt.Sprintf("10.99.0.%d", member+1)
}

// mac ends with the number of the member, by which carry knows it.
func mac(member int) string { return fmt.Sprintf("02:00:00:00:00:%02x", member) }

// openLink makes the network device e0 in a namespace and returns its other end.
func openLink(namespace string) (link *os.File, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // for ever, so that no other goroutine gets a thread in the namespace
		ns, err1 := os.Open("/run/netns/" + namespace)
		if err = err1; err != nil {
			return
		}
		defer ns.Close()
		if err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err == nil {
			link, err = openTap("e0")
		}
	}()
	<-done
	return link, err
}

func openTap(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	request, err := unix.NewIfreq(name)
	if err == nil {
		request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

// carry takes the frames of one member to the others, until its link closes.
func (w *network) carry(from *os.File) {
	type frame struct {
		due   time.Time
		bytes []byte
	}
	way := make(chan frame, 4096)
	go func() {
		defer close(way)
		b := make([]byte, 2048)
		for {
			n, err := from.Read(b)
			if err != nil {
				return
			}
			way <- frame{time.Now().Add(w.delay), bytes.Clone(b[:n])}
		}
	}()
	go func() {
		for f := range way {
			latency.Nap(time.Until(f.due))
			if to := int(f.bytes[5]); f.bytes[0] == 2 && to < len(w.links) {
				_, _ = w.links[to].Write(f.bytes) // the link may be closed
			}
		}
	}()
}

// in is the command line that runs a program where a member is.
func (w *network) in(member int, args ...string) []string {
	if w == nil {
		return args
	}
	return append([]string{"ip", "netns", "exec", w.names[member]}, args...)
}

// remove ends the network. All processes in it must have ended.
func (w *network) remove() {
	for _, l := range w.links {
		l.Close()
	}
	for _, name := range w.names {
		_ = run.IP(context.Background(), "", "netns", "del", name)
	}
}
