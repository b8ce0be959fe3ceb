// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
)

// endpoint is an address or a host name, with a port where one was written.
type endpoint struct {
	addr  netip.Addr // invalid if host is set
	host  string
	port  uint16 // zero: none written
	zeros bool   // the address was written with numbers that begin with zeros
}

// parseEndpoint reads 10.0.0.1, 10.0.0.1:4803, [fe80::1], [fe80::1]:4803, fe80::1, host and host:4803.
func parseEndpoint(s string) (endpoint, error) {
	var e endpoint
	host, port := s, ""
	switch {
	case strings.Contains(s, "://"):
		return e, urlError(s)
	case strings.HasPrefix(s, "["):
		end := strings.IndexByte(s, ']')
		if end < 0 {
			return e, errors.New("the address has no closing ]")
		}
		host, port = s[1:end], s[end+1:]
		if port != "" && port[0] != ':' {
			return e, errors.New("only :PORT may follow ]")
		}
		if a, err := netip.ParseAddr(host); err != nil || !a.Is6() {
			return e, fmt.Errorf("%q in brackets is not an IPv6 address", host)
		}
	case strings.Count(s, ":") == 1:
		i := strings.IndexByte(s, ':')
		host, port = s[:i], s[i:]
	}
	if port != "" {
		n, err := strconv.ParseUint(port[1:], 10, 16)
		if err != nil || n == 0 || port[1] == '+' {
			return e, fmt.Errorf("port %q is not a number from 1 to 65535", port[1:])
		}
		e.port = uint16(n)
	}
	if a, zeros, err := parseAddr(host); err == nil {
		e.addr, e.zeros = a.Unmap(), zeros
		return e, nil
	}
	if strings.Contains(host, ":") {
		return e, fmt.Errorf("%q is not an IPv6 address; to add a port, write [ADDRESS]:PORT", host)
	}
	if err := checkHostName(host); err != nil {
		return e, err
	}
	e.host = host
	return e, nil
}

// urlError explains a URL in place of an address, as etcd's --initial-cluster and --listen-peer-urls have it.
func urlError(s string) error {
	host := "HOST"
	u, err := url.Parse(s)
	if err == nil {
		host = cmp.Or(u.Hostname(), host)
	}
	return fmt.Errorf("%s is a URL, as etcd takes it; write only %s, because daemons use port %d",
		shown(s), host, DefaultPort)
}

// parseAddr reads an address. Numbers of an IPv4 address may begin with zeros, as people write them to align a list:
// they are decimal, as in Spread. zeros reports that.
func parseAddr(s string) (a netip.Addr, zeros bool, err error) {
	if a, err = netip.ParseAddr(s); err == nil || strings.Trim(s, "0123456789.") != "" || len(s) > 64 {
		return a, false, err
	}
	parts := strings.Split(s, ".")
	for i, part := range parts {
		if trimmed := strings.TrimLeft(part, "0"); part != "" {
			parts[i] = cmp.Or(trimmed, "0")
		}
	}
	a, err = netip.ParseAddr(strings.Join(parts, "."))
	return a, err == nil, err
}

// checkHostName refuses what no resolver could find, so that the mistake is reported where it was made.
func checkHostName(h string) error {
	switch {
	case h == "":
		return errors.New("the host name is empty")
	case len(h) > 253:
		return fmt.Errorf("the host name is too long (%d > 253 bytes)", len(h))
	case strings.Trim(h, "0123456789./") == "":
		return fmt.Errorf("%q is not an IPv4 address, which has four numbers from 0 to 255", h)
	}
	for label := range strings.SplitSeq(strings.TrimSuffix(h, "."), ".") {
		if label == "" || len(label) > 63 {
			return fmt.Errorf("%q is not a host name: each part needs 1 to 63 characters", h)
		}
		for _, c := range []byte(label) {
			if (c < '0' || c > '9') && (c|0x20 < 'a' || c|0x20 > 'z') && c != '-' && c != '_' {
				return fmt.Errorf("%q is not a host name: use letters, digits, - and _", h)
			}
		}
	}
	return nil
}

// loopbackBroadcast is the one broadcast address of the loopback network, which is one subnet.
var loopbackBroadcast = netip.AddrFrom4([4]byte{127, 255, 255, 255})

// broadcastShape reports whether a looks like the broadcast address of a subnet of 8 or more host bits.
func broadcastShape(a netip.Addr) bool { return a.Is4() && a.As4()[3] == 255 }

// Network is the part of an address by which Spread tells wide-area from local: /16. For IPv6 it is the site, /48.
// Loopback is one network.
func Network(a netip.Addr) netip.Prefix {
	bits := 48
	if a.Is4() {
		bits = 16
	}
	if a.IsLoopback() {
		bits = 1
	}
	p, _ := a.WithZone("").Prefix(bits)
	return p
}
