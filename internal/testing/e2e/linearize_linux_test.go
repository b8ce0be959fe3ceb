// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// entry is the effect of one call on an entry of a map. A read changes nothing: keep is 1, add is 0.
type entry struct {
	keep, add int64
	after     int64 // the value that the call returned; -1: none
}

// change is the value that the call makes of x.
func (e entry) change(x int64) int64 { return (e.keep*x + e.add) % math.MaxInt32 }

// entries is the model of one entry.
var entries = porcupine.Model{
	Init: func() any { return int64(0) },
	Step: func(state, input, _ any) (bool, any) {
		e := input.(entry)
		x := e.change(state.(int64))
		return e.after < 0 || e.after == x, x
	},
}

// linearize gives the verdict of the entries model. Unanswered calls must return at math.MaxInt64. A plain search tries
// all their permutations. This one begins with the orders in which few of them take effect in a row.
func linearize(calls []porcupine.Operation) porcupine.CheckResult {
	answered := 0
	for _, call := range calls {
		if call.Input.(entry).after >= 0 {
			answered++
		}
	}
	deadline := time.Now().Add(time.Minute)
	for longest := range len(calls) - answered + 1 {
		limit := max(time.Until(deadline), 1) // zero would mean no limit
		result := porcupine.CheckOperationsTimeout(boundedEntries(answered, longest), calls, limit)
		if result != porcupine.Illegal {
			return result
		}
	}
	return porcupine.Illegal
}

// boundedEntries restricts the entries model until the last answered call. At most longest unanswered writes follow
// each other, and no put overwrites one. No call observes that write, so it can just as well come at the end.
func boundedEntries(answered, longest int) porcupine.Model {
	type progress struct {
		value    any
		answered int
		inRow    int // unanswered writes since the last answered call
	}
	return porcupine.Model{
		Init: func() any { return progress{value: entries.Init()} },
		Step: func(state, input, output any) (bool, any) {
			p := state.(progress)
			if p.answered == answered {
				return true, p
			}
			e := input.(entry)
			isLegal, value := entries.Step(p.value, e, output)
			hidesWrite := e.keep == 0 && p.inRow > 0
			if !isLegal || hidesWrite {
				return false, p
			}
			if e.after < 0 {
				return p.inRow < longest, progress{value, p.answered, p.inRow + 1}
			}
			return true, progress{value, p.answered + 1, 0}
		},
	}
}

func unanswered(e entry, begin int64) porcupine.Operation {
	e.after = -1
	return porcupine.Operation{Input: e, Call: begin, Return: math.MaxInt64}
}

func TestLinearizeManyUnanswered(t *testing.T) {
	calls := []porcupine.Operation{unanswered(entry{keep: 0, add: 1}, 0)}
	for i := range int64(20) {
		calls = append(calls, unanswered(entry{keep: 31, add: 100 + i}, 1+i))
	}
	calls = append(calls, porcupine.Operation{Input: entry{keep: 1, after: 31 + 119}, Call: 30, Return: 31})
	if result := linearize(calls); result != porcupine.Ok {
		t.Errorf("a read of the first and the last write: %s", result)
	}
}

// The histories lose some writes. That is legal for an unanswered write, and a planted bug for an answered one.
func TestLinearizeAgreesWithPlainSearch(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	verdicts := map[porcupine.CheckResult]int{}
	for range 1000 {
		var calls []porcupine.Operation
		var value int64
		for i := range int64(7) {
			e := []entry{{keep: 1}, {keep: 0, add: i + 1}, {keep: 31, add: i + 1}}[r.IntN(3)]
			e.after = e.change(value)
			if r.IntN(3) > 0 {
				value = e.after
			}
			call := porcupine.Operation{Input: e, Call: 2*i - r.Int64N(3), Return: 2*i + 1}
			if r.IntN(2) == 0 {
				call = unanswered(e, call.Call)
			}
			calls = append(calls, call)
		}
		want := porcupine.CheckOperationsTimeout(entries, calls, 0)
		if got := linearize(calls); got != want {
			t.Fatalf("got %s, want %s for %+v", got, want, calls)
		}
		verdicts[want]++
	}
	if verdicts[porcupine.Ok] < 100 || verdicts[porcupine.Illegal] < 100 {
		t.Errorf("one verdict is too rare: %v", verdicts)
	}
}
