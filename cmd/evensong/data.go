// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"evensong/internal/backup"
	"evensong/internal/cli"
	"evensong/internal/cli/data"
	"evensong/internal/cli/kv"
)

// newDataCommand is "evensong data": commands of operators for all replicated data.
func newDataCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "data",
		Short: "Back up, restore and recover replicated data",
		Long:  `Back up and restore replicated data while the cluster runs, and recover it when the quorum is lost. To read and change single entries, use "evensong kv".`,
		Example: `  evensong data export --all -f all.backup
  evensong data import all.backup`,
		Args: knownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(dataExport(), dataImport(), dataCheck(), dataSpaces(), dataDropped())
	cmd.AddCommand(dataBootstrap(), dataVoters(), dataStores(), dataRecover(), dataAcknowledge(), dataUpgrade())
	return cmd
}

// dataSession adds the flags of a session to a command, and returns the function that opens it.
func dataSession(cmd *cobra.Command) (open func(ctx context.Context, stale bool) (*kv.Session, error)) {
	o := &cli.Options{}
	f := bindSession(cmd, o, "")
	return func(ctx context.Context, stale bool) (*kv.Session, error) {
		f.read(cmd)
		if err := f.checkDaemon(ctx); err != nil {
			return nil, err
		}
		return kv.OpenFor(ctx, *o, stale)
	}
}

// dataSource is dataSession for commands that can also read a directory.
func dataSource(cmd *cobra.Command) (open func(ctx context.Context, stale bool) (backup.Session, error)) {
	dir := cmd.Flags().String("dir", "", "read the state `DIRECTORY` of a stopped daemon, instead of asking a running one")
	_ = cmd.MarkFlagDirname("dir")
	session := dataSession(cmd)
	return func(ctx context.Context, stale bool) (backup.Session, error) {
		if *dir == "" {
			return session(ctx, stale)
		}
		d, err := backup.OpenDirectory(*dir, stale)
		if err == nil && d.Damage != nil {
			cmd.PrintErrf("warning: %v\nLater updates are missing here. To list them: evensong data dropped --dir %s\n", d.Damage, *dir)
		}
		return d, kv.Exit(err)
	}
}

func newProgress(cmd *cobra.Command) *backup.Progress {
	return backup.NewProgress(cmd.ErrOrStderr(), isTerminal(cmd.ErrOrStderr()))
}

// infoOf describes the file of an input or output; nil: it has none.
func infoOf(stream any) os.FileInfo {
	f, isFile := fileOf(stream)
	if !isFile {
		return nil
	}
	info, _ := f.Stat() // nil after an error
	return info
}

func dataSpaces() *cobra.Command {
	var output string
	cmd := &cobra.Command{
		Use:   "spaces",
		Short: "List the spaces that have data",
		Long:  "List the spaces that have data and that you may read, with their sizes.\n\n" + kvHelp,
		Example: `  evensong data spaces
  evensong data spaces -o json | jq -r '.[].space'`,
		Args: arguments(0, 0),
	}
	bindOutput(cmd, &output)
	open := dataSource(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		ctx, stop := interruptible(cmd)
		defer stop()
		s, err := open(ctx, true)
		if err != nil {
			return err
		}
		defer s.Close()
		return data.Spaces(ctx, s, output == "json", cmd.OutOrStdout())
	}
	return cmd
}

