// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"encoding/binary"
	"hash/fnv"

	"evensong/internal/proto/evs"
)

// Roster tells another daemon which voters the sender knows, so that daemons of different clusters stay apart.
//
//	+0  flags 1 · number of configured voters 1 · number of the data's voters 1
//	+3  version 4 · acknowledged version 4 · receiver 8 · family 8
//	+27 name length 1, name · length of the sought name 1, name · voters, 8 bytes each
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
	To      evs.Incarnation // the receiver; zero if and only if Seeks is set
	Family  uint64          // first epoch of the sender's data; zero: it has no data
	Name    string          // of the sender
	Seeks   string          // if set, only a daemon with this name and Family answers

	Configured []NameHash // voters of the sender's configuration
	Stored     []NameHash // present and past voters of the sender's data
}

// MaxRosterVoters bounds each list of a Roster, so that the packet fits a BaseDatagram.
const MaxRosterVoters = 48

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

	rosterFlags = 1<<iota - 1
)

// AppendRoster appends p's body to b.
func AppendRoster(b []byte, p *Roster) []byte {
	var flags byte
	for i, on := range [...]bool{p.Asks, p.IsBorrowed, p.NamesYou, p.KnowsYou} {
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
	name := r.bytes(int(r.u8()))
	seeks := r.bytes(int(r.u8()))
	fits := max(configured, stored) <= MaxRosterVoters && len(r.b) == 8*(configured+stored)
	hasReceiver := (p.To == 0) == (len(seeks) > 0)
	hasVersion := p.Version != 0 || configured+stored == 0
	isConsistent := hasReceiver && hasVersion
	isKnown := flags <= rosterFlags && len(name) > 0
	if r.bad || !isKnown || !fits || !isConsistent {
		return Roster{}, ErrBody
	}
	p.Name = string(name)
	p.Seeks = string(seeks)
	for range configured {
		p.Configured = append(p.Configured, NameHash(r.u64()))
	}
	for range stored {
		p.Stored = append(p.Stored, NameHash(r.u64()))
	}
	return p, nil
}
