// SPDX-License-Identifier: Apache-2.0

// Package data prints the lists of "evensong data". Package backup has the logic of exports and imports.
package data

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"text/tabwriter"

	"evensong/internal/backup"
	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/shared/dataclient"
	"evensong/internal/shared/termsafe"
)

func fail(code int, format string, a ...any) error {
	return cli.Exit(code, fmt.Errorf(format, a...))
}

// Spaces lists the spaces that have data, as a table or in JSON.
func Spaces(ctx context.Context, s dataclient.Asker, asJSON bool, w io.Writer) error {
	all, _, err := dataclient.ListSpaces(ctx, s)
	if err != nil {
		return kv.Exit(err)
	}
	if asJSON {
		return json.NewEncoder(w).Encode(all)
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "SPACE\tBYTES")
	for _, e := range all {
		fmt.Fprintf(tw, "%s\t%d\n", termsafe.Name(e.Space), e.Size)
	}
	return tw.Flush()
}

// DirectoryError returns the error for the import of a directory. It names the file to import.
func DirectoryError(path string) error {
	for _, inside := range []string{"member/snap/db", "snap/db", "db"} {
		file := filepath.Join(path, inside)
		info, err := os.Stat(file)
		if err == nil && info.Mode().IsRegular() {
			return backup.Unreadable(path, fmt.Errorf("it is a directory of etcd; stop that etcd, and import %s", file))
		}
	}
	return backup.Unreadable(path, fmt.Errorf("it is a directory; name an export, a snapshot or etcd's member/snap/db. "+
		"For the state directory of a daemon, first run: evensong data export --all --dir %s -f FILE", path))
}
