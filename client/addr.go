// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
	"strings"
)

// DefaultAddress is the address that [Dial] uses if it is given none: the daemon on this machine at port 4803.
const DefaultAddress = "4803"

// socketFolder holds the Unix sockets of daemons, each named after its port (client-protocol 1.2). Spread's clients
// have this path built in, so it cannot be configured.
const socketFolder = "/tmp/"

// endpoint is a parsed daemon address, ready for a net.Dialer.
type endpoint struct {
	network string // "unix" or "tcp"
	address string
}

// parseAddress parses the addresses of client-protocol 1.3, and a few more forms. Unlike the C library it refuses
// ports above 65535. prefix is the scheme that stood before addr, or empty. Errors repeat it in their advice.
func parseAddress(prefix, addr, goos string) (endpoint, error) {
	s := cmp.Or(strings.TrimRight(addr, " \t"), DefaultAddress)
	if path, ok := strings.CutPrefix(s, "unix:"); ok {
		if path == "" {
			return endpoint{}, fmt.Errorf("unix: needs a socket path, such as %sunix:/tmp/4803", insecure(prefix))
		}
		return endpoint{"unix", path}, nil
	}
	if scheme, _, ok := strings.Cut(s, "://"); ok {
		return endpoint{}, fmt.Errorf("unknown scheme %s://; use evensong:// or evensongs://, or port, port@host, host:port or unix:/path", scheme)
	}
	if port, host, ok := strings.Cut(s, "@"); ok {
		host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
		if host == "" {
			return endpoint{}, fmt.Errorf("no host after the @; for the daemon on this machine, use %s", here(prefix, port))
		}
		return tcpEndpoint(host, port)
	}
	if n, err := parsePort(s); err == nil {
		if goos == "windows" {
			return tcpEndpoint("localhost", n)
		}
		return endpoint{"unix", socketFolder + n}, nil
	} else if isDigits(s) {
		return endpoint{}, err
	}
	if strings.HasPrefix(s, "/") {
		return endpoint{}, fmt.Errorf("for a socket file, use %sunix:%s", insecure(prefix), s)
	}
	host, port, err := net.SplitHostPort(s)
	if strings.Count(s, ":") > 1 && !strings.HasPrefix(s, "[") {
		return endpoint{}, fmt.Errorf("the port is missing, or the brackets around an IPv6 address; use %s[::1]:%s or %s%s@::1", prefix, DefaultAddress, prefix, DefaultAddress)
	}
	if prefix != "" && (err != nil || port == "") { // as in other URLs, the port is optional
		host, port, err = strings.Trim(strings.TrimRight(s, ":/"), "[]"), DefaultAddress, nil
	}
	switch {
	case err == nil && host == "":
		return endpoint{}, fmt.Errorf("no host before the colon; for the daemon on this machine, use %s", here(prefix, port))
	case err != nil || port == "":
		return endpoint{}, fmt.Errorf("the port is missing; use %s@%s", DefaultAddress, strings.TrimSuffix(s, ":"))
	}
	return tcpEndpoint(host, port)
}

func tcpEndpoint(host, port string) (endpoint, error) {
	n, err := parsePort(port)
	if err != nil {
		return endpoint{}, err
	}
	return endpoint{"tcp", net.JoinHostPort(host, n)}, nil
}

// here returns the address of the daemon on this machine. TLS needs TCP, so it returns no Unix socket for
// evensongs://.
func here(prefix, port string) string {
	if _, err := parsePort(port); err != nil {
		port = DefaultAddress
	}
	if prefix == secureScheme {
		port = "localhost:" + port
	}
	return prefix + port
}

// insecure returns the scheme without TLS, for Unix sockets.
func insecure(prefix string) string {
	if prefix == secureScheme {
		return scheme
	}
	return prefix
}

// portError is the text of an invalid port.
type portError string

func (e portError) Error() string {
	return fmt.Sprintf("port %q is not a number from 1 to 65535", string(e))
}

// parsePort returns the port in its shortest decimal form, so that "04803" finds the same socket file.
func parsePort(s string) (string, error) {
	n, err := strconv.ParseUint(s, 10, 16)
	if err != nil || n == 0 {
		return "", portError(s)
	}
	return strconv.FormatUint(n, 10), nil
}

func isDigits(s string) bool { return strings.Trim(s, "0123456789") == "" }
