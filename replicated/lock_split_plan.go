// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// The workers of a split agree on their shares through their entries. One rule keeps the shares apart: a worker first
// reserves a share in its entry, and begins only if it then sees no reservation that overlaps. It keeps the reservation
// until its function has returned. The rest of this file only decides which share to reserve.
//
// docs/protocol/leases.md has the steps.

const (
	// reservingPrefix begins the key of a worker that makes reservations. Programs up to 0.6.0 make none.
	reservingPrefix = "r-"
	// newWorker is the first value of an entry.
	newWorker = `"new"`
	// A worker without a share may be in a crash loop, so it lets the others take over a crashed worker's keys first.
	// It waits until the reservations have been stable for as long as it had waited before, within these bounds.
	minEntryDelay = 100 * time.Millisecond
	maxEntryDelay = time.Second
)

// A reservation is the value of an entry. It is JSON, so that "evensong kv list" prints it.
type reservation struct {
	Roster json.RawMessage // names the last roster that the worker has confirmed
	Share                  // zero if it has none
}

// anyShare overlaps all shares.
var anyShare = Share{Count: -1}

func parseReservation(value string) (r reservation) {
	if value != newWorker && json.Unmarshal([]byte(value), &r) != nil {
		return reservation{Roster: []byte(value), Share: anyShare} // the form of 0.6.0, which only names the roster
	}
	return r
}

func reserve(roster string, share Share) string {
	return fmt.Sprintf(`{"roster":%s,"rank":%d,"count":%d}`, roster, share.Rank, share.Count)
}

func (s Share) overlaps(other Share) bool {
	return s.Count != other.Count || s.Rank == other.Rank
}

// A splitPlan is the next step of a worker. If its function has another share, the worker stops that first. Then it
// writes value. If its entry has that value and ready is set, it begins.
type splitPlan struct {
	share Share
	value string
	ready bool
	again time.Time // when the plan changes by itself; zero if never
}

// A planner makes the plans of one worker.
type planner struct {
	key      string
	running  Share            // zero while the function does not run
	lease    time.Duration    // how long the entry of a crashed worker stays
	began    time.Time        // when the worker made its first plan
	reserved map[string]Share // all reservations at the last plan
	stableAt time.Time        // when they last changed
}

// workers are the entries of a roster, as one worker sees them.
type workers struct {
	living   []string         // the keys of the workers that have confirmed the roster, in order
	reserved map[string]Share // by key, only for workers with a share
	// pinned is the Count of a worker that has not confirmed, or zero. No other Count can begin before its entry ends.
	pinned int
	mixed  bool // a program up to 0.6.0 takes part
}

// survey reads the entries. roster is the name that divide gives them.
func (p *planner) survey(entries map[string]ticket, roster string) workers {
	w := workers{reserved: make(map[string]Share, len(entries))}
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		r := parseReservation(entries[key].value)
		if r.Count != 0 {
			w.reserved[key] = r.Share
		}
		w.mixed = w.mixed || !strings.HasPrefix(key, reservingPrefix)
		if key == p.key || string(r.Roster) == roster {
			w.living = append(w.living, key)
		} else {
			w.pinned = cmp.Or(w.pinned, r.Count)
		}
	}
	return w
}

