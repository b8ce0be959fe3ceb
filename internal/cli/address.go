// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"

	"evensong/client"
	"evensong/internal/shared/errno"
)

// Addresses splits a list of addresses at its commas. A host without a port gets the default port. A port without a
// host is a daemon on this machine: the library uses its Unix socket, and Addresses selects TCP if there is none.
func Addresses(text string) []string { return addresses(text, hasSocket) }

// hasSocket reports whether there is a Unix socket for a port. The client library looks for it in /tmp.
func hasSocket(port string) bool {
	_, err := os.Stat("/tmp/" + port)
	return !errors.Is(err, fs.ErrNotExist)
}

// IsListening reports whether a program may listen at a port of this machine, by its Unix socket or by TCP. Only a
// refused connection counts as no.
func IsListening(port string) bool {
	network, address := "tcp", net.JoinHostPort("localhost", port)
	if hasSocket(port) {
		network, address = "unix", "/tmp/"+port
	}
	conn, err := net.DialTimeout(network, address, DefaultTimeout)
	if err != nil {
		return !errno.Is(err, syscall.ECONNREFUSED)
	}
	_ = conn.Close()
	return true
}

func addresses(text string, hasSocket func(port string) bool) (list []string) {
	for a := range strings.SplitSeq(text, ",") {
		if a = strings.TrimSpace(a); a != "" {
			list = append(list, complete(a, hasSocket))
		}
	}
	if list == nil {
		return []string{complete(client.DefaultAddress, hasSocket)}
	}
	return list
}

// NativeAddress returns an address with the prefix for the Evensong protocol.
func NativeAddress(text string) string {
	list := Addresses(text)
	for i, a := range list {
		if !IsNative(a) {
			list[i] = nativeScheme + a
		}
	}
	return strings.Join(list, ",")
}

// complete adds the port to a host, or the host to a port. It returns other addresses unchanged, and the client library
// reports mistakes in them.
func complete(address string, hasSocket func(port string) bool) string {
	scheme, host := "", address
	if IsNative(address) {
		at := strings.Index(address, "://") + len("://")
		scheme, host = address[:at], strings.TrimSuffix(address[at:], "/")
	}
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host = host[1 : len(host)-1]
	}
	if port := strings.TrimLeft(host, "0"); port != "" && strings.Trim(port, "0123456789") == "" {
		if scheme == secureScheme || hasSocket(port) { // the library explains that a socket has no TLS
			return address
		}
		return scheme + net.JoinHostPort("localhost", port)
	}
	_, err := netip.ParseAddr(host)
	if err != nil && (host == "" || strings.ContainsAny(host, ":@/[] \t") || strings.Trim(host, "0") == "") {
		return address
	}
	return scheme + net.JoinHostPort(host, client.DefaultAddress)
}
