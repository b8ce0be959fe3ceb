// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"runtime"
	"strconv"
	"time"

	"evensong/bench/run"
	"evensong/replicated"
)

// ask compares a search by two programs with one by a single program. Both have the same state.
func (b *bench) ask(ctx context.Context, c *cluster) error {
	if _, err := c.startPrograms(ctx, "searcher"); err != nil {
		return err
	}
	// Each program gets a core of its own, as on hosts of their own. The kernel starts both on one core at times, where
	// the daemons that woke them were, and takes up to 40 ms to part them.
	for i, p := range c.Programs {
		core := strconv.Itoa(i % runtime.NumCPU())
		if err := run.Command(ctx, "", "taskset", "-a", "-c", "-p", core, strconv.Itoa(p.PID())); err != nil {
			return fmt.Errorf("ask: give each program a core: %w", err)
		}
	}
	b.Say("ask: making %s texts", run.Number(float64(b.o.texts)))
	for i, programs := range [][]*run.Child{c.Programs[:1], c.Programs} {
		for _, p := range programs { // the first one makes the texts
			if _, err := p.Ask(ctx, fmt.Sprintf("open %d %d", i, b.o.texts)); err != nil {
				return err
			}
		}
	}
	var took [2][]float64
	for round := range b.o.pairs {
		b.Say("ask: round %d of %d", round+1, b.o.pairs)
		for i := range took {
			ms, err := run.Reports[float64](ctx, c.Programs[:1], fmt.Sprintf("ask %d %d", i, round))
			if err != nil {
				return err
			}
			took[i] = append(took[i], ms...)
		}
	}
	b.r.Add(fmt.Sprintf("search %s texts: one program", run.Number(float64(b.o.texts))), "ms", "", took[0]...)
	b.r.Add("... two programs", "ms", "", took[1]...)
	b.r.Add("... speed-up", "times", ">1.7", run.Ratios(took[0], took[1])...)
	return nil
}

// texts is a state machine with many small texts.
type texts struct{ All [][16]byte }

// Apply adds n random texts.
func (t *texts) Apply(at replicated.Moment, n int) int {
	for range n {
		var text [16]byte
		for i := range text {
			text[i] = 'a' + byte(at.Rand.Uint32()%26)
		}
		t.All = append(t.All, text)
	}
	return len(t.All)
}

// Answer counts the texts in the share that contain a word.
func (t *texts) Answer(share replicated.Share, word string) int {
	n, w := 0, []byte(word)
	from, to := share.Range(len(t.All))
	for i := from; i < to; i++ {
		if bytes.Contains(t.All[i][:], w) {
			n++
		}
	}
	return n
}

// runSearcher is the role "searcher": a process with copies of state machines. Commands:
//
//	open NUMBER TEXTS   open a state machine, and make the texts if it has none
//	ask NUMBER ROUND    search its texts, and answer with the milliseconds
func runSearcher(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	s, err := replicated.Open(ctx, args[0], space)
	if err != nil {
		return err
	}
	defer s.Close()
	machines := map[string]*replicated.Object[*texts, int, int]{}
	return run.Answer(in, out, func(words []string) (string, error) {
		if len(words) != 3 {
			return "", fmt.Errorf("unknown command %q", words)
		}
		name := words[1]
		n, err := strconv.Atoi(words[2])
		if err != nil {
			return "", err
		}
		if words[0] == "ask" {
			start := time.Now()
			_, err := replicated.Ask(ctx, machines[name], string(rune('a'+n%26))+"ev")
			return fmt.Sprint(float64(time.Since(start)) / 1e6), err
		}
		m, err := replicated.OpenMachine(ctx, s, "texts"+name, func() *texts { return &texts{} })
		if err != nil {
			return "", err
		}
		machines[name] = m
		have := 0
		m.Peek(func(t *texts) { have = len(t.All) })
		if have == 0 {
			_, err = m.Do(ctx, n)
		}
		return "open", err
	})
}
