// SPDX-License-Identifier: Apache-2.0

package admit

import (
	"errors"
	"net/netip"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

const never = peers.Never

// Config has the settings of the gate. See membership.Config for their meaning. The times must be set.
type Config struct {
	Me         evs.ProcID
	Peers      []netip.AddrPort
	PeerDigest uint64
	Host       string

	Named, DataVoters, Listed, Daemons, Voters []string
	HasUnresolved, Join, Placed, ListedOnly    bool
	Dials                                      bool
	TokenTimeout, ProbeInterval                time.Duration
}

// A Host acts on the decisions of a gate. The gate calls it at once and does not return a list of effects, because a
// released Join can change the next decision. The host may call the gate meanwhile.
type Host interface {
	// Admit says that the daemon of a row belongs to this cluster. The gate may repeat that.
	Admit(r *peers.Row)
	// Refuse says that the daemon of a row has turned out to be a stranger. No ring may keep it.
	Refuse(now time.Duration, r *peers.Row)
	// Release hands over a Join or probe that the gate has held.
	Release(now time.Duration, from netip.AddrPort, probe bool, j *packet.Join)
	// Report logs a lasting refusal.
	Report(id evs.ProcID, addr netip.AddrPort, why Refusal)
	// Send seals and sends an encoded roster, which begins with room for the header.
	Send(to netip.AddrPort, roster []byte)
	// Announce sends a Join or probe soon, because FoundAddrs has a new address.
	Announce(now time.Duration)
	// IsEstablished reports whether this daemon has its name, so that it may announce itself.
	IsEstablished() bool
}

// A Gate tells the daemons of this cluster from strangers. Methods must not be called concurrently.
type Gate struct {
	cfg      Config
	table    *peers.Table
	isClosed bool // this daemon leaves, so it takes and sends no rosters

	contacts     []*contact // in the order of their first packet
	contactByInc map[evs.Incarnation]*contact
	roster       packet.Roster  // mine, without the fields that depend on the receiver
	sponsor      *contact       // the daemon whose voters my roster borrows; nil: there is none
	echo         netip.AddrPort // the source of a claim that I have sent to myself; invalid: none has come
	judgeAt      time.Duration  // when my roster changed; zero: all contacts are judged by it

	aliases map[netip.AddrPort]netip.AddrPort // by the address of a peer (listed.go)

	home evs.Incarnation // the last member of a ring that reported my name as free (neighbors.go); zero: none

	family        uint64   // see Data
	presentVoters []string // the present voters of the data
	knownVoters   KnownVoters
	suspended     *KnownVoters // the stored voters, while the settings suspend some of them (known.go)
	isUnsaved     bool         // knownVoters have changed since TakeKnownVoters

	resolved map[string][]netip.AddrPort // by the host name of an absent voter (calls.go)
	seeker   Stranger                    // the last daemon with data that has called this one as its voter
	soughtAt time.Duration               // when it has done so
}

// New returns a gate that remembers the voters from stable storage. It keeps the slices of cfg.
func New(cfg Config, table *peers.Table, stored KnownVoters, now time.Duration) *Gate {
	g := &Gate{
		cfg: cfg, table: table, aliases: map[netip.AddrPort]netip.AddrPort{},
		contactByInc: map[evs.Incarnation]*contact{},
		resolved:     map[string][]netip.AddrPort{}, soughtAt: never,
	}
	g.restore(stored)
	g.updateRoster(now)
	return g
}

// Reconfigure replaces the settings. If they name other daemons, the next Advance judges all contacts again.
func (g *Gate) Reconfigure(now time.Duration, cfg Config) {
	old := g.cfg
	g.cfg = cfg
	if !g.updateRoster(now) && !namesSameDaemons(&cfg, &old) {
		g.renewRoster(now)
	}
}

// Close ends the exchange of rosters, because this daemon leaves.
func (g *Gate) Close() { g.isClosed = true }

// Deadline returns when Advance must be called next; zero: never.
func (g *Gate) Deadline() time.Duration { return g.judgeAt }

// SetEcho names the source of a packet that this daemon has sent to itself. The gate waits for no peer there.
func (g *Gate) SetEcho(from netip.AddrPort) { g.echo = from }

// ContactCount returns the number of daemons that the gate keeps track of, strangers included.
func (g *Gate) ContactCount() int { return len(g.contactByInc) }

// KnownVoters returns what this daemon remembers about the voters of its data.
func (g *Gate) KnownVoters() KnownVoters { return g.knownVoters }

// CheckInvariants states what holds between inputs.
func (g *Gate) CheckInvariants() error {
	if len(g.contacts) != len(g.contactByInc) {
		return errors.New("admit: the index of the contacts is out of date")
	}
	return nil
}
