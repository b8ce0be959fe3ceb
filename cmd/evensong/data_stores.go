// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/proto/datajson"
	"evensong/replicated"
)

// storesTime is the default of --timeout. It exceeds the default lease of a store that has just died.
const storesTime = 15 * time.Second

// dataStores is "evensong data stores".
func dataStores() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stores",
		Short: "Manage and repair the stores of a disk machine",
		Long: `Manage a state machine on the programs' disks. "evensong status" shows its stores, its roster and its
copies. The roster and the copies usually follow the members by themselves. These commands need no open store.`,
		Example: "  evensong data stores remove db c\n  evensong data stores copies db 2 --space shop",
		Args:    knownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	remove := &cobra.Command{
		Use:   "remove MACHINE MEMBER",
		Short: "Remove a stopped member from the roster of a disk machine",
		Long: `Remove a member that is gone for good. The other members then stop waiting for it, and the default of Copies
follows the roster. After a recovery, writes that only this member has are given up, but its store stays untouched. The member
enters again if its store becomes ready while a program lists it. The command refuses if no running store has the data,
because this member may then have the only copy.`,
		Example: "  evensong data stores remove db c --space shop",
	}
	copies := &cobra.Command{
		Use:   "copies MACHINE NUMBER",
		Short: "Set how many stores of a disk machine must have an operation",
		Long: `Set how many stores must have synced an operation before the daemons drop it. The number stays when the
roster changes. In its place, "default" chooses a majority of the roster.`,
		Example: "  evensong data stores copies db 2 --space shop\n  evensong data stores copies db default",
	}
	isForced := remove.Flags().Bool("force", false, "remove it although it may have the only copy of writes")
	parseRemoval := func(machine, member string) (storesChange, error) {
		return func(ctx context.Context, s *replicated.Space) (string, error) {
			report := fmt.Sprintf("removed %q from the roster of %q", member, machine)
			if *isForced {
				return report, s.ForceRemoveStore(ctx, machine, member)
			}
			return report, s.RemoveStore(ctx, machine, member)
		}, nil
	}
	cmd.AddCommand(changeStores(remove, parseRemoval), changeStores(copies, parseCopies), storesAdopt(), storesSkip())
	return cmd
}

// storesAdopt is "evensong data stores adopt".
func storesAdopt() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "adopt MACHINE MEMBER",
		Short: "Begin a disk machine with the existing store of one member",
		Long: `Begin a disk machine with the store of one member, after a move from Raft or the loss of all daemons'
data. Start all members first. Empty stores then copy the adopted one. Other stores are refused, and stay untouched:
move them aside.

The command waits until all members have reported their stores, and then until the adopted store has synced. It fails
if the state machine exists. Without --force, it also fails if the store is empty or another one may be newer, and
lists all stores. Never run it at each start, because the first store would then win after a loss of the log.`,
		Example: "  evensong data stores adopt db a --space shop\n  evensong data stores adopt db a --timeout 5m",
	}
	var o replicated.AdoptOptions
	cmd.Flags().BoolVar(&o.Force, "force", false,
		"adopt the store although it is empty, another store may be newer, or a member is absent")
	return changeStores(cmd, func(machine, member string) (storesChange, error) {
		return func(ctx context.Context, s *replicated.Space) (string, error) {
			return fmt.Sprintf("adopted the store of %q for %q", member, machine), s.AdoptStore(ctx, machine, member, o)
		}, nil
	})
}

// storesSkip is "evensong data stores skip".
func storesSkip() *cobra.Command {
	return changeStores(&cobra.Command{
		Use:   "skip MACHINE INDEX",
		Short: "Skip an operation that stops all members of a disk machine",
		Long: `Make all stores skip an operation that stops all members, or hangs in Apply. The operation is lost, so
prefer to correct the program. The members' errors name the index. Afterwards, restart each program that does not
open the state machine again by itself.

An error of Commit names a range, which each restart narrows. When all members keep naming the same range, skip its
first operation, and repeat these steps until they run. Concurrent operations of one program can stay in one range, so
those before the faulty one are lost too.

The command fails if a store is known to have applied the operation, and waits while a running store may still do so.
A stopped member that has applied it is refused at its next start.`,
		Example: "  evensong data stores skip db 1042 --space shop",
	}, parseSkip)
}

