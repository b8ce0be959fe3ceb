// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"evensong/internal/admin"
	"evensong/internal/cli"
	"evensong/internal/cli/monitor"
	"evensong/internal/cli/user"
)

// newGroupsCommand is "evensong groups".
func newGroupsCommand() *cobra.Command {
	f := &adminFlags{}
	var o cli.Options
	var session *sessionFlags
	cmd := &cobra.Command{
		Use:   "groups [NAME]",
		Short: "List groups, or the members of a group",
		Long: `List all groups with their sizes, or with NAME the members of that group.

"evensong members" lists the daemons.

` + reachHelp + `

With -s, the command asks as a client. Every user can do this, but sees only the groups that the access rules permit.

Exit status: 0 success, 1 no such group, or no daemon answered, 2 wrong usage, 5 refused by the daemon.`,
		Example:           "  evensong groups\n  evensong groups chat\n  evensong groups -o json | jq '.[].name'\n  evensong groups -s db1    # as a client",
		Args:              arguments(0, 1),
		ValidArgsFunction: f.complete(true),
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			name := strings.Join(args, "")
			if asClient(cmd) {
				session.read(cmd)
				o.Timeout = f.reach.Timeout
				ctx, cancel := context.WithTimeout(ctx, o.Timeout)
				defer cancel()
				return user.Groups(ctx, o, name, f.output == "json", cmd.OutOrStdout())
			}
			err := monitor.Groups(ctx, f.reach, f.out(), name, cmd.OutOrStdout())
			if errors.Is(err, admin.ErrNotOwner) {
				return fmt.Errorf("%w\nany user can ask as a client: evensong groups -s ADDRESS", err)
			}
			return err
		}),
	}
	f.bind(cmd)
	f.bindOutput(cmd)
	session = bindSession(cmd, &o, "")
	return cmd
}

// asClient reports whether a flag of a session was given.
func asClient(cmd *cobra.Command) bool {
	return slices.ContainsFunc([]string{"server", "user", "login", "password", "tls", "ca", "cert", "key"}, cmd.Flags().Changed)
}
