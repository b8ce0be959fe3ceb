// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"evensong/internal/admin/api"
	"evensong/internal/cli/monitor"
)

// newDrainCommand is "evensong drain".
func newDrainCommand() *cobra.Command {
	f := &adminFlags{}
	var o monitor.DrainOptions
	cmd := &cobra.Command{
		Use:   "drain",
		Short: "Stop a daemon after its clients have left",
		Long: `Stop a daemon after its clients have left. The daemon accepts no new clients. At the deadline, it disconnects the rest and stops.

The command shows how many sessions are left. Ctrl-C ends the command, not the drain. Over TCP, the daemon needs the setting
DangerousMonitor.

` + reachHelp + `

Exit status: 0 daemon stopped, 1 failure, 2 wrong usage, 5 refused by the daemon.`,
		Example: "  evensong drain --admin a\n  evensong drain --admin a --deadline 5m\n  evensong drain --admin a --deadline 0s    # at once, but gracefully",
		Args:    arguments(0, 0),
		RunE: f.run(func(_ context.Context, cmd *cobra.Command, _ []string) error {
			ctx, stop := interruptible(cmd)
			defer stop()
			o.Progress = isTerminal(cmd.OutOrStdout())
			return monitor.Drain(ctx, f.reach, f.out(), o, cmd.OutOrStdout())
		}),
	}
	f.bind(cmd)
	f.bindOutput(cmd)
	cmd.Flags().DurationVar(&o.Deadline, "deadline", api.DefaultDrain, "disconnect the remaining clients after this `DURATION`; 0s disconnects them immediately")
	zeroIsFine(cmd, "deadline")
	cmd.Flags().BoolVar(&o.NoWait, "no-wait", false, "start the drain without waiting for it to finish")
	completeWords(cmd, "deadline", "0s", (30 * time.Second).String(), "5m0s")
	return cmd
}