func dataImport() *cobra.Command {
	var o backup.ImportOptions
	cmd := &cobra.Command{
		Use:   "import [FILE]",
		Short: "Restore an export, or a snapshot of etcd",
		Long: `Restore the entries of a file that "evensong data export" has written, or of the standard input. Entries that the file does not
have stay as they are. A time to live resumes with the time that was left at the export.

The command reads the whole file first. If the file is damaged, or if an entry has a different value in the cluster, the
command changes nothing. If it is interrupted, repeat it: it resumes where it stopped. You need permission to read and
to change the space. Above 8 MiB, the command keeps the entries in a temporary file of about their size, in TMPDIR or
else in /var/tmp.

With --exact, the content of the file atomically replaces each space. Ephemeral entries and held
locks stay. State machines stay unless the file is from "export --all". This needs capacity for both the old space
and the new one. An interrupted import leaves the space as it was; repeat it.

An import keeps the log of an existing disk machine; to replace it, delete the machine first. With --exact, the other
state machines of that space are restored after the atomic step. An import changes no store. If it writes a missing log,
all members must open their stores, and a store that is newer than the file is refused.

The keys of etcd's clients keep their revisions with --exact, or if their map is empty. Otherwise the import makes
ordinary puts. The store's revision jumps above the file's and the clock, so watchers must list the keys again.

--revisions avoids that jump, in an empty store that has never had one. "keep" continues just above the file's revision.
"renumber" gives the keys low revisions in their old order: use it for clients in Lua, if the file has a revision of
15 digits or more. With both, revisions can repeat: restart all clients of etcd, and make them forget their revisions.

The file can also be a snapshot of etcd 3.4 to 3.7: from "etcdctl snapshot save", or member/snap/db of a stopped etcd.

etcd's users and roles are imported as a whole. If the cluster has different ones, the command needs root, and
--replace, --exact or --keep. An import never turns authentication off, and a file without users leaves the users as
they are. If the file has authentication on, the command writes its users before the first key. After an interruption,
the keys stay closed to clients without a login. Repeat the command as root at a daemon's Unix socket, or with --login
root.

` + kvHelp,
		Example: `  evensong data import all.backup
  evensong data import --exact all.backup         # as at the export
  evensong data import --replace main.backup      # back to the old values
  evensong data import --space copy main.backup   # into another space
  evensong data import snapshot.db                # from etcd`,
		Args: arguments(0, 1),
	}
	cmd.Flags().StringVar(&o.Space, "space", "", "`NAME` of the space to restore into; for a file of all spaces, the only one to restore")
	cmd.Flags().BoolVar(&o.Replace, "replace", false, "replace entries and state machines that differ")
	cmd.Flags().BoolVar(&o.Keep, "keep", false, "keep entries and state machines that differ, and import the others")
	cmd.Flags().BoolVar(&o.Exact, "exact", false, "replace each space of the file as a whole: delete what the file lacks")
	cmd.Flags().BoolVar(&o.Edited, "edited", false, "accept a file that you have edited: ignore its checksum")
	cmd.Flags().BoolVar(&o.WithoutUsers, "without-users", false, "leave etcd's users and roles as they are")
	revisions := []string{string(backup.LiftRevision), string(backup.KeepRevision), string(backup.RenumberKeys)}
	cmd.Flags().StringVar((*string)(&o.Revisions), "revisions", revisions[0],
		"`MODE` for the revisions of etcd's keys: lift, keep or renumber")
	completeWords(cmd, "revisions", revisions...)
	completeNoFiles(cmd, "space")
	open := dataSession(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := o.Check()
		if err != nil {
			return kv.Exit(err)
		}
		o.EmptySpace, o.Notes = needSpace(cmd) != nil, cmd.ErrOrStderr()
		in, err := openBackup(cmd, args, &o)
		if err != nil {
			return err
		}
		defer in.Close()
		ctx, stop := interruptible(cmd)
		defer stop()
		s, err := open(ctx, false)
		if err != nil {
			return err
		}
		defer s.Close()
		o.Progress = newProgress(cmd)
		defer o.Progress.Clear()
		return kv.Exit(importAny(ctx, s, in, o, cmd.OutOrStdout()))
	}
	return cmd
}

// openBackup opens the file that the arguments name, or the standard input. It notes the name and the size in o.
func openBackup(cmd *cobra.Command, args []string, o *backup.ImportOptions) (io.ReadCloser, error) {
	in, info := io.NopCloser(cmd.InOrStdin()), infoOf(cmd.InOrStdin())
	o.File = "the input"
	if len(args) > 0 && args[0] != "-" {
		f, err := os.Open(args[0])
		if err != nil {
			return nil, err
		}
		in = f
		info = infoOf(f)
		o.File = args[0]
	} else if isTerminal(cmd.InOrStdin()) {
		return nil, usage(errors.New("name the file to " + cmd.Name() + ", or pipe it in"))
	}
	switch {
	case info == nil:
	case info.IsDir() && len(args) > 0:
		in.Close()
		return nil, kv.Exit(data.DirectoryError(args[0]))
	case info.Mode().IsRegular():
		o.FileBytes = info.Size()
	}
	return in, nil
}

func dataCheck() *cobra.Command {
	return &cobra.Command{
		Use:   "check [FILE]",
		Short: "Check a backup without a cluster",
		Long: `Read a backup to its end, verify its checksums, and say what it contains. The command needs no daemon, and changes nothing.
Without FILE, it reads the standard input.

The file can be an export, the output of DiskObject.Backup, or a snapshot of etcd. The command cannot tell whether the
data fits into your cluster, or whether your program can read the state of a disk machine. Like an import, it needs a
temporary file for an export above 8 MiB.

Exit status: 0 the file is intact, 1 it is damaged or unreadable, 2 wrong usage.`,
		Example: `  evensong data check all.backup
  gunzip <billing.gz | evensong data check`,
		Args: arguments(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o := backup.ImportOptions{Progress: newProgress(cmd)}
			in, err := openBackup(cmd, args, &o)
			if err != nil {
				return err
			}
			defer in.Close()
			ctx, stop := interruptible(cmd)
			defer stop()
			content, err := checkAny(ctx, in, o)
			o.Progress.Clear()
			if err != nil {
				return fmt.Errorf("%s fails the check: %w", o.File, err)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is intact: %s\n", o.File, content)
			return err
		},
	}
}
