// SPDX-License-Identifier: Apache-2.0

//go:build js && wasm

// Wasm runs a demo of package sim in a browser. It adds an object "evensong" to the page, whose functions answer in
// JSON.
package main

import (
	"encoding/json"
	"errors"
	"strconv"
	"syscall/js"
	"time"

	"evensong/internal/sim"
)

// answer is the result of each function.
type answer struct {
	Error   string       `json:"error,omitempty"`
	Scene   *sim.Scene   `json:"scene,omitempty"`
	Actions string       `json:"actions"` // all of the history, including future ones
	Moments []sim.Moment `json:"moments,omitempty"`
}

var demo *sim.Demo

func main() {
	js.Global().Set("evensong", map[string]any{
		// moments(): histories to begin with
		"moments": function(func([]js.Value) (answer, error) { return answer{Moments: sim.Moments()}, nil }),
		// open(seed, actions): begin a history
		"open": function(func(args []js.Value) (answer, error) {
			seed, err := strconv.ParseUint(args[0].String(), 10, 64)
			if err != nil {
				return answer{}, errors.New("its seed must be a whole number, such as 1")
			}
			actions, err := sim.ParseActions(args[1].String())
			if err != nil {
				return answer{}, err
			}
			if demo, err = sim.NewDemo(seed, actions); err != nil {
				return answer{}, err
			}
			return look(), nil
		}),
		// advance(microseconds): continue to this time
		"advance": function(func(args []js.Value) (answer, error) {
			demo.Advance(time.Duration(args[0].Float()) * time.Microsecond)
			return look(), nil
		}),
		// act(action): perform an action at the present time
		"act": function(func(args []js.Value) (answer, error) {
			if _, err := demo.Do(args[0].String()); err != nil {
				return answer{}, err
			}
			return look(), nil
		}),
	})
	select {}
}

func look() answer {
	s := demo.Scene()
	return answer{Scene: &s, Actions: sim.ActionsText(demo.Actions())}
}

func function(f func(args []js.Value) (answer, error)) js.Func {
	return js.FuncOf(func(_ js.Value, args []js.Value) any {
		a, err := f(args)
		if err != nil {
			a.Error = err.Error()
		}
		text, err := json.Marshal(a)
		if err != nil {
			panic(err) // all types are ours
		}
		return string(text)
	})
}
