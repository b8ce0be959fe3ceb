// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// applyForeseen applies an update. The error names a change that the forecast has missed.
func applyForeseen(f *update.Forecast, s *State, encoded []byte) (Applied, error) {
	targets, isBounded := f.Targets(encoded)
	a := s.Apply(encoded)
	// An empty object or key needs a target for all of them.
	isForeseen := func(space, object string, key []byte) bool {
		return !isBounded || slices.ContainsFunc(targets, func(t update.Target) bool {
			hasObject := len(t.Object) == 0 || string(t.Object) == object
			return string(t.Space) == space && hasObject && (len(t.Key) == 0 || string(t.Key) == string(key))
		})
	}
	for _, c := range a.Changes {
		if c.End != nil {
			c.Key = nil
		}
		if !isForeseen(c.Space, c.Object, c.Key) {
			return a, fmt.Errorf("DATA-10: the targets %q lack the change %+v", targets, c)
		}
	}
	if r := a.Unlisted; r != nil && !isForeseen(r.Space, r.Object, nil) {
		return a, fmt.Errorf("DATA-10: the targets %q lack the range %+v", targets, r)
	}
	return a, nil
}

func (w *modelTest) apply(update []byte) (a Applied) {
	a, w.missed = applyForeseen(&w.forecast, w.s, update)
	return a
}

// A client sends any numbers, and forecasts begin anywhere. They foresee each end of its session.
func TestForecastOfNumbers(t *testing.T) {
	ends := 0
	for seed := range testseed.Of(t, 200, 2000) {
		r := rand.New(rand.NewPCG(seed, 1))
		s := newWithRules(Rules)
		c := enter(s, 7)
		c.transact(nil, putEphemeral("m", "e"))
		var f update.Forecast
		for range 30 {
			switch r.IntN(10) {
			case 0:
				f = update.Forecast{}
			case 1:
				c.Number = r.Uint64N(c.Number + 3)
			case 2, 3, 4:
				c.Confirmed = r.Uint64N(c.Number + 1)
			}
			a, err := applyForeseen(&f, s, c.next("m").AppendDelete(nil, "k"))
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			ends += len(a.Changes)
		}
	}
	if testseed.Several() && ends == 0 {
		t.Error("no session has ended")
	}
}

// A client with many operations under way disturbs all readers only at first, and when its session ends.
func TestForecastOfOpenOperations(t *testing.T) {
	s := New(1000)
	c := enter(s, 7)
	c.transact(nil, putEphemeral("m", "e"))
	for range 10 {
		s.Apply(c.next("m").AppendDelete(nil, "k"))
	}
	var f, checked update.Forecast
	unbounded := 0
	for i := range 100 + update.MaxOpen {
		if i < 100 {
			c.Confirmed = c.Number - 5
		}
		encoded := c.next("m").AppendDelete(nil, "k")
		if _, isBounded := f.Targets(encoded); !isBounded {
			unbounded++
		}
		a, err := applyForeseen(&checked, s, encoded)
		if err != nil {
			t.Fatal(err)
		}
		if a.Answer.Outcome == update.Gone {
			if unbounded != 7 || len(a.Changes) != 1 {
				t.Errorf("%d operations may change anything; the last one has the changes %v", unbounded, a.Changes)
			}
			return
		}
	}
	t.Error("the session has not ended")
}

// The numbers of operations prove nothing before the registration, or with rules 1.
func TestForecastOfOldNumbers(t *testing.T) {
	for name, register := range map[string]uint64{"upgrade": 1001, "registration": 1004} {
		client := registrationOf(7, register)
		cancel := func(number, confirmed uint64) []byte {
			o := update.Operation{Client: client, Number: number, Confirmed: confirmed, Space: "main", Object: "m"}
			return o.AppendCancel(nil)
		}
		first := update.Operation{Client: client, Number: 1, Space: "main"}
		put := first.AppendTransact(nil, nil, []update.Write{putEphemeral("m", "e")})
		updates := [][]byte{update.AppendRegister(nil, 7), put, cancel(6, 5), update.AppendRules(nil, 2), cancel(7, 5)}
		if name == "registration" {
			updates = [][]byte{update.AppendRules(nil, 2), cancel(1, 0), cancel(2, 0), update.AppendRegister(nil, 7), put, cancel(3, 2)}
		}
		s := New(1000)
		var f update.Forecast
		for i, update := range updates {
			a, err := applyForeseen(&f, s, update)
			if err != nil || (i == len(updates)-1 && len(a.Changes) != 1) {
				t.Errorf("%s: update %d has the changes %v: %v", name, i, a.Changes, err)
			}
		}
	}
}

func FuzzForecast(f *testing.F) {
	o := update.Operation{Client: registrationOf(7, 1002), Number: 1, Space: "main"}
	f.Add(o.AppendTransact(nil, []update.Check{{Kind: update.Map, Object: "m", Key: "k", Version: 0}},
		[]update.Write{{Do: update.WritePut, Kind: update.Map, Object: "m", Key: "k"}}))
	f.Fuzz(func(t *testing.T, encoded []byte) {
		s := newWithRules(Rules)
		if enter(s, 7).Client != o.Client {
			t.Fatal("the seed names no client")
		}
		if _, err := applyForeseen(&update.Forecast{}, s, encoded); err != nil {
			t.Error(err)
		}
	})
}
