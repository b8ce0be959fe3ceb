// SPDX-License-Identifier: Apache-2.0

package check

import "slices"

// graph is a directed graph over small integers. It is built once, to find out whether it is acyclic, or else to find a
// short cycle. It grows by a slice append per edge because there are about as many edges as records.
type graph struct {
	nodes int
	edges []edge
}

// edge says that from comes before to; rec is the record that proves it.
type edge struct{ from, to, rec int32 }

func (g *graph) add(from, to int, rec int32) {
	g.edges = append(g.edges, edge{int32(from), int32(to), rec})
}

// maxCycleStarts bounds the search for the shortest cycle, the only part that is not linear.
const maxCycleStarts = 256

// cycle is a shortest cycle among those through the first maxCycleStarts suspicious nodes, as its edges in order; nil
// if the graph is acyclic.
func (g *graph) cycle() []edge {
	out, in := make([][]int32, g.nodes), make([]int32, g.nodes) // the outgoing edges, and the number of incoming ones
	for i, e := range g.edges {
		out[e.from] = append(out[e.from], int32(i))
		in[e.to]++
	}
	queue := make([]int32, 0, g.nodes)
	for v := range g.nodes {
		if in[v] == 0 {
			queue = append(queue, int32(v))
		}
	}
	for i := 0; i < len(queue); i++ {
		v := queue[i]
		for _, ei := range out[v] {
			w := g.edges[ei].to
			if in[w]--; in[w] == 0 {
				queue = append(queue, w)
			}
		}
	}
	if len(queue) == g.nodes {
		return nil
	}
	g.trim(in)
	// The remaining nodes (in > 0) are cycles and paths between them. Search breadth first from each node back to
	// itself.
	var best []edge
	via := make([]int32, g.nodes)
	seen := make([]int32, g.nodes)
	starts := int32(0)
	for v := range g.nodes {
		if in[v] == 0 {
			continue
		}
		if starts++; starts > maxCycleStarts && best != nil {
			break
		}
		queue = append(queue[:0], int32(v))
		found := int32(-1)
		for i := 0; i < len(queue) && found < 0; i++ {
			u := queue[i]
			for _, ei := range out[u] {
				w := g.edges[ei].to
				if int(w) == v {
					found = ei
					break
				}
				if in[w] > 0 && seen[w] != starts {
					seen[w], via[w] = starts, ei
					queue = append(queue, w)
				}
			}
		}
		if found < 0 {
			continue
		}
		path := []edge{g.edges[found]}
		for int(path[len(path)-1].from) != v {
			path = append(path, g.edges[via[path[len(path)-1].from]])
		}
		if best == nil || len(path) < len(best) {
			best = path
		}
		if len(best) <= 2 {
			break
		}
	}
	slices.Reverse(best)
	return best
}

// trim sets in to zero for the nodes that cannot reach a cycle, so that the search starts on cycles.
func (g *graph) trim(in []int32) {
	outdeg := make([]int32, g.nodes)
	back := make([][]int32, g.nodes)
	for _, e := range g.edges {
		if in[e.from] > 0 && in[e.to] > 0 {
			outdeg[e.from]++
			back[e.to] = append(back[e.to], e.from)
		}
	}
	var queue []int32
	for v := range g.nodes {
		if in[v] > 0 && outdeg[v] == 0 {
			queue = append(queue, int32(v))
		}
	}
	for len(queue) > 0 {
		v := queue[len(queue)-1]
		queue = queue[:len(queue)-1]
		in[v] = 0
		for _, u := range back[v] {
			if outdeg[u]--; outdeg[u] == 0 && in[u] > 0 {
				queue = append(queue, u)
			}
		}
	}
}
