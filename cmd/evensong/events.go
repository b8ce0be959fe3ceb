// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"evensong/internal/admin/api"
	"evensong/internal/cli/explain"
)

// newEventsCommand is "evensong events".
func newEventsCommand() *cobra.Command {
	f := &adminFlags{}
	var c explain.Choice
	var follow bool
	cmd := &cobra.Command{
		Use:   "events [GROUP]",
		Short: "List what happened to daemons, groups and clients",
		Long: `List what happened to daemons, groups and clients, and the commands of operators. The newest event comes last.
With GROUP, list the changes of that group.

A daemon with a state directory keeps its events when it restarts.

With --follow, also print each event that follows. If its daemon stops, the command fails over to another one.

` + reachHelp + `

Exit status: 0 success, 1 a daemon did not answer, 2 wrong usage, 5 refused by a daemon.`,
		Example:           "  evensong events\n  evensong events chat\n  evensong events --follow\n  evensong events --since 24h --limit 1000 -o json",
		Args:              arguments(0, 1),
		ValidArgsFunction: f.complete(true),
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			if c.Limit < 1 || c.Limit > api.MaxPage {
				return usage(fmt.Errorf("--limit %d: use a number from 1 to %d", c.Limit, api.MaxPage))
			}
			c.Group = strings.Join(args, "")
			if follow {
				return explain.Follow(ctx, f.reach, c, f.output == "json", cmd.OutOrStdout(), cmd.ErrOrStderr())
			}
			return explain.Events(ctx, f.reach, c, f.output == "json", cmd.OutOrStdout())
		}),
	}
	f.bind(cmd)
	f.bindOutput(cmd)
	cmd.Flags().IntVar(&c.Limit, "limit", 50, "show at most the newest `N` events of each daemon")
	cmd.Flags().BoolVar(&follow, "follow", false, "also print each event that follows")
	cmd.Flags().DurationVar(&c.Since, "since", 0, "show only events of the last `DURATION`, such as 24h")
	return cmd
}

// newExplainCommand is "evensong explain".
func newExplainCommand() *cobra.Command {
	f := &adminFlags{}
	cmd := &cobra.Command{
		Use:   "explain [CHANGE | GROUP]",
		Short: "Explain why the membership or a group changed",
		Long: `Explain why the membership or a group changed, with the evidence that the daemons have recorded.

CHANGE is a number that "evensong events" shows. With GROUP, explain the last change of that group. Without an argument,
explain the last change of the membership.

` + reachHelp + `

Exit status: 0 success, 1 no such change, or a daemon did not answer, 2 wrong usage, 5 refused by a daemon.`,
		Example:           "  evensong explain\n  evensong explain 6\n  evensong explain chat",
		Args:              arguments(0, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			w := cmd.OutOrStdout()
			return explain.Explain(ctx, f.reach, strings.Join(args, ""), f.output == "json", isTerminal(w), w)
		}),
	}
	f.bind(cmd)
	f.bindOutput(cmd)
	return cmd
}
