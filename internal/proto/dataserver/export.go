// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/data"
)

// An export has all entries of a space at one position of the order, except for entries that end with a session. It
// has state machines on request.
// The program asks for one page after the other, and updates continue meanwhile.

const (
	// maxExports is how many programs can export at a time: each keeps entries in memory that updates have replaced.
	maxExports = 4
	// exportTime is how long a program may take until it asks for the next page.
	exportTime = time.Minute
	// exportMost is how long a whole export may take. Until its end, it keeps what updates replace.
	exportMost = time.Hour
	// awayTime without a request means that the program has probably ended. Then another program may take its place.
	awayTime = 5 * time.Second
	// newFormat is the format of an export with times to live or revisions. An older command would lose these.
	newFormat = 2
	// pageBytes bounds a page, because other requests wait meanwhile.
	pageBytes = 256 << 10
)

// export is an export under way.
type export struct {
	from   uint64 // sender of the requests
	space  string
	view   *data.State
	object string // the next entry is of this object or a later one,
	key    string // and has this key or a later one
	lease  int64  // before the first object: the next lease of the store has this ID or a later one
	done   bool
	page   int // the next one
	until  time.Duration
	end    time.Duration

	machines bool // it has the entries of state machines
}

// export answers a request for a page.
func (g *Gateway) export(now time.Duration, r *request) Answer {
	i := slices.IndexFunc(g.exports, func(e *export) bool { return e.from == r.from })
	format, needs := 0, ""
	switch {
	case r.Page > 1:
	case g.state.HasStoreData(r.Space):
		format, needs = newFormat, "keys or leases of etcd's clients"
	case g.state.HasTTL(r.Space):
		format, needs = newFormat, "entries with a time to live"
	}
	if r.Format < format {
		return Answer{Outcome: Refused, Format: format, Text: fmt.Sprintf("the space %q has %s; "+
			`export it with a newer evensong command, or with "format":%d`, r.Space, needs, format)}
	}
	if r.Page <= 1 {
		if i >= 0 { // the program begins anew
			g.exports = slices.Delete(g.exports, i, i+1)
		}
		if len(g.exports) == maxExports && g.exports[0].until-exportTime+awayTime <= now {
			g.exports = g.exports[1:]
		}
		if len(g.exports) == maxExports {
			return Answer{Outcome: Busy, Text: fmt.Sprintf("%d other exports are under way at this daemon; try again later, or at another daemon", maxExports)}
		}
		i = len(g.exports)
		g.exports = append(g.exports, &export{
			from: r.from, space: r.Space, view: g.state.View(r.Space), page: 1, end: now + exportMost, machines: r.Machines,
		})
	}
	if i < 0 || g.exports[i].space != r.Space || g.exports[i].page != max(r.Page, 1) {
		return Answer{Outcome: NotFound, Text: fmt.Sprintf("unknown or expired page; request the pages in order, "+
			"each within %v and all within %v, and start again with page 1", exportTime, exportMost)}
	}
	e := g.exports[i]
	a := Answer{ID: r.ID, Outcome: Done, Version: e.view.At(), More: true, Format: format}
	most := r.most - len(encode(&a)) - 1
	a.Lines = e.read(min(most, pageBytes))
	if len(a.Lines) > most {
		a = Answer{Outcome: TooLarge, Text: fmt.Sprintf("an entry has %d bytes, more than this answer can carry; use the Evensong protocol", len(a.Lines))}
		e.done = true
	}
	g.exports = slices.Delete(g.exports, i, i+1)
	a.More = !e.done
	if a.More {
		e.page++
		e.until = min(now+exportTime, e.end)
		g.exports = append(g.exports, e) // the one that waits longest is the first
	}
	return a
}

// read gives the next lines: at least one, and others if all have at most so many bytes.
func (e *export) read(most int) (lines []byte) {
	e.done = true
	add := func(l Line) bool {
		n := len(lines)
		lines = l.Append(lines)
		if n > 0 && len(lines) > most {
			lines, e.key, e.done = lines[:n], l.Key, false
		}
		return e.done
	}
	hasStore := e.view.HasStoreData(e.space)
	if hasStore && e.page == 1 {
		add(Line{StoreFields: StoreFields{Revision: e.view.Store().Revision()}})
	}
	if hasStore && e.object == "" {
		e.view.ScanLeases(e.lease, func(l data.LeaseInfo) bool {
			e.lease = l.ID
			return add(LeaseLine(l))
		})
	}
	if !e.done {
		return lines
	}
	e.view.Objects(e.space, e.object, func(object string) bool {
		if object != e.object {
			e.object, e.key = object, ""
		}
		switch kind := e.view.Kind(e.space, object); {
		case kind == data.Counter:
			value, _ := e.view.Value(e.space, object, "")
			add(Line{Counter: object, Count: int64(binary.BigEndian.Uint64(value))})
		case hasStore && object == data.StoreMap:
			e.view.ScanStore(e.key, func(k data.StoredKey) bool { return add(KeyLine(&k)) })
		case kind == data.Map || e.machines:
			e.view.ScanLasting(e.space, object, e.key, func(key, value []byte, _ uint64) bool {
				ttl := e.view.TTL(e.space, object, string(key))
				return add(Line{Map: object, Key: string(key), Value: value, Machine: kind == data.Log, TTL: ttl})
			})
		}
		return e.done
	})
	return lines
}
