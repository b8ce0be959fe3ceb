// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/cli/monitor"
)

// dataBootstrap is "evensong data bootstrap".
func dataBootstrap() *cobra.Command {
	f := &adminFlags{}
	var b api.Bootstrap
	cmd := &cobra.Command{
		Use:   "bootstrap",
		Short: "Bootstrap a new cluster whose daemons run with --join",
		Long: `Bootstrap a new cluster whose daemons run with --join, but without --first-voters. Run the command once, at one
daemon. That daemon becomes the only voter. Add the others with "evensong data voters add".

The command refuses if a connected daemon has data, or while a cluster calls this daemon as its voter. It also refuses
while a configured peer is not connected, because that peer may have data. During the first 5 s after its start, the
daemon waits for other daemons.

` + reachHelp + `

Exit status: 0 success, 1 failure, existing data or a silent peer, 2 wrong usage, 5 not permitted.`,
		Example: "  evensong data bootstrap\n  evensong data bootstrap --force",
		Args:    arguments(0, 0),
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return monitor.Command(ctx, f.reach, func(c *admin.Client, ctx context.Context) (api.Done, error) {
				return c.Bootstrap(ctx, b)
			}, cmd.OutOrStdout())
		}),
	}
	f.bind(cmd)
	f.reach.Timeout = 10 * time.Second // longer than the daemon's search
	cmd.Flags().Lookup("timeout").DefValue = f.reach.Timeout.String()
	cmd.Flags().BoolVar(&b.Force, "force", false, "bootstrap even if configured peers are not connected")
	return cmd
}

// dataRecover is "evensong data recover".
func dataRecover() *cobra.Command {
	f := &adminFlags{}
	var o monitor.RecoverOptions
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover from quorum loss by choosing a replica",
		Long: `Choose the replica to continue with after a permanent loss of quorum, or after a split brain in which
programs have written to unrelated data sets. Updates wait until then.

Without --yes, the command shows what each connected daemon has, and what would be lost. Daemons that return later adopt
the chosen data, unless they form a quorum of the old voters. Programs get an error for the maps and counters that they
have open, and must open them again.

First check the network with "evensong doctor", and start the missing daemons: then nothing is lost.

` + reachHelp + `

Exit status: 0 success, 1 failure, or nothing to recover, 2 nothing changed without --yes, or wrong usage, 5 refused by the daemon.`,
		Example: "  evensong data recover\n  evensong data recover --from a --yes\n  evensong data recover --empty --yes",
		Args:    arguments(0, 0),
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			if o.Empty && o.From != "" {
				return usage(errors.New("use either --from or --empty"))
			}
			if o.Yes && !o.Empty && o.From == "" {
				return usage(errors.New("choose a copy with --from DAEMON, or use --empty to start without data"))
			}
			return monitor.Recover(ctx, f.reach, o, cmd.OutOrStdout())
		}),
	}
	f.bind(cmd)
	cmd.Flags().StringVar(&o.From, "from", "", "continue with the data of this `DAEMON`")
	cmd.Flags().BoolVar(&o.Empty, "empty", false, "start with new, empty data")
	cmd.Flags().BoolVar(&o.Yes, "yes", false, "recover the data; without this flag, the command only shows what would be lost")
	_ = cmd.RegisterFlagCompletionFunc("from", f.complete(false))
	return cmd
}

// dataAcknowledge is "evensong data acknowledge".
func dataAcknowledge() *cobra.Command {
	f := &adminFlags{}
	cmd := &cobra.Command{
		Use:   "acknowledge",
		Short: "Clear a daemon's warnings about lost updates",
		Long: `Clear a daemon's warnings about lost updates, in its log, in "evensong status", "evensong doctor" and its
metrics.

The daemon has kept the old data in its state directory. First save the updates that you need:
"evensong help recovery" says how.
The command deletes nothing, but the daemon keeps only the last three acknowledged copies.

` + reachHelp + `

Exit status: 0 success, 1 failure, 2 wrong usage, 5 refused by the daemon.`,
		Example: "  evensong data acknowledge\n  evensong data acknowledge --admin c",
		Args:    arguments(0, 0),
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return monitor.Command(ctx, f.reach, (*admin.Client).AcknowledgeData, cmd.OutOrStdout())
		}),
	}
	f.bind(cmd)
	return cmd
}