// A storesChange performs a command, and returns its report.
type storesChange func(context.Context, *replicated.Space) (string, error)

func parseCopies(machine, number string) (storesChange, error) {
	n, err := strconv.Atoi(number)
	if number != "default" && (err != nil || n < 1) {
		return nil, fmt.Errorf("invalid number of copies %q: use 1 or more, or default", number)
	}
	return func(ctx context.Context, s *replicated.Space) (string, error) {
		return fmt.Sprintf("Copies of %q is %s", machine, strings.Replace(number, "default", "the default", 1)), s.SetCopies(ctx, machine, n)
	}, nil
}

func parseSkip(machine, number string) (storesChange, error) {
	index, err := strconv.ParseUint(number, 10, 64)
	if err != nil || index == 0 {
		return nil, fmt.Errorf("invalid index %q: use the number of the operation from a member's error", number)
	}
	return func(ctx context.Context, s *replicated.Space) (string, error) {
		report := fmt.Sprintf("skipped operation %d of %q; restart each program that does not open it again by itself",
			index, machine)
		return report, s.SkipOperation(ctx, machine, index)
	}, nil
}

// changeStores completes a command that takes a state machine and one further argument.
func changeStores(cmd *cobra.Command, parse func(machine, argument string) (storesChange, error)) *cobra.Command {
	cmd.Long += "\n\nExit status: 0 success, 1 failure, 2 wrong usage, 5 no quorum, or not permitted,\n" +
		"6 the change may have taken effect."
	cmd.Args, cmd.ValidArgsFunction = arguments(2, 2), cobra.NoFileCompletions
	space := cmd.Flags().String("space", datajson.DefaultSpace, "`NAME` of the space that has the state machine")
	timeout := cmd.Flags().Duration("timeout", storesTime, "stop waiting after this `DURATION`")
	completeNoFiles(cmd, "space", "timeout")
	o := &cli.Options{Timeout: cli.DefaultTimeout}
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
		ctx, cancel := context.WithTimeout(ctx, *timeout)
		defer cancel()
		s, err := kv.OpenSpace(ctx, *o, *space)
		if err != nil {
			return err
		}
		defer func() { _ = s.Close() }()
		report, err := change(ctx, s)
		if err != nil {
			return explainStores(fmt.Errorf("space %q: %w", *space, err), *o)
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), report)
		return err
	}
	return cmd
}

// explainStores gives an error of the library its exit status, and the wording for commands.
func explainStores(err error, o cli.Options) error {
	e, _ := errors.AsType[*cli.ExitError](cli.Explain(err, o))
	hasBegun := strings.HasSuffix(err.Error(), "the store has not synced yet")
	switch {
	case hasBegun || errors.Is(err, replicated.ErrUnknown):
		e.Code, e.Hint = cli.ExitUnknown, `read "evensong status" before you repeat the command`
	case errors.Is(err, replicated.ErrNoMajority):
		e.Code = cli.ExitRefused
	}
	e.Err = errors.New(inCommandWords(e.Err.Error()))
	return e
}

// inCommandWords replaces the library's remedies for Go programs. Quoted names stay unchanged.
func inCommandWords(text string) string {
	const deletion = `"evensong kv delete --machine"`
	words := strings.NewReplacer(
		"call DeleteMachine first", "first delete it with "+deletion,
		"delete the state machine, and", "delete the state machine with "+deletion+", and",
		"call ForceRemoveStore", "add --force",
		"force the adoption", "add --force",
		"wait in OpenDiskMachine", "are opening it",
		context.DeadlineExceeded.Error(), "timed out (--timeout)",
		context.Canceled.Error(), "interrupted",
	)
	quotedOrPlain := regexp.MustCompile(`"(\\.|[^"\\])*"|[^"]+`)
	return quotedOrPlain.ReplaceAllStringFunc(text, func(part string) string {
		if part[0] == '"' {
			return part
		}
		return words.Replace(part)
	})
}
