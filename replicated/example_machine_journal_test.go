// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"encoding/gob"
	"fmt"
	"io"
	"log"
	"time"

	"evensong/replicated"
)

// Journal is a state machine with its own format of snapshots. So its fields need not be exported.
type Journal struct{ lines []string }

// Apply adds a line, with the time of its sender.
func (j *Journal) Apply(at replicated.Moment, line string) int {
	j.lines = append(j.lines, at.Time.Format(time.DateOnly)+" "+line)
	return len(j.lines)
}

// Freeze returns at once. Its result writes the state as it was, beside later calls of Apply.
func (j *Journal) Freeze() func(io.Writer) error {
	lines := j.lines // Apply only appends, so these lines never change
	return func(w io.Writer) error { return gob.NewEncoder(w).Encode(lines) }
}

// Restore replaces the state.
func (j *Journal) Restore(r io.Reader) error { return gob.NewDecoder(r).Decode(&j.lines) }

// Write snapshots in your own format.
func ExampleMachine() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "demo")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()

	journal, err := replicated.OpenMachine(ctx, s, "journal", func() *Journal { return &Journal{} })
	if err != nil {
		log.Fatal(err)
	}
	journal.Do(ctx, "opened the shop")
	fmt.Println(journal.Do(ctx, "sold an apple"))
	// Output: 2 <nil>
}
