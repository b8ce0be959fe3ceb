// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"evensong/internal/cli"
	"evensong/internal/server/config"
	"evensong/internal/server/seal"
)

// newConfigKeyCommand makes keys of clusters, and lists the keys in a file.
func newConfigKeyCommand() *cobra.Command {
	show := false
	cmd := &cobra.Command{
		Use:   "key FILE",
		Short: "Create a key that encrypts traffic between daemons",
		Long: `Create a key that encrypts and authenticates traffic between daemons. "-" writes it to standard output.

FILE must not exist yet. Only its owner can read it. Copy it to the machines of all daemons over a secure channel, and set
ClusterKeyFile or --cluster-key-file to its path.

--show lists the IDs of the keys in FILE. Daemons encrypt with the first key and accept all. An ID is not secret.

Exit status: 0 success, 2 wrong usage, 3 FILE already exists, or cannot be written or read.

"evensong help security" explains how to change a key while daemons run.`,
		Example: `  evensong config key /etc/evensong/cluster.key
  evensong config key - >> /etc/evensong/cluster.key
  evensong config key --show /etc/evensong/cluster.key`,
		Args: arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if show {
				keys, err := config.ReadKeys(args[0])
				if err != nil {
					return cli.Exit(cli.ExitConfig, err)
				}
				for i, id := range keys.IDs() {
					what := "decrypts"
					if i == 0 {
						what = "encrypts and decrypts"
					}
					fmt.Fprintf(cmd.OutOrStdout(), "%v %s\n", id, what)
				}
				return nil
			}
			line := seal.Format(seal.Draw()) + "\n"
			if args[0] == "-" {
				_, err := fmt.Fprint(cmd.OutOrStdout(), line)
				return err
			}
			if err := writeNew(args[0], line); err != nil {
				return cli.Exit(cli.ExitConfig, errors.New(unwritten(args[0], err)))
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&show, "show", false, "list the IDs of the keys in the file")
	return cmd
}

// unwritten says why the key was not written to path, with advice.
func unwritten(path string, err error) string {
	info, _ := os.Stat(path)
	folder := filepath.Dir(path)
	reason, hint := err.Error(), "choose a directory in which this user can create files"
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		reason = e.Err.Error()
	}
	switch {
	case info != nil && info.IsDir():
		reason, hint = "the path is a directory", "choose a file in the directory, such as "+filepath.Join(path, "cluster.key")
	case errors.Is(err, fs.ErrExist):
		return path + " already exists. To change the key of running daemons, add a new key with \"evensong config key - >> " + path + "\"; see evensong help security"
	case errors.Is(err, fs.ErrNotExist):
		reason, hint = "the directory "+folder+" does not exist", "create the directory first, or choose another one"
	case errors.Is(err, fs.ErrPermission):
		reason, hint = "this user cannot create files in "+folder, "run the command as the owner of that directory, or choose another directory"
	}
	return "cannot write a key to " + path + ": " + reason + "; " + hint
}

// writeNew writes a new file, for its owner only.
func writeNew(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		os.Remove(path) // a part of a key is useless
	}
	return err
}
