// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"time"
	"unicode/utf8"
)

// MaxFactsSize is the maximum length of encoded facts, in bytes. They fit into a packet of any network.
const MaxFactsSize = 1024

// Facts are the settings that two daemons must have in common to work together, small enough for a packet. They have
// only hashes of the other daemons' names, and Diff adds the names that this daemon knows.
type Facts struct {
	Cluster      string
	Ranked       bool          // the order of Daemons matters
	Accelerated  bool          // ring variant
	Majority     bool          // the majority of Daemons is primary
	TokenTimeout time.Duration // in force, whole milliseconds; it may differ, but is worth a sentence
	Daemons      []DaemonFact

	names map[uint32]string // known to this side only, not sent
}

// DaemonFact stands for one daemon. 32 and 24 bits of a hash keep 128 daemons below 1 KiB; a collision could only hide
// a difference from a diagnosis, never admit a daemon.
type DaemonFact struct {
	Name uint32 // zero: a peer without a name
	Addr uint32 // low 24 bits; zero: not known, or a name that may stand for another address tomorrow
}

// FactsOf returns the facts of a resolved configuration. tokenTimeout is the value in force, after defaults.
func FactsOf(c *Config, tokenTimeout time.Duration) Facts {
	f := Facts{
		Cluster: c.Cluster, Ranked: c.Ranked, Accelerated: c.Ring.Accelerated, Majority: c.Primary == PrimaryMajority,
		TokenTimeout: tokenTimeout.Truncate(time.Millisecond),
		names:        make(map[uint32]string),
	}
	for i, d := range c.Daemons {
		if i == MaxDaemons {
			break // an embedded daemon may have more addresses of peers
		}
		fact := DaemonFact{}
		if d.Name != "" {
			fact.Name = max(1, hash32(d.Name))
			f.names[fact.Name] = d.Name
		}
		switch {
		case i == 0 && !c.Ranked && c.Peering.Advertise.IsValid(): // the others list this daemon by that address
			fact.Addr = max(1, hash32(c.Peering.Advertise.String())&0xffffff)
		case c.ByName(i), c.sought && (d.Host != "" || !d.Addr.Addr().IsValid()): // its address can change
		case d.Addr.Addr().IsValid():
			fact.Addr = max(1, hash32(d.Addr.String())&0xffffff)
		case d.Host != "":
			fact.Addr = max(1, hash32(fmt.Sprintf("%s:%d", d.Host, d.Addr.Port()))&0xffffff)
		}
		f.Daemons = append(f.Daemons, fact)
	}
	return f
}

// Knowing returns f with names that its sender may mean, because the sender has sent only hashes.
func (f Facts) Knowing(names []string) Facts {
	f.names = make(map[uint32]string, len(names))
	for _, n := range names {
		f.names[max(1, hash32(n))] = n
	}
	return f
}

func hash32(s string) uint32 {
	h := fnv.New32a()
	h.Write([]byte(s))
	return h.Sum32()
}

// The encoding, big endian:
//
//	0      1       2             6         7          7+n      8+n
//	+------+-------+-------------+---------+----------+--------+---------------------------------+
//	| 1    | flags | timeout, ms | n       | cluster  | count  | count x (name 4, address 3)     |
//	+------+-------+-------------+---------+----------+--------+---------------------------------+
//
// flags: 1 ranked, 2 accelerated, 4 majority. The first byte is the version of this layout.
const (
	factsVersion     = 1
	flagRanked       = 1
	flagAccelerated  = 2
	flagMajority     = 4
	factsHeader      = 7
	daemonFactLength = 7
)

// AppendBinary appends the encoding to b. It fails if Cluster is longer than MaxClusterName, or Daemons than
// MaxDaemons.
func (f Facts) AppendBinary(b []byte) ([]byte, error) {
	if len(f.Cluster) > MaxClusterName || len(f.Daemons) > MaxDaemons {
		return b, fmt.Errorf("the configuration is too large to send to other daemons (cluster name of %d bytes, %d daemons); shorten the cluster name", len(f.Cluster), len(f.Daemons))
	}
	var flags byte
	if f.Ranked {
		flags |= flagRanked
	}
	if f.Accelerated {
		flags |= flagAccelerated
	}
	if f.Majority {
		flags |= flagMajority
	}
	ms := min(max(f.TokenTimeout.Milliseconds(), 0), maxTimer.Milliseconds())
	b = append(b, factsVersion, flags)
	b = binary.BigEndian.AppendUint32(b, uint32(ms))
	b = append(b, byte(len(f.Cluster)))
	b = append(b, f.Cluster...)
	b = append(b, byte(len(f.Daemons)))
	for _, d := range f.Daemons {
		b = binary.BigEndian.AppendUint32(b, d.Name)
		b = append(b, byte(d.Addr>>16), byte(d.Addr>>8), byte(d.Addr))
	}
	return b, nil
}

// errFacts is the error for all malformed facts, because they come from the network.
var errFacts = errors.New("malformed configuration facts")

