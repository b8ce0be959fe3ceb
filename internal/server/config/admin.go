// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
)

// Admin has the addresses for operators of a daemon. It concerns this daemon only, except for Peers.
type Admin struct {
	// Socket is the path of the Unix socket for operators. Empty: NAME-PORT.admin in the runtime directory; NoSocket:
	// none.
	Socket string
	// Listen are HOST:PORT pairs for operators over TCP. Empty: none. They need TokenFile.
	Listen []string
	// TokenFile has the tokens of operators who connect over TCP.
	TokenFile string
	// CertFile and KeyFile are a certificate and its key in PEM. With them, TCP uses TLS.
	CertFile, KeyFile string
	// Peers are the admin addresses of other daemons by name, HOST:PORT. The daemon passes them to operators.
	Peers map[string]string
}

// NoSocket stands for no socket where a path is expected.
const NoSocket = "none"

func checkAdminSocket(v string) error {
	if v == NoSocket {
		return nil
	}
	if len(v) > maxUnixPath {
		return fmt.Errorf("socket path %q is too long (%d > %d bytes)", v, len(v), maxUnixPath)
	}
	if strings.HasSuffix(v, "/") {
		return fmt.Errorf("%q is a directory, not the path of a socket", v)
	}
	return checkPath(v)
}

// setAdminListen takes addresses with spaces between them from a file.
func (c *Config) setAdminListen(list []string) error {
	if list = strings.Fields(strings.Join(list, " ")); len(list) == 0 {
		return errors.New("no address is set")
	}
	for _, s := range list {
		if _, _, err := net.SplitHostPort(s); err != nil {
			return fmt.Errorf("%q is not HOST:PORT", s)
		}
	}
	c.Admin.Listen = list
	return nil
}

func (c *Config) setAdminPeers(list []string) error {
	c.Admin.Peers = map[string]string{}
	for _, s := range list {
		name, addr, ok := strings.Cut(s, "=")
		if !ok {
			return fmt.Errorf("%q is not NAME=HOST:PORT", s)
		}
		if err := checkDaemonName(name); err != nil {
			return err
		}
		if _, _, err := net.SplitHostPort(addr); err != nil {
			return fmt.Errorf("%q is not HOST:PORT", addr)
		}
		c.Admin.Peers[name] = addr
	}
	return nil
}

// adminPeers lists NAME=HOST:PORT in the order of the names.
func (c *Config) adminPeers() (list []string) {
	for _, name := range slices.Sorted(maps.Keys(c.Admin.Peers)) {
		list = append(list, name+"="+c.Admin.Peers[name])
	}
	return list
}

// adminProblems are relations between the values of the admin plane.
func (c *Config) adminProblems() []Problem {
	var out []Problem
	if len(c.Admin.Listen) > 0 && c.Admin.TokenFile == "" {
		out = append(out,
			Problem{File: c.lastOrigin([]string{"AdminListen"}), Severity: Error,
				Text: "--admin-listen needs a file with tokens",
				Hint: "write a token from \"openssl rand -hex 32\" to a file with mode 600, and set --admin-token-file to the file"})
	}
	if (c.Admin.CertFile == "") != (c.Admin.KeyFile == "") {
		out = append(out,
			Problem{File: c.lastOrigin([]string{"AdminCertificate", "AdminKey"}), Severity: Error,
				Text: "only one of --admin-cert and --admin-key is set", Hint: "set both --admin-cert and --admin-key"})
	}
	return out
}

// AdminPeer returns the admin address of the daemon with a short name; empty: there is none.
func (c *Config) AdminPeer(daemon string) string {
	for _, name := range slices.Sorted(maps.Keys(c.Admin.Peers)) {
		i, _ := c.Find(name) // an ambiguous name is the address of no daemon
		isExact := ShortName(name) == daemon
		isSimilar := i >= 0 && c.Daemons[i].Name == daemon
		if isExact || (isSimilar && c.Admin.Peers[daemon] == "") {
			return c.Admin.Peers[name]
		}
	}
	return ""
}
