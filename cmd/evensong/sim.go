// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"evensong/internal/cli"
	"evensong/internal/sim"
)

// newSimCommand is "evensong sim": clusters in virtual time, from seeds.
func newSimCommand() *cobra.Command {
	b := sim.Batch{Seed: 1, Schedules: 100, Workers: runtime.GOMAXPROCS(0)}
	var output, history string
	var names, lines []string
	for _, p := range sim.Profiles() {
		names = append(names, p.Name)
		lines = append(lines, fmt.Sprintf("  %-10s %s", p.Name, p.Text))
	}
	c := &cobra.Command{
		Use:   "sim",
		Short: "Test the protocols in simulated clusters with faults",
		Long: `Test the protocols: run deterministic simulations of clusters with clients and faults in virtual time,
and check every guarantee.

A schedule is one simulated run. Its seed determines all work, faults and delays. Schedules have consecutive seeds, and the
report of a failure has the command that reproduces it.

To watch a simulated cluster in a browser, open the simulator's page, whose address "evensong dev" prints. Its links
have seeds of their own, which this command does not reproduce.

Profiles:
` + strings.Join(lines, "\n"),
		Example: `  evensong sim --schedules 1000
  evensong sim --seed 4711 --schedules 1 --history history.txt`,
		Args: arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !slices.Contains(names, b.Profile) {
				return usage(fmt.Errorf("--profile %s: use %s", b.Profile, strings.Join(names, ", ")))
			}
			if history != "" && b.Schedules != 1 {
				return usage(fmt.Errorf("--history needs --schedules 1"))
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), terminationSignals...)
			defer stop()
			return runSim(ctx, cmd, b, output, history)
		},
	}
	f := c.Flags()
	f.Uint64Var(&b.Seed, "seed", b.Seed, "`SEED` of the first schedule")
	f.IntVar(&b.Schedules, "schedules", b.Schedules, "run `N` schedules")
	f.StringVar(&b.Profile, "profile", sim.Profiles()[0].Name, "`PROFILE` of the faults, from the list above")
	f.IntVarP(&b.Workers, "jobs", "j", b.Workers, "run `N` schedules in parallel")
	completeWords(c, "profile", names...)
	f.StringVar(&history, "history", "", "write all events to this `FILE`, one per line; needs --schedules 1")
	bindOutput(c, &output)
	return c
}

func runSim(ctx context.Context, cmd *cobra.Command, b sim.Batch, output, history string) error {
	var writeErr error
	hash := ""
	b.Each = func(r *sim.Result) {
		if b.Schedules == 1 {
			hash = sim.Hash(r.History)
		}
		if history != "" {
			writeErr = writeHistory(history, r)
		}
	}
	if e := cmd.ErrOrStderr(); output == "table" && isTerminal(e) {
		last := time.Now()
		b.Progress = func(s *sim.Summary) {
			if time.Since(last) >= 200*time.Millisecond {
				last = time.Now()
				fmt.Fprintf(e, "\r%d of %d schedules, %.1f per second and core, %d failed ", s.Schedules, b.Schedules, s.Rate(), len(s.Failures))
			}
		}
		defer fmt.Fprint(e, "\r\x1b[K")
	}
	// A schedule leaves much garbage and little live memory. Collecting less often saves a fifth of the time.
	debug.SetGCPercent(1000)
	s, err := sim.RunBatch(ctx, b)
	if s == nil {
		return err
	}
	if output == "json" {
		err = errors.Join(err, cli.WriteJSON(cmd.OutOrStdout(), struct {
			*sim.Summary
			ElapsedSeconds float64  `json:"elapsed_seconds"`
			VirtualSeconds float64  `json:"virtual_seconds"`
			Untested       []string `json:"untested"`
			Hash           string   `json:"history_hash,omitempty"`
		}{s, s.Elapsed.Seconds(), s.Virtual.Seconds(), s.Untested(), hash}))
	} else {
		err = errors.Join(err, s.Write(cmd.OutOrStdout()))
		if hash != "" {
			fmt.Fprintf(cmd.OutOrStdout(), "history %s\n", hash)
		}
	}
	if err = errors.Join(err, writeErr); err != nil {
		return err
	}
	if len(s.Failures) > 0 {
		return fmt.Errorf("a guarantee was violated in %d of %d schedules", len(s.Failures), s.Schedules)
	}
	return nil
}

// writeHistory writes the violations, then the history of a run, to a file.
func writeHistory(path string, r *sim.Result) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	for _, v := range r.Violations {
		fmt.Fprintf(f, "# %s\n", strings.ReplaceAll(v.String(), "\n", "\n# "))
	}
	return errors.Join(sim.WriteHistory(f, r.History), f.Close())
}
