// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"os"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/packet"
	"evensong/internal/server/seal"
	"evensong/internal/shared/secret"
)

const (
	keyFileKey = "ClusterKeyFile"
	keyHint    = "create a key with \"evensong config key FILE\""
	fipsHint   = "set GODEBUG=fips140=on instead of fips140=only (it uses the same certified module)"
)

// Unsealed warns about daemons that send each other unencrypted traffic beyond the loopback network. ok is false if
// there are none. A host name without an address counts as another machine, unless it is localhost.
func (c *Config) Unsealed() (p Problem, ok bool) {
	beyond := 0
	for i, d := range c.Daemons {
		if !c.placeIn(i).IsLoopback() && !sameHost(d.Host, "localhost") {
			beyond++
		}
	}
	if beyond < 2 || c.authenticatesDaemons() {
		return p, false
	}
	text := "the daemons have no cluster key: other machines on the network can read and forge their traffic"
	if c.Peering.Mode() == TransportTCP && c.Peering.HasOwnStreams {
		text = "the daemons have no cluster key: only the program's Streams can keep others from reading and forging " +
			"their traffic"
	}
	return Problem{Severity: Warning, Text: text, Hint: advice.CreateKey.For(c.Reader)}, true
}

// authenticatesDaemons reports whether each other daemon needs a key or a certificate. UDP bypasses mutual TLS, and the
// daemon cannot tell whether a program's Streams check anything.
func (c *Config) authenticatesDaemons() bool {
	return c.HasKey() || (c.Peering.Mode() == TransportTCP && c.Peering.HasTLS())
}

// AdmitsOnlyListed reports whether a daemon without a file admits only the daemons that a member lists.
func (c *Config) AdmitsOnlyListed() bool { return !c.Ranked && !c.authenticatesDaemons() }

// HasKey reports whether the daemon seals its datagrams.
func (c *Config) HasKey() bool { return c.Local.KeyFile != "" || c.Keys != nil }

// LoadKeys reads the keys with which daemons encrypt their traffic. It returns nil without ClusterKeyFile, and does not
// change c. The error is Problems, all at once. None of them repeats the content of the file.
func LoadKeys(c *Config) (*seal.Keys, error) {
	if c.Local.KeyFile == "" {
		return nil, nil
	}
	if err := seal.Permitted(); err != nil {
		return nil, Problems{{File: c.origins[keyFileKey].Where, Severity: Error, Text: fmt.Sprintf("cannot encrypt traffic between daemons: %v", err),
			Hint: fipsHint + ", or remove " + keyFileKey}}
	}
	keys, problems := readKeys(c.Local.KeyFile, c.origins[keyFileKey].Where)
	if n := c.Ring.PacketBytes; n != 0 && n < minPacket+seal.Overhead {
		problems = append(problems, Problem{File: c.origins["PacketBytes"].Where, Severity: Error,
			Text: fmt.Sprintf("PacketBytes = %d is too small: encryption needs %d bytes of each datagram (%s)", n, seal.Overhead, keyFileKey),
			Hint: fmt.Sprintf("choose %d to %d", minPacket+seal.Overhead, packet.MaxDatagram)})
	}
	if problems.Errors() > 0 {
		return nil, problems
	}
	return keys, nil
}

// ReadKeys reads a file of keys that belongs to no configuration.
func ReadKeys(path string) (*seal.Keys, error) {
	keys, problems := readKeys(path, path)
	if problems.Errors() > 0 {
		return nil, problems
	}
	return keys, nil
}

// ParseKeys reads the text of a file of keys. name stands for the file in errors.
func ParseKeys(name, text string) (*seal.Keys, error) {
	if err := seal.Permitted(); err != nil {
		return nil, fmt.Errorf("%s: cannot encrypt traffic between daemons: %w; %s", name, err, fipsHint)
	}
	keys, problems := parseKeys(name, "text", []byte(text))
	if problems.Errors() == 0 {
		return keys, nil
	}
	return nil, fmt.Errorf("%s, line %d: %s. Use the output of \"openssl rand -hex 32\", the same at all daemons",
		name, problems[0].Line, problems[0].Text)
}

// readKeys reads a file of keys. where is the setting that names the file.
func readKeys(path, where string) (*seal.Keys, Problems) {
	data, err := secret.Read(path)
	if err != nil {
		return nil, Problems{unreadKeys(err, path, where)}
	}
	return parseKeys(path, "file", data)
}

// parseKeys reads keys, one on each line. The first one encrypts. Errors call the data by the noun.
func parseKeys(file, noun string, data []byte) (*seal.Keys, Problems) {
	r := &accessReader{file: file}
	var list []seal.Key
	var keys *seal.Keys
	r.each(data, func(text string, col int) {
		parsed, err := seal.ParseSecret(text)
		if err != nil {
			hint := keyHint
			if len(text) > 2*seal.KeySize {
				hint = "write each key on its own line; " + keyHint
			}
			r.report(Error, col, hint, "%v", err)
			return
		}
		k, err := seal.NewKey(parsed)
		if err != nil {
			r.report(Error, col, keyHint, "invalid key: %v", err)
			return
		}
		list = append(list, k)
		if keys, err = seal.NewKeys(list...); err != nil {
			r.report(Error, col, "remove a key, but keep the first one, which encrypts", "%v", err)
		}
	})
	switch {
	case r.problems.Errors() > 0:
		return nil, r.problems
	case len(list) == 0:
		r.line = max(r.line, 1)
		r.report(Error, 1, keyHint, "the %s has no key", noun)
		return nil, r.problems
	}
	return keys, r.problems
}

// unreadKeys is the problem of a key file that secret.Read refused.
func unreadKeys(err error, path, where string) Problem {
	p := Problem{File: where, Severity: Error, Text: fmt.Sprintf("cluster key: %v", err)}
	if e, ok := errors.AsType[*secret.ExposedError](err); ok {
		p.Text = fmt.Sprintf("cluster key: %s: other users can read or write the key file (mode %04o)", path, e.Mode)
		p.Hint = "run: " + e.Fix + ". Create a new key if other users could have read the file"
	} else if errors.Is(err, os.ErrNotExist) {
		p.Hint = "copy the key file from another daemon of the cluster. For the first daemon, " + keyHint + fromHere(path)
	} else {
		p.Hint = "name a key file that only root and the daemon's user can read"
	}
	return p
}

// changedKeys describes how the keys of now and next differ. Whether a cluster has keys at all is a setting of its own.
func changedKeys(now, next *Config) []Change {
	if now.Keys == nil || next.Keys == nil || now.Keys.Equal(next.Keys) {
		return nil
	}
	return []Change{{"cluster key", fmt.Sprintf("cluster key: the daemon now %v", next.Keys), false}}
}