// dataUpgrade is "evensong data upgrade".
func dataUpgrade() *cobra.Command {
	f := &adminFlags{}
	var yes bool
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Upgrade replicated data to the newest format version",
		Long: `Upgrade replicated data to the newest data format version, which "evensong status -v" shows as "data
rules". Daemons raise older data by themselves to the version that the previous release knows.

All voters must be connected, and all connected daemons must know the newest version. Afterwards you cannot go back to
the previous release. Programs need no change.

` + reachHelp + `

Exit status: 0 success, 1 failure, 2 nothing changed without --yes, or wrong usage, 5 refused by the daemon.`,
		Example: "  evensong data upgrade --yes",
		Args:    arguments(0, 0),
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			if !yes {
				return usage(errors.New("if there is a newer version, the previous release cannot use it; add --yes"))
			}
			return monitor.Command(ctx, f.reach, (*admin.Client).UpgradeData, cmd.OutOrStdout())
		}),
	}
	f.bind(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "upgrade the data, although older releases cannot use it afterwards")
	return cmd
}

// dataVoters is "evensong data voters".
func dataVoters() *cobra.Command {
	f := &adminFlags{}
	cmd := &cobra.Command{
		Use:   "voters",
		Short: "List or change the daemons that vote on replicated data",
		Long: `List the daemons that vote on replicated data. An update commits when a quorum, which is a majority of
the voters, has stored it. A voter is complete when it has all updates, and its stores of disk machines have their
data. It may stop if the others keep their quorum and their copies. Stop one voter at a time.

"add" and "remove" change the list. A daemon that replaces a voter of the same name starts voting automatically once it
has caught up.

` + reachHelp,
		Example: "  evensong data voters\n  evensong data voters add d\n  evensong data voters remove a",
		Args:    knownCommand,
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return monitor.Voters(ctx, f.reach, f.out(), cmd.OutOrStdout())
		}),
	}
	f.bind(cmd)
	f.bindOutput(cmd)
	cmd.AddCommand(changeVoters("add", "Add a daemon to the voters"), changeVoters("remove", "Remove a daemon from the voters"))
	return cmd
}

const removalHelp = `

The daemon's stores also leave the rosters of the disk machines. If such a store runs, the command waits until a majority
of the remaining members has the data, and at least a chosen number of copies. It refuses if too few members would
remain, or if a stopped store may have the only copy. Keep the member until the command has succeeded.`

func changeVoters(verb, short string) *cobra.Command {
	f := &adminFlags{}
	var v api.VoterChange
	name, help := &v.Add, ""
	if verb == "remove" {
		name, help = &v.Remove, removalHelp
	}
	cmd := &cobra.Command{
		Use:   verb + " DAEMON",
		Short: short,
		Long: short + `. The cluster must have a quorum, and a quorum of the new voters must have the data.` + help + `

` + reachHelp + `

Exit status: 0 success, 1 failure, 2 wrong usage, 5 refused by the daemon.`,
		Example:           "  evensong data voters " + verb + " d",
		Args:              arguments(1, 1),
		ValidArgsFunction: f.complete(false),
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			*name = args[0]
			return monitor.ChangeVoters(ctx, f.reach, v, cmd.OutOrStdout(), cmd.ErrOrStderr())
		}),
	}
	f.bind(cmd)
	if verb == "remove" {
		f.reach.Timeout = time.Minute
		cmd.Flags().Lookup("timeout").DefValue = f.reach.Timeout.String()
		cmd.Flags().BoolVar(&v.Force, "force", false, "remove it although its stores may have the only copy of writes")
	}
	return cmd
}
