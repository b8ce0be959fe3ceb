// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"evensong/internal/admin"
)

// Embedded returns the client address of an embedded daemon whose admin socket is in r.Dir. It is empty if no such
// daemon runs. If hasDefault reports a daemon at the default address, the embedded one wins only in a directory that
// the user has named, and that has no separate daemon. Daemons of several clusters are an error.
func (r Reach) Embedded(ctx context.Context, hasDefault func() bool) (address string, err error) {
	all := local(admin.Sockets(r.dir()), admin.DialOptions{})
	r.Admin = places(listening(ctx, slices.DeleteFunc(slices.Clone(all), isSeparate)))
	if len(r.Admin) == 0 {
		return "", nil
	}
	isChosen := r.Dir != "" && !slices.ContainsFunc(listening(ctx, all), isSeparate)
	if !isChosen && hasDefault() {
		return "", nil
	}
	t, err := r.One(ctx, true)
	if err == nil {
		t.Client.Close()
		return "unix:" + admin.ClientSocket(t.At), nil
	}
	var choices []string
	for _, at := range r.Admin {
		choices = append(choices, "-s unix:"+admin.ClientSocket(at))
	}
	return "", fmt.Errorf("this machine's embedded daemons belong to several clusters, or some do not answer; "+
		"choose one: %s", strings.Join(choices, ", or "))
}

// CheckDefault returns an error if the user may mean another daemon than the one that listens at the default port. That
// is an embedded daemon in r.Dir, or any daemon of a directory that the user has named.
func (r Reach) CheckDefault(ctx context.Context, port string) error {
	running := listening(ctx, local(admin.Sockets(r.dir()), admin.DialOptions{}))
	if r.Dir == "" {
		running = slices.DeleteFunc(running, isSeparate)
	}
	all, errs := r.Statuses(ctx, running)
	for _, t := range running {
		t.Client.Close()
	}
	isFound := r.Dir == ""
	for i, t := range running {
		switch {
		case slices.ContainsFunc(all[i].Host.Listen, func(address string) bool { return isLocalPort(address, port) }):
			isFound = true
		case !isSeparate(t):
			return usage("several daemons run on this machine; choose one: -s %s, or -s unix:%s", port, admin.ClientSocket(t.At))
		case errs[i] != nil && strings.HasSuffix(strings.TrimSuffix(t.At, filepath.Ext(t.At)), "-"+port):
			isFound = true // this user may not open the admin socket, whose name has the daemon's port
		}
	}
	if isFound {
		return nil
	}
	return usage("%s names %s, but the daemon at the default address has no socket there; "+
		"start the daemon that you mean, or choose one with -s, such as -s %s", admin.EnvDir, r.Dir, port)
}

// isLocalPort reports whether a command that is given only a port reaches a daemon that listens at an address.
func isLocalPort(address, port string) bool {
	ip, err := netip.ParseAddrPort(address)
	if err != nil { // a Unix socket
		return filepath.Base(address) == port
	}
	return strconv.Itoa(int(ip.Port())) == port && (ip.Addr().IsLoopback() || ip.Addr().IsUnspecified())
}

// isSeparate reports whether a daemon on this machine lacks a socket for clients beside its admin socket.
func isSeparate(t Target) bool {
	_, err := os.Stat(admin.ClientSocket(t.At))
	return err != nil
}
