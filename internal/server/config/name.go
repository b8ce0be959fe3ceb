// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"net/netip"
	"slices"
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

// FindName returns the index of the entry of list that name stands for, or -1. An exact match wins, in the long or the
// short form. Otherwise letter case does not matter, and neither does a domain that only one of the two names has. If
// that leaves several entries, FindName returns -1 and an error that lists them.
func FindName(list []string, name string) (int, error) {
	if i := indexName(list, name); i >= 0 {
		return i, nil
	}
	found := -1
	var similar []string
	for i, entry := range list {
		if isSimilar(entry, name) && indexName(similar, entry) < 0 {
			found = i
			similar = append(similar, entry)
		}
	}
	if len(similar) > 1 {
		return -1, fmt.Errorf("the name %q is ambiguous: it can mean %s", name, strings.Join(similar, " or "))
	}
	return found, nil
}

// indexName returns the index of the entry with the same short form as name, or -1.
func indexName(list []string, name string) int {
	short := ShortName(name)
	return slices.IndexFunc(list, func(entry string) bool { return ShortName(entry) == short })
}

// isSimilar reports whether two names differ only in case, or in a domain that one of them lacks. An IP address as a
// name has no domain.
func isSimilar(a, b string) bool {
	isAddress := func(s string) bool {
		_, err := netip.ParseAddr(s)
		return err == nil
	}
	if isAddress(a) || isAddress(b) {
		return strings.EqualFold(a, b)
	}
	return sameHost(a, b)
}

func shortNames(names []string) (short []string) {
	for _, name := range names {
		short = append(short, ShortName(name))
	}
	return short
}

// checkNames says why names cannot be the value of a setting that lists daemons.
func checkNames(setting string, names []string) error {
	for i, n := range names {
		if err := checkDaemonName(n); err != nil {
			return err
		}
		if indexName(names[:i], n) >= 0 {
			return fmt.Errorf("%s lists %s twice", setting, shown(n))
		}
	}
	return nil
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
	d.Name = ShortName(name)
	d.LongName = ""
	if d.Name != name {
		d.LongName = name
	}
}

// givenNames returns the names of daemons as their operator has written them.
func givenNames(daemons []Daemon) (names []string) {
	for _, d := range daemons {
		names = append(names, cmp.Or(d.LongName, d.Name))
	}
	return names
}

// Find returns the index of the daemon that an operator calls name, as FindName does.
func (c *Config) Find(name string) (int, error) { return FindName(givenNames(c.Daemons), name) }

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
	for _, long := range slices.Concat(c.givenVoters(), c.Data.FirstVoters) {
		if short := ShortName(long); short != long {
			names[short] = long
		}
	}
	return names
}

// exactHint follows the error of FindName.
const exactHint = "write the name exactly as the list has it"

// suggestDaemon is the hint for a name that no daemon has.
func (c *Config) suggestDaemon(name string) string {
	names := givenNames(c.Daemons)
	return didYouMean(name, names, "the daemons are "+strings.Join(names, ", "))
}
