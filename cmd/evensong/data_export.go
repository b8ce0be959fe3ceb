// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"evensong/internal/backup"
	"evensong/internal/cli/kv"
	"evensong/internal/proto/datajson"
	"evensong/internal/shared/amount"
)

// envWithoutDiskMachines sets the flag of that name. Unlike the flag, it also suits a script that still runs 0.8.0.
const envWithoutDiskMachines = "EVENSONG_WITHOUT_DISK_MACHINES"

const exportHelp = `Write replicated data to a file, or to the standard output. --all writes all spaces with their state machines, and --space
only the maps and counters of one space. Programs can read and change the data meanwhile: the file has a consistent
snapshot of each space.

The command succeeds only if the file has all data that you have not excluded. Otherwise it writes the file, names what
is missing, and fails. Without --all or --space, it writes the maps and counters of the space "main", and so fails if
other data exists.

The file is text with one JSON object in each line, so you can compare two exports. You need permission to read the
space. A key with a time to live is saved with its remaining time. "evensong data check" verifies the file.

-f replaces a file only after the last line. The new file belongs to you, and only you can read it.

No export has the state of a disk machine, which is in the stores of its programs. Let the program save it with
DiskObject.Backup, and add --without-disk-machines, or set ` + envWithoutDiskMachines + `=true.

--dir reads the state directory of a stopped daemon, or a directory with replaced data that the log of a daemon names.
Use it when the cluster has lost data that the directory still has.

The space "etcd" comes with etcd's users and roles, and the hashes of their passwords. If there are any, run the command
as root at the daemon's Unix socket, or add --without-users.

--etcd reads an etcd 3.4 or later, and writes its keys at one revision and its leases as the space "etcd". It takes
--cacert, --cert, --key, --user and --password like etcdctl, and also the password from ` + envPassword + `.
For users and roles, it needs the role root, and disk space for a snapshot of that etcd in the directory for temporary
files.

` + kvHelp

func dataExport() *cobra.Command {
	var space, file string
	var all bool
	var o backup.ExportOptions
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Write a space, or all replicated data, to a file",
		Long:  exportHelp,
		Example: `  evensong data export --all -f all.backup
  evensong data export --space billing | gzip >billing.gz
  evensong data export --all --dir /var/lib/evensong -f rescued.backup
  evensong data export --etcd https://db1:2379 --cacert ca.pem -f etcd.backup`,
		Args: arguments(0, 0),
	}
	cmd.Flags().StringVar(&space, "space", datajson.DefaultSpace, "export only the maps and counters of the space with this `NAME`")
	cmd.Flags().BoolVar(&all, "all", false, "export all spaces, with their state machines")
	cmd.Flags().StringVarP(&file, "file", "f", "-", "`FILE` to write, or - for the standard output")
	cmd.Flags().BoolVar(&o.Stale, "stale", false,
		"export the data of this daemon even without a quorum, or from a damaged directory; it can be stale")
	cmd.Flags().BoolVar(&o.WithoutUsers, "without-users", false, "leave out etcd's users and roles")
	cmd.Flags().BoolVar(&o.WithoutDiskMachines, "without-disk-machines", false,
		"succeed although the file lacks the state of disk machines")
	completeNoFiles(cmd, "space")
	open := dataSource(cmd)
	etcdOptions := etcdSource(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		etcd, err := etcdOptions()
		if err != nil {
			return err
		}
		if all && cmd.Flags().Changed("space") {
			return usage(errors.New("use either --all or --space"))
		}
		if text := os.Getenv(envWithoutDiskMachines); text != "" && !cmd.Flags().Changed("without-disk-machines") {
			o.WithoutDiskMachines, err = strconv.ParseBool(text)
			if err != nil {
				return usage(fmt.Errorf("%s is %q; use true or false", envWithoutDiskMachines, text))
			}
		}
		out, err := openOutput(cmd, file)
		if err != nil {
			return err
		}
		defer out.close()
		isChosen := cmd.Flags().Changed("space") && space != "" // an empty name probably comes from an unset variable
		space = spaceOrDefault(cmd, space)
		ctx, stop := interruptible(cmd)
		defer stop()
		var s backup.Session
		if etcd == nil {
			s, err = open(ctx, o.Stale)
			if err != nil {
				return err
			}
			defer s.Close()
		}
		o.Progress = newProgress(cmd)
		var x backup.Exported
		what := fmt.Sprintf("the space %q", space)
		err = out.write(func(w io.Writer) (err error) {
			switch {
			case etcd != nil:
				x, err = exportEtcd(ctx, *etcd, o, w)
				what = etcd.URL
			case all:
				x, err = backup.ExportAll(ctx, s, o, w)
				what = amount.Of(x.Spaces, "space")
			default:
				x, err = backup.Export(ctx, s, space, o, w)
			}
			return err
		})
		o.Progress.Clear()
		if err == nil && out.stream == nil {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "exported %s of %s to %s\n", x.Contents(), what, file)
		}
		if err == nil {
			err = x.CheckComplete(o, isChosen)
		}
		if err == nil && x.Omitted != "" {
			cmd.PrintErrf("this export leaves out %s; to save all data of the daemons, use --all\n", x.Omitted)
		}
		if err == nil && x.Warning() != "" && !o.WithoutDiskMachines {
			cmd.PrintErrln("warning:", x.Warning())
		}
		return kv.Exit(err)
	}
	return cmd
}

// exportOutput is the destination of an export.
type exportOutput struct {
	path   string
	stream io.Writer // nil: the export replaces the regular file at path
	opened *os.File  // the stream, if the command has opened it
}

// openOutput finds the destination that --file names. It silences the command's notes if they would end up in the
// same place, because no import would accept the result.
func openOutput(cmd *cobra.Command, path string) (*exportOutput, error) {
	out := &exportOutput{path: path}
	stdout, stderr := cmd.OutOrStdout(), cmd.ErrOrStderr()
	info, err := os.Stat(path)
	isDescriptor := strings.HasPrefix(path, "/dev/fd/") || strings.HasPrefix(path, "/proc/")
	switch {
	case path == "-":
		out.stream = stdout
	case err != nil:
		return out, nil // the write reports any other cause than a new file
	case os.SameFile(info, infoOf(stdout)):
		out.stream = stdout
	case os.SameFile(info, infoOf(stderr)):
		out.stream = stderr
	case isDescriptor || !info.Mode().IsRegular():
		out.opened, err = os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return nil, err
		}
		out.stream = out.opened
	default:
		return out, nil
	}
	info = infoOf(out.stream)
	if info != nil && info.Mode().IsRegular() && info.Size() > 0 {
		out.close()
		return nil, usage(errors.New("the output already has content, so no import could read this export; " +
			"use -f FILE, or > in place of >>"))
	}
	if os.SameFile(info, infoOf(stderr)) || (isTerminal(out.stream) && isTerminal(stderr)) {
		cmd.SetErr(io.Discard) // main still prints the error of a failed export
	}
	return out, nil
}

func (o *exportOutput) write(export func(io.Writer) error) error {
	switch {
	case o.stream == nil:
		return backup.WriteFile(o.path, export)
	case isTerminal(o.stream):
		return export(backup.ToTerminal(o.stream))
	}
	return export(o.stream)
}

func (o *exportOutput) close() {
	if o.opened != nil {
		o.opened.Close()
	}
}
