// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/shares"
)

// A list that asks for a snapshot has all its pages from one view of the state, as an export has. Its answers name the
// snapshot, so a connection can have several, and HTTP needs no connection. The name gives no right: each page is
// checked like any other read.

// maxLists is how many lists can have a snapshot at a time. The view of a map costs little until updates replace its
// entries. The view of a space copies each of its maps' headers, so only maxExports lists can have one.
const maxLists = 256

// listSnapshot is the snapshot of a list that has further pages.
type listSnapshot struct {
	name          string
	view          *data.State
	space, object string // object is empty in the list of a space
	until, end    time.Duration
}

// firstPage answers a list that asks for a new snapshot. It keeps one only if further pages follow.
func (g *Gateway) firstPage(now time.Duration, r *jsonRequest) datajson.Answer {
	// With the position in the name, a page cannot come from another moment at another daemon, or after a restart.
	name := fmt.Sprintf("%x-%x-%x", g.state.Epoch(), g.state.At(), g.listsBegun)
	a := r.readPage(g.state, name)
	if !a.More {
		return a
	}
	hasRoom := g.makeRoomForList(now, r.Map == "")
	if !hasRoom {
		return datajson.Answer{Outcome: datajson.Busy, Text: "too many long lists are under way at this daemon; " +
			"try again later, or at another daemon"}
	}
	l := &listSnapshot{name: name, space: r.Space, object: r.Map}
	l.until, l.end = now+exportTime, now+exportLimit(g.state.Size(r.Space))
	l.view = g.state.ViewOf(r.Space, r.Map)
	g.listsBegun++
	g.lists = append(g.lists, l)
	return a
}

// nextPage answers a list from the snapshot that it names. The last page ends the snapshot.
func (g *Gateway) nextPage(now time.Duration, r *jsonRequest) datajson.Answer {
	i := slices.IndexFunc(g.lists, func(l *listSnapshot) bool {
		return l.name == r.Snapshot && l.space == r.Space && l.object == r.Map
	})
	if i < 0 {
		return datajson.Answer{Outcome: datajson.NotFound, Text: fmt.Sprintf("the snapshot of this list has ended, "+
			"because a page was not requested within %v, the daemon has changed, or it was short of memory; "+
			"list again from the start", exportTime)}
	}
	l := g.lists[i]
	g.lists = slices.Delete(g.lists, i, i+1)
	a := r.readPage(l.view, l.name)
	if a.More {
		l.until = min(now+exportTime, l.end)
		g.lists = append(g.lists, l) // the one that waits longest is the first
	}
	return a
}

// readPage returns a page of a list. If others follow, it has the name of their snapshot.
func (r *jsonRequest) readPage(s *data.State, snapshot string) datajson.Answer {
	a := r.Read(s, r.sender.Most-len(`,"snapshot":""`)-len(snapshot))
	if a.More {
		a.Snapshot = snapshot
	}
	return a
}

// makeRoomForList reports whether another list can have a snapshot. It may end one whose program seems to be away.
func (g *Gateway) makeRoomForList(now time.Duration, isOfSpace bool) bool {
	rivals := slices.DeleteFunc(slices.Clone(g.lists), func(l *listSnapshot) bool { return l.object != "" })
	if !isOfSpace || len(rivals) < maxExports {
		if len(g.lists) < maxLists {
			return true
		}
		rivals = g.lists
	}
	oldest := rivals[0]
	if oldest.until-exportTime+awayTime > now {
		return false
	}
	g.lists = slices.DeleteFunc(g.lists, func(l *listSnapshot) bool { return l == oldest })
	return true
}

// endCostlyLists ends snapshots until the others together keep no more old data than one export may.
func (g *Gateway) endCostlyLists() {
	room := shares.Export.Of(g.memory)
	g.lists = slices.DeleteFunc(g.lists, func(l *listSnapshot) bool {
		cost := int64(g.state.Replaced(l.view))
		if cost > room {
			return true
		}
		room -= cost
		return false
	})
}
