// SPDX-License-Identifier: Apache-2.0

package config

import (
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"strings"
)

const (
	// MaxNameLength is the longest daemon name in bytes: private group names of clients of the Spread protocol
	// (#user#daemon) must fit into their 32 bytes.
	MaxNameLength = 19
	// MaxLongName is the longest text from which a daemon name is derived: a host name with its domain.
	MaxLongName = 253
)

// ShortName is the name of the daemon that its operator calls name. A name of at most MaxNameLength bytes is used as it
// is. From a longer one ShortName derives a name that is the same on every host and at each start. The names of similar
// hosts differ most often at the end of their first part, so the derived name keeps both ends of that part. Between
// them stands a hash of the whole name:
//
//	evensong-7d9c5b8f6d-x2x4q   evenso~fqpbyo~x2x4q
//	till.shop.example.com       till~avminj
//
// A host name has no ~, so no other host has the derived name.
func ShortName(name string) string {
	if len(name) <= MaxNameLength {
		return name
	}
	const hashLength, first, last = 6, 6, 5
	sum := sha256.Sum256([]byte(name))
	hash := strings.ToLower(base32.StdEncoding.EncodeToString(sum[:5]))[:hashLength]
	host, _, _ := strings.Cut(name, ".")
	if len(host) < MaxNameLength-hashLength {
		return host + "~" + hash
	}
	return host[:first] + "~" + hash + "~" + host[len(host)-last:]
}

// checkDaemonName says why s cannot be the name of a daemon, or the long name from which one is derived. The bounds are
// those of names in the Spread protocol (private groups are "#user#daemon", 31 characters with user names of 10).
func checkDaemonName(s string) error {
	if s == "" {
		return errors.New("the daemon name is empty")
	}
	if len(s) > MaxLongName {
		return fmt.Errorf("the daemon name is too long (%d > %d bytes)", len(s), MaxLongName)
	}
	for _, c := range s {
		if c < '$' || c > '~' {
			return fmt.Errorf("the daemon name contains the invalid character %q; use ASCII from $ to ~", c)
		}
	}
	return nil
}

// setName gives d the name that its operator calls it.
func (d *Daemon) setName(name string) {
	if d.Name = ShortName(name); d.Name != name {
		d.LongName = name
	}
}

// nameProblems says once which names are derived from longer ones.
func (c *Config) nameProblems() Problems {
	const most = 3
	var said []string
	p := Problem{Severity: Notice, Hint: "to choose the short names yourself, write names of at most 19 characters"}
	n := 0
	for i, d := range c.Daemons {
		if d.LongName == "" {
			continue
		}
		if n++; n > most {
			continue
		}
		if n == 1 {
			p = c.placed(p, c.daemonPlace(i))
		}
		said = append(said, fmt.Sprintf("%s becomes %s", shown(d.LongName), d.Name))
	}
	if n == 0 {
		return nil
	}
	if n > most {
		said = append(said, fmt.Sprintf("and %d more", n-most))
	}
	p.Text = fmt.Sprintf("daemon names have at most %d characters, so longer names are shortened: %s", MaxNameLength, strings.Join(said, ", "))
	return Problems{p}
}

// LongNames returns the long names in the configuration, by their short forms.
func (c *Config) LongNames() map[string]string {
	names := map[string]string{}
	for _, d := range c.Daemons {
		if d.LongName != "" {
			names[d.Name] = d.LongName
		}
	}
	for _, long := range c.Data.Voters {
		if short := ShortName(long); short != long {
			names[short] = long
		}
	}
	return names
}
