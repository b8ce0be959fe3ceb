// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"encoding/binary"
	"hash/fnv"
	"net/netip"
	"strings"

	"evensong/internal/proto/evs"
)

// Roster tells another daemon which voters the sender knows, so that daemons of different clusters stay apart.
//
//	+0  flags 1 · number of configured voters 1 · number of the data's voters 1
//	+3  version 4 · acknowledged version 4 · receiver 8 · family 8
//	+27 name length 1, name · length of the sought name 1, name · voters, 8 bytes each
//
// The long form, which daemons know from LongRosterLevel on, continues:
//
//	origin 8 · family 8 · called address · host name · sought host name · number of entries 1 · name, host name of each
//
// A Roster without a version only asks for the receiver's. It has no voters, so it is shorter than every Join of a
// daemon with the same name.
type Roster struct {
	Asks       bool // the sender wants the receiver's Roster
	IsBorrowed bool // the sender knows no voters, and Configured has those of the cluster that it joins
	NamesYou   bool // the sender's configuration has the receiver's name
	KnowsYou   bool // a daemon with the receiver's name has sent the sender a Join or probe

	Version uint32          // counts the changes of the sender's voters, family and configuration
	Acked   uint32          // the receiver's Version that the sender has
	To      evs.Incarnation // the receiver; zero in a call, which in the short form must set Seeks
	Family  uint64          // first epoch of the sender's data; zero: it has no data
	Name    string          // of the sender
	Seeks   string          // if set, only this voter answers the call

	Configured []NameHash // voters of the sender's configuration
	Stored     []NameHash // present and past voters of the sender's data

	IsLong    bool           // the packet has the fields below
	Ancestry  Ancestry       // of the sender's data, or of the data that it joins
	Called    netip.AddrPort // in a call and its answer: the address to which the call has gone
	Host      string         // the sender's host name, with a port; empty: it has none
	SeeksHost string         // the host name of Seeks; empty: it is unknown
	Book      []HostName     // of other daemons; at most MaxBook
}

const (
	// MaxRosterVoters bounds each list of voters in a Roster, so that the short form fits a BaseDatagram.
	MaxRosterVoters = 48
	// MaxBook bounds the host names in a Roster, so that the long form fits a MaxDatagram.
	MaxBook = 128
	// LongRosterLevel is the first protocol level with the long form of a Roster.
	LongRosterLevel = 5
)

// Ancestry identifies data across recoveries. The zero value belongs to a daemon that has no data, and joins none.
type Ancestry struct {
	Origin uint64 // the oldest family from which the data is known to descend
	Family uint64
}

// IsApart reports whether two daemons have unrelated data.
func (a Ancestry) IsApart(b Ancestry) bool {
	return a.Origin != 0 && b.Origin != 0 && a.Origin != b.Origin && a.Family != b.Family
}

// HostName says where a daemon wants to be found.
type HostName struct {
	Name string
	Host string // HOST:PORT
}

// HostKeys has the addresses that stand for host names on streams.
var HostKeys = netip.MustParsePrefix("fd65:766e:736e::/48")

// IsHostName reports whether a text from the network or from a file is safe to use as a host name with a port.
func IsHostName(s string) bool {
	return s != "" && len(s) <= MaxName && !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' })
}

// NameHash stands for the name of a daemon.
type NameHash uint64

// HashName returns the hash of a daemon's name.
func HashName(name string) NameHash {
	h := fnv.New64a()
	h.Write([]byte(name))
	return NameHash(h.Sum64())
}

const (
	rosterAsks = 1 << iota
	rosterBorrowed
	rosterNamesYou
	rosterKnowsYou
	rosterLong

	rosterFlags = 1<<iota - 1
)

// AppendRoster appends p's body to b.
func AppendRoster(b []byte, p *Roster) []byte {
	var flags byte
	for i, on := range [...]bool{p.Asks, p.IsBorrowed, p.NamesYou, p.KnowsYou, p.IsLong} {
		if on {
			flags |= 1 << i
		}
	}
	le := binary.LittleEndian
	b = append(b, flags, byte(len(p.Configured)), byte(len(p.Stored)))
	b = le.AppendUint32(b, p.Version)
	b = le.AppendUint32(b, p.Acked)
	b = le.AppendUint64(b, uint64(p.To))
	b = le.AppendUint64(b, p.Family)
	b = appendName(appendName(b, p.Name), p.Seeks)
	for _, list := range [...][]NameHash{p.Configured, p.Stored} {
		for _, h := range list {
			b = le.AppendUint64(b, uint64(h))
		}
	}
	if !p.IsLong {
		return b
	}
	b = le.AppendUint64(le.AppendUint64(b, p.Ancestry.Origin), p.Ancestry.Family)
	b = appendName(appendName(appendAddr(b, p.Called), p.Host), p.SeeksHost)
	b = append(b, byte(len(p.Book)))
	for _, e := range p.Book {
		b = appendName(appendName(b, e.Name), e.Host)
	}
	return b
}

// ParseRoster reads the body of a Roster. Everything is copied.
func ParseRoster(body []byte) (Roster, error) {
	r := reader{b: body}
	flags := r.u8()
	configured, stored := int(r.u8()), int(r.u8())
	p := Roster{
		Asks: flags&rosterAsks != 0, IsBorrowed: flags&rosterBorrowed != 0,
		NamesYou: flags&rosterNamesYou != 0, KnowsYou: flags&rosterKnowsYou != 0,
		Version: r.u32(), Acked: r.u32(), To: evs.Incarnation(r.u64()), Family: r.u64(),
	}
	p.Name, p.Seeks = r.name(), r.name()
	if r.bad || max(configured, stored) > MaxRosterVoters || len(r.b) < 8*(configured+stored) {
		return Roster{}, ErrBody
	}
	for range configured {
		p.Configured = append(p.Configured, NameHash(r.u64()))
	}
	for range stored {
		p.Stored = append(p.Stored, NameHash(r.u64()))
	}
	if p.IsLong = flags&rosterLong != 0; p.IsLong {
		r.longRoster(&p)
	}
	hasReceiver := (p.To == 0) == (p.Seeks != "") || (p.IsLong && p.To == 0)
	hasVersion := p.Version != 0 || configured+stored == 0
	isKnown := flags <= rosterFlags && p.Name != ""
	if r.bad || len(r.b) > 0 || !isKnown || !hasReceiver || !hasVersion {
		return Roster{}, ErrBody
	}
	return p, nil
}

// longRoster reads the fields of the long form.
func (r *reader) longRoster(p *Roster) {
	p.Ancestry = Ancestry{Origin: r.u64(), Family: r.u64()}
	p.Called, p.Host, p.SeeksHost = r.addr(), r.name(), r.name()
	entries := int(r.u8())
	r.bad = r.bad || entries > MaxBook || (p.Host != "" && !IsHostName(p.Host))
	for i := 0; i < entries && !r.bad; i++ {
		e := HostName{r.name(), r.name()}
		r.bad = r.bad || !IsHostName(e.Host)
		p.Book = append(p.Book, e)
	}
}
