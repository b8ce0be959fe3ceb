// SPDX-License-Identifier: Apache-2.0

package testlinear

import (
	"cmp"
	"slices"

	"github.com/anishathalye/porcupine"

	"evensong/internal/proto/update"
)

// arrange returns the only order of calls that can explain the answers, and ranks them. The updates are in the order of
// the log. Each read comes as early as possible: after the calls that ended before it began, at the first place with
// its answer.
func arrange(m porcupine.Model, calls []*call) []*call {
	states := []any{m.Init()}
	var order, reads []*call
	for _, c := range slices.SortedFunc(slices.Values(calls), func(a, b *call) int {
		return cmp.Or(cmp.Compare(a.place, b.place), cmp.Compare(a.begin, b.begin))
	}) {
		if c.place == 0 {
			reads = append(reads, c)
			continue
		}
		_, next := m.Step(states[len(states)-1], c, nil)
		states, order = append(states, next), append(order, c)
		c.rank = len(order)
	}
	for i, c := range reads {
		c.rank = 0 // the rank of the update before it
		for _, o := range slices.Concat(order, reads[:i]) {
			if o.until() < c.begin {
				c.rank = max(c.rank, o.rank)
			}
		}
		for k := c.rank; k < len(states); k++ {
			if ok, _ := m.Step(states[k], c, nil); ok {
				c.rank = k
				break
			}
		}
	}
	order = append(order, reads...)
	// An update comes before its reads.
	slices.SortStableFunc(order, func(a, b *call) int { return cmp.Compare(a.rank, b.rank) })
	for i, c := range order {
		c.rank = i + 1
	}
	return order
}

// ranked is a state after so many calls.
type ranked struct {
	rank  int
	state any
}

// inOrder is a model whose calls take effect only in the order of their ranks.
func inOrder(m porcupine.Model) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return ranked{0, m.Init()} },
		Step: func(state, input, _ any) (ok bool, next any) {
			now, c := state.(ranked), input.(*call)
			if c.rank != now.rank+1 {
				return false, now
			}
			ok, now.state = m.Step(now.state, input, nil)
			now.rank = c.rank
			return ok, now
		},
	}
}

// counter is the model of a counter. Each addition has its own bit, so a sum shows the additions in it.
var counter = porcupine.Model{
	Init: func() any { return int64(0) },
	Step: func(state, input, _ any) (bool, any) {
		sum, c := state.(int64), input.(*call)
		if c.verb == add {
			sum += c.delta
		}
		if c.verb == replace {
			sum = c.sum
		}
		return c.outcome == 0 || c.sum == sum, sum
	},
}

// entry is the model of a key of a map.
var entry = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		now, c := state.(string), input.(*call)
		switch c.verb {
		case readKey:
			return now == c.got, now
		case putIf, removeIf:
			if fits := now == c.old; c.outcome != 0 && fits != (c.outcome == update.Done) {
				return false, now
			} else if !fits {
				return true, now
			}
		default:
		}
		return true, c.value
	},
}

// contents is the state of the whole data.
type contents struct {
	values values
	sum    int64
}

// everything is the model of the whole data.
var everything = porcupine.Model{
	Init: func() any { return contents{} },
	Step: func(state, input, _ any) (ok bool, next any) {
		now, c := state.(contents), input.(*call)
		switch {
		case c.verb == readAll:
			return now == contents{c.all, c.sum}, now
		case c.verb == replace:
			return true, contents{c.all, c.sum}
		case c.verb == transact:
			if fits := now.values == c.all; c.outcome != 0 && fits != (c.outcome == update.Done) {
				return false, now
			} else if fits {
				now = contents{values{c.value, c.value}, now.sum + c.delta}
			}
			return true, now
		case c.key == "":
			ok, next = counter.Step(now.sum, input, nil)
			now.sum = next.(int64)
		default:
			i := slices.Index(keys[:], c.key)
			ok, next = entry.Step(now.values[i], input, nil)
			now.values[i] = next.(string)
		}
		return ok, now
	},
}