// DecodeFacts reads encoded facts. It checks every bound before it allocates anything.
func DecodeFacts(b []byte) (Facts, error) {
	if len(b) < factsHeader+1 || b[0] != factsVersion || b[1]&^(flagRanked|flagAccelerated|flagMajority) != 0 {
		return Facts{}, errFacts
	}
	flags, ms, n := b[1], binary.BigEndian.Uint32(b[2:]), int(b[6])
	rest := b[factsHeader:]
	if n > MaxClusterName || len(rest) < n+1 || int64(ms) > maxTimer.Milliseconds() || !utf8.Valid(rest[:n]) {
		return Facts{}, errFacts
	}
	cluster, count := rest[:n], int(rest[n])
	rest = rest[n+1:]
	if count > MaxDaemons || len(rest) != count*daemonFactLength {
		return Facts{}, errFacts
	}
	f := Facts{Cluster: string(cluster), Ranked: flags&flagRanked != 0, Accelerated: flags&flagAccelerated != 0, Majority: flags&flagMajority != 0,
		TokenTimeout: time.Duration(ms) * time.Millisecond}
	for i := range count {
		d := rest[i*daemonFactLength:]
		f.Daemons = append(f.Daemons, DaemonFact{Name: binary.BigEndian.Uint32(d), Addr: uint32(d[4])<<16 | uint32(d[5])<<8 | uint32(d[6])})
	}
	return f, nil
}

// Diff describes how there differs from here, one sentence for each difference, the gravest first. It returns nil if
// they agree. labels name the two daemons or files in the sentences. Diff takes names of daemons from either side, so
// it also compares two files.
func Diff(here, there Facts, labels [2]string) []string {
	var out []string
	a, b := labels[0], labels[1]
	say := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	if here.Cluster != there.Cluster {
		say("cluster name differs: %s has %q, %s has %q", a, here.Cluster, b, there.Cluster)
	}
	either := func(what string, inHere, inThere bool, yes, no string) {
		if words := map[bool]string{true: yes, false: no}; inHere != inThere {
			say("%s differs: %s has %s, %s has %s", what, a, words[inHere], b, words[inThere])
		}
	}
	either("AcceleratedRing", here.Accelerated, there.Accelerated, "yes", "no")
	either("PrimaryRule", here.Majority, there.Majority, PrimaryMajority, PrimaryNone)
	either("source of the list of daemons", here.Ranked, there.Ranked, "a file", "a list of peers")
	name := func(id uint32, where Facts) string {
		unknown := fmt.Sprintf("a daemon with an unknown name (number %d in its list)", where.index(id)+1)
		return cmp.Or(here.names[id], there.names[id], unknown)
	}
	var common []DaemonFact // in the order of here
	for _, d := range here.Daemons {
		switch i := there.index(d.Name); {
		case d.Name == 0:
		case i < 0 && !there.mayList(d):
			say("only %s lists %s", a, name(d.Name, here))
		case i >= 0:
			common = append(common, d)
			if o := there.Daemons[i]; d.Addr != 0 && o.Addr != 0 && d.Addr != o.Addr {
				say("address of %s differs", name(d.Name, here))
			}
		}
	}
	for _, d := range there.Daemons {
		if d.Name != 0 && here.index(d.Name) < 0 && !here.mayList(d) {
			say("only %s lists %s", b, name(d.Name, there))
		}
	}
	if here.Ranked && there.Ranked {
		order := slices.Clone(common) // in the order of there
		slices.SortFunc(order, func(x, y DaemonFact) int { return there.index(x.Name) - there.index(y.Name) })
		for i, d := range common {
			// Places are those in the whole lists, which an operator can count. A daemon that one list lacks shifts
			// them, but does not change the order.
			if d.Name != order[i].Name {
				say("order of daemons differs: %s lists %s as the %s, %s as the %s", a, name(d.Name, here), ordinal(here.index(d.Name)+1), b, ordinal(there.index(d.Name)+1))
			}
		}
	}
	if here.TokenTimeout != there.TokenTimeout {
		say("TokenTimeout differs: %s has %v, %s has %v; failure detection uses the larger value", a, here.TokenTimeout, b, there.TokenTimeout)
	}
	return out
}

// mayList reports whether d, whose name is not in the list, may be one of the peers without a name.
func (f Facts) mayList(d DaemonFact) bool {
	return slices.ContainsFunc(f.Daemons, func(o DaemonFact) bool {
		return o.Name == 0 && (o.Addr == 0 || d.Addr == 0 || o.Addr == d.Addr)
	})
}

func (f Facts) index(name uint32) int {
	return slices.IndexFunc(f.Daemons, func(d DaemonFact) bool { return d.Name == name })
}

func ordinal(n int) string {
	suffix := "th"
	if n%100 < 11 || n%100 > 13 {
		switch n % 10 {
		case 1:
			suffix = "st"
		case 2:
			suffix = "nd"
		case 3:
			suffix = "rd"
		}
	}
	return fmt.Sprintf("%d%s", n, suffix)
}
