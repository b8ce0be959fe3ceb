// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// Never is a moment before all others.
const Never = time.Duration(-1 << 62)

// Fixed numbers of the protocol.
const (
	MaxRows      = packet.MaxProcs // a Join can name no more daemons, so they could not agree on one beyond that
	LargeAt      = 16              // daemons beyond which intervals stretch
	LongProbes   = 6               // probe intervals of silence that mean deafness: at 10 % loss one in a million
	DeadMemory   = 240             // token timeouts for which a replaced incarnation is remembered
	RelayTargets = 3               // daemons of a large cluster that get all rows of a packet in turn
	MaxCredit    = 2048            // bytes for an address that has not answered; an introduction has a few hundred
)

// Config has the settings of the table. See membership.Config for their meaning.
type Config struct {
	Me             evs.ProcID
	Peers          []netip.AddrPort
	Listed, Voters []string
	ListedOnly     bool
}

// A Table has a row for each known daemon. Methods must not be called concurrently.
type Table struct {
	// Only the table's methods change these fields.
	Rows       []*Row   // by slot; nil: the slot is free. Slot 0 has this daemon.
	Order      []int    // the slots in ProcID order
	DataVoters []string // see SetDataVoters

	// Package membership writes these fields.
	Ring       evs.RingID     // of the installed configuration; zero until the first one
	Members    Set            // of that configuration
	Since      time.Duration  // when it was installed
	PastVoters [][]string     // earlier values of Config.Voters that still count
	Here       netip.AddrPort // where others reach this daemon, by their own word; invalid: not known

	// Package detect writes these fields.
	Aging       Aging
	GroupsUntil time.Duration // until then this daemon counts as having clients of groups

	cfg           Config
	byInc         map[evs.Incarnation]*Row // every row
	byNamed       map[evs.Incarnation]int  // slots by the part of the incarnation in a brief packet
	byName        map[string]Set           // slots by name; several incarnations can have one name
	listedSlots   Set                      // the slots of the names in Config.Listed
	mutualScratch [MaxRows]Set
}

// Aging has the timers that say how long news of a daemon counts.
type Aging struct {
	Living       int           // daemons alive at the last tick, at least LargeAt
	Probe        time.Duration // the probe interval that this daemon announces
	LongestProbe time.Duration // bounds the interval that another daemon may announce
	Window       time.Duration // a daemon that announces at most Probe may be silent so long
	Gather       time.Duration // a Join counts so long
}

// New returns a table with the row of this daemon. It keeps the slices of cfg.
func New(cfg Config, now time.Duration) *Table {
	me := &Row{ID: cfg.Me, cell: 1, IsListed: true, Version: 1, RowAt: now, HeardAt: now, SpokeAt: now}
	t := &Table{
		cfg: cfg, Rows: []*Row{me}, Order: []int{0},
		byInc:   map[evs.Incarnation]*Row{cfg.Me.Inc: me},
		byNamed: map[evs.Incarnation]int{cfg.Me.Inc & packet.NamedMask: 0},
		byName:  map[string]Set{cfg.Me.Name: {1}},
	}
	t.listedSlots = t.quorumOf(cfg.Listed).of
	t.describeLists(false)
	return t
}

// Reconfigure replaces the settings. Me must stay the same.
func (t *Table) Reconfigure(cfg Config) {
	t.cfg = cfg
	t.listedSlots = t.quorumOf(cfg.Listed).of
	for _, s := range t.Order {
		r := t.Rows[s]
		if !cfg.ListedOnly {
			r.IsListed = s == 0 || t.Lists(r.ID.Name)
		}
	}
	t.describeLists(t.Rows[0].Lists.IsUsed())
}

// NextSlot finds a slot for a new row. In a full table, that is the slot of the longest-silent row outside pinned,
// which the caller must remove. It returns -1 if all rows are in use.
func (t *Table) NextSlot(now time.Duration, pinned Set) int {
	for s := 1; s < len(t.Rows); s++ {
		if t.Rows[s] == nil {
			return s
		}
	}
	if len(t.Rows) < MaxRows {
		t.Rows = append(t.Rows, nil)
		return len(t.Rows) - 1
	}
	oldest := -1
	for s := 1; s < len(t.Rows); s++ {
		r := t.Rows[s]
		if pinned.Has(s) || (!r.Dead && now-r.RowAt <= t.WindowOf(r)) {
			continue
		}
		if oldest < 0 || t.Rows[s].RowAt < t.Rows[oldest].RowAt {
			oldest = s
		}
	}
	return oldest
}

// Add creates the row of a daemon in a free slot from NextSlot.
func (t *Table) Add(now time.Duration, slot int, id evs.ProcID) *Row {
	r := &Row{
		ID: id, Slot: slot, cell: slot + 1, State: packet.StateOperational,
		IsListed: !t.cfg.ListedOnly && t.Lists(id.Name), RowAt: now, HeardAt: Never, SpokeAt: Never,
	}
	t.Rows[slot] = r
	t.addName(r)
	t.byInc[id.Inc], t.byNamed[id.Inc&packet.NamedMask] = r, slot
	i, _ := slices.BinarySearchFunc(t.Order, id, func(s int, id evs.ProcID) int { return t.Rows[s].ID.Compare(id) })
	t.Order = slices.Insert(t.Order, i, slot)
	return r
}

// addName enters a new row into the indexes of names.
func (t *Table) addName(r *Row) {
	slots := t.byName[r.ID.Name]
	slots.Add(r.Slot)
	t.byName[r.ID.Name] = slots
	if slices.Contains(t.cfg.Listed, r.ID.Name) {
		t.listedSlots.Add(r.Slot)
	}
}

