// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// extent returns the bytes that a node covers. The spare capacity of a slice counts, because append writes there.
func (n *node) extent() uintptr {
	switch n.plan.kind {
	case reflect.Map:
		return 1
	case reflect.Slice:
		return uintptr(n.value.Cap()) * n.plan.t.Elem().Size()
	default:
		return n.plan.elem.t.Size()
	}
}

// A span is the memory of a node.
type span struct {
	start uintptr
	*node
}

// findOverlaps marks the nodes that have memory in common, and returns them in connected groups.
func (g *graph) findOverlaps() (groups [][]span) {
	spans := make([]span, 0, len(g.nodes))
	for _, n := range g.nodes {
		if n.extent() > 0 {
			spans = append(spans, span{n.value.Pointer(), n})
		}
	}
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	for len(spans) > 0 {
		count := 0
		for end := spans[0].start + 1; count < len(spans) && spans[count].start < end; count++ {
			end = max(end, spans[count].start+spans[count].extent())
		}
		if count > 1 {
			groups = append(groups, spans[:count])
			g.markOverlap(spans[:count])
		}
		spans = spans[count:]
	}
	return groups
}

func (g *graph) markOverlap(group []span) {
	lists := 0
	for _, s := range group {
		if s.plan.kind == reflect.Slice {
			lists++
		}
	}
	for _, s := range group {
		s.overlaps = true
		s.isCut = lists > 1 // otherwise each part of a buffer would be restored with the capacity of the rest
		g.record(s.node)
	}
}

// unrecorded returns the losses of a state, with the groups that a table cannot join again. It can join a group if all
// nodes but one have an anchor.
func (g *graph) unrecorded(groups [][]span) []string {
	for _, group := range groups {
		var titles []string
		for _, s := range group {
			if !s.isAnchored {
				titles = append(titles, s.member.String())
			}
		}
		if len(titles) > 1 {
			slices.Sort(titles)
			fields := strings.Join(slices.Compact(titles), " and ")
			g.losses["values in "+fields+" overlap in memory, but a snapshot restores them separately; "+
				"copy them, for example with slices.Clone"] = true
		}
	}
	return append(slices.Sorted(maps.Keys(g.losses)), g.warnings...)
}
