// SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/spf13/cobra"

	"evensong/internal/cli/kv"
)

// newLocksCommand is "evensong locks".
func newLocksCommand() *cobra.Command {
	var space, output string
	cmd := &cobra.Command{
		Use:   "locks",
		Short: "List the locks and leaders, with their holders and waiters",
		Long: `List the locks and elections of all spaces that you may read. A free lock is not listed. -o json also names the waiters.

HOLDER is the name that the program has chosen. HOST comes from the default name: "HOST process N", or in Python
"HOST N". AGE is the time since the holder asked for the lock, by the clock of its host, so it includes the wait.

A lock is "broken" from "evensong lock --break" until the next holder gets it. It is "blocked" if a permanent entry in
its map holds it. An import can write such entries.

` + kvHelp,
		Example: `  evensong locks
  evensong locks --space billing -o json | jq -r '.[].holder.value'`,
		Args:              arguments(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().StringVar(&space, "space", "", "`NAME` of the only space to list (default: all)")
	completeNoFiles(cmd, "space")
	bindOutput(cmd, &output)
	open := dataSession(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := needSpace(cmd); err != nil {
			return usage(err)
		}
		ctx, stop := interruptible(cmd)
		defer stop()
		s, err := open(ctx, false)
		if err != nil {
			return err
		}
		defer s.Close()
		return s.Locks(ctx, space, kv.Output{Writer: cmd.OutOrStdout(), JSON: output == "json", Notes: cmd.ErrOrStderr()})
	}
	return cmd
}