// removeName undoes addName.
func (t *Table) removeName(r *Row) {
	slots := t.byName[r.ID.Name]
	slots.Delete(r.Slot)
	t.byName[r.ID.Name] = slots
	if slots.Empty() {
		delete(t.byName, r.ID.Name)
	}
	t.listedSlots.Delete(r.Slot)
}

// Remove frees a slot, and takes it out of the sets in all rows.
func (t *Table) Remove(slot int) {
	t.removeName(t.Rows[slot])
	delete(t.byInc, t.Rows[slot].ID.Inc)
	if named := t.Rows[slot].ID.Inc & packet.NamedMask; t.byNamed[named] == slot {
		delete(t.byNamed, named)
	}
	t.Order = slices.DeleteFunc(t.Order, func(s int) bool { return s == slot })
	t.Rows[slot].cell = spareCell
	t.Rows[slot] = nil
	for _, s := range t.Order {
		t.Rows[s].Heard.Delete(slot)
		t.Rows[s].Proposal.Delete(slot)
		t.Rows[s].Listed.Delete(slot)
		t.Rows[s].Quorum.Voters.Delete(slot)
	}
}

// Take copies p into r if it is newer than r's content, and reports whether it is.
func (t *Table) Take(now time.Duration, r *Row, p *packet.ProcInfo, slots *SlotMap) bool {
	if p.Version <= r.Version {
		return false
	}
	beginsGather := p.State == packet.StateGather && (!t.SendsJoins(r) || r.Version == 0)
	beginsAttempt := p.State == packet.StateForming && (r.State != p.State || r.RingSeq != p.RingSeq)
	if beginsGather || beginsAttempt {
		r.StateAt = now
	}
	if p.State != packet.StateGather {
		r.Proposed = false
	}
	if p.Ring != r.Ring {
		r.RingAt = now
	}
	r.Version, r.RowAt = p.Version, now
	r.State = p.State
	r.RingSeq, r.Ring = p.RingSeq, p.Ring
	r.Heard, r.HasDeparted = slots.Of(p.Heard), false
	r.Lists = cmp.Or(p.Lists, r.Lists)
	if q := &p.Quorum; q.Voters != nil {
		r.Quorum = QuorumView{true, q.Standing, q.Version, q.Count, slots.Of(q.Voters)}
	}
	return true
}

// Lookup returns the row of inc, or nil.
func (t *Table) Lookup(inc evs.Incarnation) *Row { return t.byInc[inc] }

// Namesake is the living row with id's name and another incarnation, or nil.
func (t *Table) Namesake(id evs.ProcID) *Row {
	for _, s := range t.Order {
		if r := t.Rows[s]; r.ID.Name == id.Name && r.ID.Inc != id.Inc && !r.Dead {
			return r
		}
	}
	return nil
}

// AppendNamed appends the slots of the daemons that a brief packet names; -1: unknown.
func (t *Table) AppendNamed(slots []int, named []evs.Incarnation) []int {
	for _, inc := range named {
		slot, ok := t.byNamed[inc]
		if !ok {
			slot = -1
		}
		slots = append(slots, slot)
	}
	return slots
}

// ByAddress returns the rows of the daemons that have sent a packet to this one.
func (t *Table) ByAddress() map[netip.AddrPort]*Row {
	rows := make(map[netip.AddrPort]*Row, len(t.Order))
	for _, s := range t.Order {
		if r := t.Rows[s]; s != 0 && !r.Dead && r.DirectVersion > 0 {
			rows[r.Addr] = r
		}
	}
	return rows
}

// Lists reports whether my file has a daemon of this name. Without a file, it is true.
func (t *Table) Lists(name string) bool {
	return t.cfg.Listed == nil || slices.Contains(t.cfg.Listed, name)
}

// Lowest is the slot of the first of c in ring order.
func (t *Table) Lowest(c Set) int {
	for _, s := range t.Order {
		if c.Has(s) {
			return s
		}
	}
	panic("peers: empty membership")
}

// Neighbor returns the row before me (-1) or after me (1) in the ring order of c.
func (t *Table) Neighbor(c Set, step int) *Row {
	members := make([]int, 0, MaxRows)
	for _, s := range t.Order {
		if c.Has(s) {
			members = append(members, s)
		}
	}
	i := slices.Index(members, 0)
	return t.Rows[members[(i+len(members)+step)%len(members)]]
}

// IDs lists c in ring order.
func (t *Table) IDs(c Set) []evs.ProcID {
	var out []evs.ProcID
	for _, s := range t.Order {
		if c.Has(s) {
			out = append(out, t.Rows[s].ID)
		}
	}
	return out
}

// NamesOf lists c in ring order.
func (t *Table) NamesOf(c Set) (names []string) {
	for _, id := range t.IDs(c) {
		names = append(names, id.Name)
	}
	return names
}

// SetOf is the set of the given daemons; ok is false if the table lacks one of them.
func (t *Table) SetOf(members []evs.ProcID) (c Set, ok bool) {
	for _, id := range members {
		r := t.Lookup(id.Inc)
		if r == nil || r.ID != id {
			return c, false
		}
		c.Add(r.Slot)
	}
	return c, true
}

// CheckInvariants states what holds between inputs.
func (t *Table) CheckInvariants() error {
	byID := func(a, b int) int { return t.Rows[a].ID.Compare(t.Rows[b].ID) }
	if !slices.IsSortedFunc(t.Order, byID) || len(t.Order) != len(t.byInc) {
		return errors.New("peers: table out of order")
	}
	return nil
}