// plan returns the next step of the worker for its copy of the entries.
func (p *planner) plan(now time.Time, entries map[string]ticket) splitPlan {
	roster, share, ready := divide(entries, p.key)
	w := p.survey(entries, roster)
	p.began = cmp.Or(p.began, now)
	if !maps.Equal(w.reserved, p.reserved) {
		p.reserved, p.stableAt = w.reserved, now
	}
	var notBefore time.Time
	own := w.reserved[p.key]
	runs := p.running.Count > 0
	switch {
	case w.mixed && (!runs || entries[p.key].value == roster): // the rule of 0.6.0
		return splitPlan{share: share, value: roster, ready: ready}
	case w.mixed && len(w.living) == len(entries): // all have confirmed, so the function stops
		return splitPlan{}
	case w.mixed || (w.pinned != 0 && runs): // the next shares cannot begin yet
		share = p.running
	case w.pinned != 0:
		var leavesGap bool
		share, leavesGap = w.pinnedShare(p.key)
		notBefore = p.stableAt.Add(minEntryDelay)
		// Only another Count closes the gap, and a worker in a crash loop would pin this one for ever. So the worker
		// first outlives the entry of its predecessor.
		provenAt := p.began.Add(p.lease * 3 / 2)
		if leavesGap && own.Count == 0 && provenAt.After(notBefore) {
			notBefore = provenAt
		}
	case own.Count != 0 || len(w.reserved) == 0 || w.isGrowing(): // waiting workers enter together
		share = w.evenShare(p.key)
	case w.isEven():
		share = w.evenShare(p.key)
		notBefore = p.stableAt.Add(min(max(p.stableAt.Sub(p.began), minEntryDelay), maxEntryDelay))
	default: // the workers with a share divide the work first
		share = Share{}
	}
	if share != own && own != anyShare && now.Before(notBefore) {
		return splitPlan{value: reserve(roster, own), again: notBefore}
	}
	ready = share.Count > 0
	for key, other := range w.reserved {
		ready = ready && (key == p.key || !share.overlaps(other))
	}
	return splitPlan{share: share, value: reserve(roster, share), ready: ready}
}

// evenShare returns a worker's share if it divides the work with all workers that have a reservation.
func (w workers) evenShare(key string) Share {
	share := Share{Count: 1}
	for other := range w.reserved {
		if other != key {
			share.Count++
		}
		if other < key {
			share.Rank++
		}
	}
	return share
}

// isGrowing reports whether a worker has entered, and another one has not made way for it yet.
func (w workers) isGrowing() bool {
	for _, share := range w.reserved {
		if share.Count < len(w.reserved) {
			return true
		}
	}
	return false
}

// isEven reports whether the reservations divide all work, so that their shares can begin.
func (w workers) isEven() bool {
	for rank, key := range slices.Sorted(maps.Keys(w.reserved)) {
		if w.reserved[key] != (Share{Rank: rank, Count: len(w.reserved)}) {
			return false
		}
	}
	return true
}

// pinnedShare returns a worker's share while the Count is pinned. Workers without a usable reservation get the vacant
// ranks in order, as far as those suffice. leavesGap reports that the worker gets one while another one stays vacant.
func (w workers) pinnedShare(key string) (share Share, leavesGap bool) {
	holders := map[Share]int{}
	for _, share := range w.reserved {
		holders[share]++
	}
	seekers := slices.DeleteFunc(slices.Clone(w.living), func(worker string) bool {
		share := w.reserved[worker]
		return share.Count > 0 && share.Count == w.pinned && holders[share] == 1
	})
	ahead := slices.Index(seekers, key)
	if ahead < 0 {
		return w.reserved[key], false
	}
	var vacant []Share
	for rank := 0; rank < w.pinned && len(vacant) <= len(seekers); rank++ {
		candidate := Share{Rank: rank, Count: w.pinned}
		if holders[candidate] == 0 {
			vacant = append(vacant, candidate)
		}
	}
	if ahead >= len(vacant) {
		return Share{}, false
	}
	return vacant[ahead], len(vacant) > len(seekers)
}

// divide names the membership in the entries of a split, and returns the share of the member with this key. ready means
// that all members have stopped their functions of other memberships. This is the frozen rule of programs up to 0.6.0.
func divide(entries map[string]ticket, key string) (membership string, share Share, ready bool) {
	members := slices.Sorted(maps.Keys(entries))
	h := sha256.New()
	for _, m := range members {
		fmt.Fprintf(h, "%q", m)
	}
	name, _ := json.Marshal(fmt.Sprintf("%x", h.Sum(nil)[:16])) // JSON, so that "evensong kv list" prints it
	membership = string(name)
	ready = true
	for _, t := range entries {
		ready = ready && t.value == membership
	}
	return membership, Share{Rank: slices.Index(members, key), Count: len(members)}, ready
}
