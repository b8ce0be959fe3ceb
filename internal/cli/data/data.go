// SPDX-License-Identifier: Apache-2.0

// Package data is the logic of backups of replicated data, for "evensong data" and for package daemon.
//
//	export.go  writes a backup                  file.go       reads one, and knows its form
//	import.go  restores it                      directory.go  reads the data of a stopped daemon
//	dropped.go lists dropped updates            machine.go    restores state machines
//	etcd.go    takes data of an etcd            store.go      restores the keys of etcd's clients
//	exact.go   replaces whole spaces            users*.go     saves and restores etcd's users and roles
//	room.go    checks that an import fits       revisions.go  chooses the revisions of etcd's keys
//	compare.go compares the file with a space   write.go      writes maps and counters
//	space.go   keeps the entries of a file      table.go      sorts these entries
//	packed.go  recognizes compressed files      spool.go      keeps the sorted entries in a temporary file
//	progress.go reports the progress
package data

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"

	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/proto/datajson"
	"evensong/internal/shared/termsafe"
)

func fail(code int, format string, a ...any) error {
	return cli.Exit(code, fmt.Errorf(format, a...))
}

// Entries returns a number of entries as text.
func Entries(n int) string {
	if n == 1 {
		return "1 entry"
	}
	return fmt.Sprintf("%d entries", n)
}

// Spaces lists the spaces that have data, as a table or in JSON.
func Spaces(ctx context.Context, s Session, asJSON bool, w io.Writer) error {
	all, _, err := kv.ListSpaces(ctx, s)
	if err != nil {
		return err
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

// name is an entry as users see it.
func name(l *datajson.Line) string {
	if l.Counter != "" {
		return termsafe.Name(l.Counter)
	}
	return termsafe.Name(l.Map + "/" + l.Key)
}
