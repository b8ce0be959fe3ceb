// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"

	"github.com/spf13/cobra"

	"evensong/internal/cli/monitor"
)

// newMembersCommand is "evensong members".
func newMembersCommand() *cobra.Command {
	f := &adminFlags{}
	cmd := &cobra.Command{
		Use:   "members",
		Short: "List the connected daemons, and the missing ones",
		Long: `List the connected daemons in ring order, and the configured daemons that are missing.
Without a file, a voter of the replicated data is missing if it is not connected.
The note "non-voter" marks a daemon that does not count for the data's quorum.

"evensong groups NAME" lists the members of a group.

` + reachHelp + `

Exit status: 0 success, 1 no daemon answered, 2 wrong usage, 5 refused by the daemon.`,
		Example: "  evensong members\n  evensong members --admin a -o json",
		Args:    arguments(0, 0),
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return monitor.Members(ctx, f.reach, f.out(), cmd.OutOrStdout())
		}),
	}
	f.bind(cmd)
	f.bindOutput(cmd)
	return cmd
}
