// SPDX-License-Identifier: Apache-2.0

// Odd has a state machine that plain JSON cannot restore, with the client of the source tree in which it is built.
//
//	odd ADDRESS json|custom|freeze
//
// Each line of input is an operation. The program prints its result, or an error, in quotes.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"strings"
	"sync"

	"evensong/replicated"
)

type job struct{ Runs int }

type state struct {
	Queue  []*job
	ByName map[string]*job
	Title  string
	Mean   float64
	Count  int
}

func (s *state) Apply(_ replicated.Moment, operation string) any {
	switch operation {
	case "share":
		s.Queue = []*job{{}}
		s.ByName = map[string]*job{"a": s.Queue[0]}
	case "run":
		s.Queue[0].Runs++
		return s.ByName["a"].Runs
	case "cut":
		s.Title = "café"[:4]
		return s.Title
	case "nan":
		s.Mean = math.NaN()
	case "refuse":
		return errors.New("refused")
	case "wrap":
		return fmt.Errorf("wrapped: %w", io.EOF)
	case "infinite":
		return math.Inf(1)
	case "count":
		s.Count++
		return s.Count
	case "show":
		return fmt.Sprintf("%+q %v", s.Title, s.Mean)
	}
	return "done"
}

// custom and freezer are later forms of state. They have the same fields, so a release cannot tell them apart.
type (
	custom  state
	freezer state
)

func (c *custom) Apply(at replicated.Moment, op string) any { return (*state)(c).Apply(at, op) }
func (c *custom) Snapshot(w io.Writer) error                { return json.NewEncoder(w).Encode(c) }
func (c *custom) Restore(r io.Reader) error                 { return json.NewDecoder(r).Decode(c) }

func (f *freezer) Apply(at replicated.Moment, op string) any { return (*state)(f).Apply(at, op) }
func (f *freezer) Restore(r io.Reader) error                 { return json.NewDecoder(r).Decode(f) }

// Freeze writes other bytes than the other forms do.
func (f *freezer) Freeze() func(io.Writer) error {
	b, failure := json.MarshalIndent(f, "", " ")
	return func(w io.Writer) error {
		_, err := w.Write(b)
		return errors.Join(failure, err)
	}
}

type machine interface {
	Do(context.Context, string) (any, error)
}

func open(ctx context.Context, s *replicated.Space) (machine, error) {
	switch os.Args[2] {
	case "custom":
		return replicated.OpenMachine(ctx, s, "m", func() *custom { return &custom{} })
	case "freeze":
		return replicated.OpenMachine(ctx, s, "m", func() *freezer { return &freezer{} })
	}
	return replicated.OpenMachine(ctx, s, "m", func() *state { return &state{} })
}

func main() {
	ctx := context.Background()
	s, err := replicated.Open(ctx, os.Args[1], "mixed")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	m, err := open(ctx, s)
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		if err != nil {
			fmt.Printf("%q\n", "open: "+err.Error())
			continue
		}
		fmt.Printf("%q\n", do(ctx, m, in.Text()))
	}
}

func do(ctx context.Context, m machine, operation string) string {
	if operation == "pad" { // two of these begin a snapshot
		operation = strings.Repeat("x", 530_000)
	}
	if operation == "crowd" { // 100 concurrent callers count, and then this one
		var callers sync.WaitGroup
		for range 100 {
			callers.Go(func() { do(ctx, m, "count") })
		}
		callers.Wait()
		operation = "count"
	}
	result, err := m.Do(ctx, operation)
	if err != nil {
		return "error: " + err.Error()
	}
	return fmt.Sprint(result)
}
