// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"evensong/internal/cli/doctor"
	"evensong/internal/cli/monitor"
)

// newStatusCommand is "evensong status".
func newStatusCommand() *cobra.Command {
	f := &adminFlags{}
	var long, watch, check, checkCommits bool
	var interval time.Duration
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the state of daemons, their membership and clients",
		Long: `Show the state of daemons: version, membership and the reason for its last change, replicated data,
the stores of disk machines, clients, and any problems.

On a terminal, the command shows a summary of one daemon, or a table of several. -v shows all fields of each, with traffic and windows. In a pipe, it always shows all fields of a single daemon.

With --check, the command fails if a daemon is not ready, not primary or has no quorum, if a disk or a state machine
fails, or if the data is full, damaged, has lost updates or has an unfinished import. An expired peer certificate fails
it, too, as does a renewed one from an unknown authority. Every daemon of the cluster that answers counts. Add --all to
fail for a missing daemon. Before it fails, it waits a second and asks again, so that a brief membership change does not
count.

--check-commits fails only while a selected daemon cannot commit updates. Use it where applications wait for the check.

` + reachHelp + `

Exit status: 0 all daemons answered, 1 a daemon did not answer or a check failed, 2 wrong usage,
5 refused by a daemon.`,
		Example: `  evensong status
  evensong status -v
  evensong status --check
  evensong status --admin a -o json
  evensong status --all --watch --interval 2s
  evensong status --admin 10.0.0.1:4899 --admin-token-file ~/.evensong-token`,
		Args: arguments(0, 0),
		RunE: f.run(func(_ context.Context, cmd *cobra.Command, _ []string) error {
			ctx, stop := interruptible(cmd)
			defer stop()
			o := f.out()
			o.Long = long
			if check {
				o.Check, o.Recheck = doctor.Check, time.Second
			} else if checkCommits {
				o.Check = doctor.CheckCommits
			}
			if f, ok := fileOf(cmd.OutOrStdout()); ok && isTerminal(f) {
				o.Summary = true
				o.Columns, _ = terminalSize(f)
				o.Screen = &monitor.Screen{W: f, Size: func() (int, int) { return terminalSize(f) }}
			}
			every := time.Duration(0)
			if watch || cmd.Flags().Changed("interval") {
				every = max(interval, 100*time.Millisecond)
			}
			return monitor.Status(ctx, f.reach, o, every, cmd.OutOrStdout())
		}),
	}
	f.bind(cmd)
	f.bindOutput(cmd)
	f.bindAll(cmd, "ask all daemons of the cluster; missing ones mean status 1")
	cmd.Flags().BoolVarP(&long, "verbose", "v", false, "show all fields of each daemon")
	cmd.Flags().BoolVar(&long, "long", false, "the same as --verbose")
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "repeat, and show rates")
	cmd.Flags().DurationVar(&interval, "interval", 10*time.Second, "repeat every `DURATION`; implies --watch")
	cmd.Flags().BoolVar(&check, "check", false, "exit with status 1 if a daemon knows of a failure")
	cmd.Flags().BoolVar(&checkCommits, "check-commits", false, "exit with status 1 if the daemon cannot commit updates")
	cmd.MarkFlagsMutuallyExclusive("check", "check-commits", "watch")
	cmd.MarkFlagsMutuallyExclusive("check", "check-commits", "interval")
	return cmd
}
