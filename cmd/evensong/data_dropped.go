// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"

	"github.com/spf13/cobra"

	"evensong/internal/cli/data"
)

func dataDropped() *cobra.Command {
	var dir, output string
	cmd := &cobra.Command{
		Use:   "dropped --dir DIRECTORY",
		Short: "List the updates that a daemon has dropped from its log",
		Long: `List the updates that a daemon has dropped from its log, the oldest first. The daemon keeps the last 12 MiB.

Most of these updates were never acknowledged, and their programs have retransmitted them. But after a damaged or
restored disk, the list can be the last trace of acknowledged ones. Compare it with the current data, and redo what is
missing.

A "tail" is an incomplete record at the end of the log. The updates that can be read in it follow it, and may be damaged.`,
		Example: `  evensong data dropped --dir /var/lib/evensong
  evensong data dropped --dir /var/lib/evensong -o json | jq .[].key`,
		Args: arguments(0, 0),
	}
	cmd.Flags().StringVar(&dir, "dir", "", "the state `DIRECTORY` of the daemon, or a copy of its data in there")
	_ = cmd.MarkFlagDirname("dir")
	bindOutput(cmd, &output)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if dir == "" {
			return usage(errors.New("name the state directory with --dir"))
		}
		return data.Dropped(dir, output == "json", cmd.OutOrStdout())
	}
	return cmd
}
