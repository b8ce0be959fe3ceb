// SPDX-License-Identifier: Apache-2.0

// Package backup saves and restores replicated data, for the commands and for package daemon. Its errors have a
// [dataclient.Kind], and their caller chooses the wording: see package advice.
//
//	export.go  writes a backup                  file.go       reads one, and knows its form
//	import.go  restores it                      directory.go  reads the data of a stopped daemon
//	progress.go reports the progress            machine.go    restores state machines
//	etcd.go    takes data of an etcd            store.go      restores the keys of etcd's clients
//	exact.go   replaces whole spaces            users*.go     saves and restores etcd's users and roles
//	room.go    checks that an import fits       revisions.go  chooses the revisions of etcd's keys
//	compare.go compares the file with a space   write.go      writes maps and counters
//	space.go   keeps the entries of a file      table.go      sorts these entries
//	spool.go   keeps the sorted entries in a temporary file
//	diskmachines.go keeps their logs            exact_logs.go restores the machines beside such a log
//	output.go  writes to files and terminals    check.go      checks a file without a cluster
package backup

import (
	"fmt"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/datajson"
	"evensong/internal/shared/dataclient"
	"evensong/internal/shared/termsafe"
)

func fail(kind dataclient.Kind, format string, a ...any) error {
	return &dataclient.Error{Kind: kind, Err: advice.Errorf(format, a...)}
}

// Entries returns a number of entries as text.
func Entries(n int) string {
	if n == 1 {
		return "1 entry"
	}
	return fmt.Sprintf("%d entries", n)
}

// name is an entry as users see it.
func name(l *datajson.Line) string {
	if l.Counter != "" {
		return termsafe.Name(l.Counter)
	}
	return termsafe.Name(l.Map + "/" + l.Key)
}
