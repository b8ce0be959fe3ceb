// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/proto/datajson"
	"evensong/replicated"
)

// storesTime limits a command of "evensong data stores". It exceeds the default lease of a store that has just died.
const storesTime = 15 * time.Second

// dataStores is "evensong data stores".
func dataStores() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stores",
		Short: "Change the roster or the copies of a disk machine",
		Long: `Change the roster or the copies of a state machine on the programs' disks. "evensong status" shows both.
They usually follow the members by themselves.`,
		Example: "  evensong data stores remove db c\n  evensong data stores copies db 2 --space shop",
		Args:    knownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	remove := &cobra.Command{
		Use:   "remove MACHINE MEMBER",
		Short: "Remove a stopped member from the roster of a disk machine",
		Long: `Remove a member that is gone for good. The other members then stop waiting for it, and Copies follows the
roster. After a recovery, writes that only this member has are given up, but its store stays untouched. The member
enters again if its store becomes ready while a program lists it.`,
		Example: "  evensong data stores remove db c --space shop",
	}
	copies := &cobra.Command{
		Use:   "copies MACHINE NUMBER",
		Short: "Set how many stores of a disk machine must have an operation",
		Long: `Set how many stores must have synced an operation before the daemons drop it. A majority follows
later changes of the roster. Any other number stays.`,
		Example: "  evensong data stores copies db 2 --space shop",
	}
	cmd.AddCommand(changeStores(remove, parseRemoval), changeStores(copies, parseCopies))
	return cmd
}

// A storesChange performs a command, and returns its report.
type storesChange func(context.Context, *replicated.Space) (string, error)

func parseRemoval(machine, member string) (storesChange, error) {
	return func(ctx context.Context, s *replicated.Space) (string, error) {
		return fmt.Sprintf("removed %q from the roster of %q", member, machine), s.RemoveStore(ctx, machine, member)
	}, nil
}

func parseCopies(machine, number string) (storesChange, error) {
	n, err := strconv.Atoi(number)
	if err != nil || n < 1 {
		return nil, fmt.Errorf("invalid number of copies %q: use 1 or more", number)
	}
	return func(ctx context.Context, s *replicated.Space) (string, error) {
		return fmt.Sprintf("Copies of %q is %d", machine, n), s.SetCopies(ctx, machine, n)
	}, nil
}

// changeStores completes a command that takes a state machine and one further argument.
func changeStores(cmd *cobra.Command, parse func(machine, argument string) (storesChange, error)) *cobra.Command {
	cmd.Long += "\n\nExit status: 0 success, 1 failure, 2 wrong usage, 5 no quorum, or not permitted."
	cmd.Args, cmd.ValidArgsFunction = arguments(2, 2), cobra.NoFileCompletions
	space := cmd.Flags().String("space", datajson.DefaultSpace, "`NAME` of the space that has the state machine")
	completeNoFiles(cmd, "space")
	o := &cli.Options{}
	f := bindSession(cmd, o, "")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		f.read(cmd)
		change, err := parse(args[0], args[1])
		err = errors.Join(err, needSpace(cmd))
		if err != nil {
			return usage(err)
		}
		ctx, stop := interruptible(cmd)
		defer stop()
		ctx, cancel := context.WithTimeout(ctx, storesTime)
		defer cancel()
		s, err := kv.OpenSpace(ctx, *o, *space)
		if err != nil {
			return err
		}
		defer func() { _ = s.Close() }()
		report, err := change(ctx, s)
		switch {
		case errors.Is(err, replicated.ErrNoMajority):
			return cli.Exit(cli.ExitRefused, err)
		case err != nil:
			return cli.Explain(fmt.Errorf("space %q: %w", *space, err), *o)
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), report)
		return err
	}
	return cmd
}
