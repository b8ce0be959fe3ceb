// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"

	"evensong/client"
	"evensong/internal/backup"
	"evensong/internal/proto/advice"
	"evensong/internal/shared/dataclient"
	"evensong/replicated"
)

// ExportOptions are the options of [Daemon.Export]. The zero value saves everything.
type ExportOptions struct {
	// Space selects the maps and counters of one space, without its state machines. Empty means all spaces, with their
	// state machines.
	Space string
	// Stale exports this daemon's copy without a majority. It can be out of date.
	Stale bool
	// WithoutUsers leaves out etcd's users and roles, with the hashes of their passwords.
	WithoutUsers bool
	// WithoutDiskMachines accepts a backup that lacks the state of disk machines, because the program saves that state
	// with replicated.DiskObject.Backup.
	WithoutDiskMachines bool
}

// Export writes a backup of the replicated data to w, in the format of "evensong data export". Programs can read and
// write meanwhile. The backup has each space as it was at one moment, without ephemeral entries and locks.
//
// No export has the state of a replicated.DiskMachine. If there is one, an export of all spaces writes the whole backup
// and then fails. Save that state with replicated.DiskObject.Backup, and set WithoutDiskMachines.
//
// Export waits for a majority as long as ctx lasts. It fails if there is no data, or if [Config.AccessRules] hide a
// space. After an error, discard the output, because it may be incomplete.
func (d *Daemon) Export(ctx context.Context, w io.Writer, o ExportOptions) error {
	return d.failure("export", d.withSession(ctx, !o.Stale, func(ctx context.Context, s *dataclient.Session) (err error) {
		var x backup.Exported
		options := backup.ExportOptions{Stale: o.Stale, WithoutUsers: o.WithoutUsers, WithoutDiskMachines: o.WithoutDiskMachines}
		if o.Space == "" {
			x, err = backup.ExportAll(ctx, s, options, w)
		} else {
			x, err = backup.Export(ctx, s, o.Space, options, w)
		}
		if err == nil {
			err = x.CheckComplete(options, o.Space != "")
		}
		if err == nil && x.Warning() != "" && !o.WithoutDiskMachines {
			d.host.Config().Logger.Warn("export of replicated data", "reason", x.Warning())
		}
		return err
	}))
}

// ImportOptions are the options of [Daemon.Import]. Set at most one of Exact, Replace and Keep. Without them, an entry
// or a state machine that differs from the backup is an error, and the import changes nothing.
type ImportOptions struct {
	// Exact gives each space of the backup its saved content at one moment, and deletes the rest of that space.
	// Ephemeral entries and held locks stay. The data needs room for the old space beside the new one. In a space
	// with a disk machine, the other state machines are restored one by one after that moment.
	Exact bool
	// Replace overwrites the entries and state machines that differ.
	Replace bool
	// Keep leaves the entries and state machines that differ as they are, and imports the others.
	Keep bool

	// Space selects one space from a backup of all spaces. For a backup of one space, it names the target.
	Space string
	// Edited accepts a backup whose checksum is wrong, because you have edited it.
	Edited bool
	// WithoutUsers leaves etcd's users and roles as they are.
	WithoutUsers bool
	// Revisions is "lift", "keep" or "renumber", for the keys of etcd's clients: see "evensong data import --help".
	// Empty means "lift".
	Revisions string
}

// Import restores a backup of [Daemon.Export] or "evensong data export". Call it at one member. It waits for a majority
// as long as ctx lasts, and in a new cluster for all voters. With Exact, the members may use the data during the
// import. Afterwards they must open their state machines again.
//
// Import keeps the log of an existing disk machine, which continues to serve. To replace that log, delete the machine
// first. Import changes no store, and an imported log continues only when all members have opened their stores.
//
// Import reads all of r first, and changes nothing if the backup is damaged. Above 8 MiB, it needs a temporary file of
// about that size. If an import is interrupted, repeat it. [Config.AccessRules] must permit the reads and changes.
//
// If the backup does not fit, the error matches [replicated.ErrFull]. Import checks that before it writes. If the data
// becomes full during the import, a part of the backup may be restored.
func (d *Daemon) Import(ctx context.Context, r io.Reader, o ImportOptions) error {
	var notes, summary strings.Builder
	options := backup.ImportOptions{
		File: "the backup", Space: o.Space, Exact: o.Exact, Replace: o.Replace, Keep: o.Keep, Edited: o.Edited,
		WithoutUsers: o.WithoutUsers, Revisions: cmp.Or(backup.Revisions(o.Revisions), backup.LiftRevision),
		Notes: &notes, Reader: d.reader,
	}
	err := options.Check()
	if err == nil {
		err = d.withSession(ctx, true, func(ctx context.Context, s *dataclient.Session) error {
			return backup.Import(ctx, s, r, options, &summary)
		})
	}
	log := d.host.Config().Logger
	if notes.Len() > 0 {
		log.Warn("import of replicated data", "reason", strings.TrimSpace(notes.String()))
	}
	if summary.Len() > 0 {
		log.Info("import of replicated data", "result", strings.TrimSpace(summary.String()))
	}
	err = d.failure("import", err)
	if dataclient.IsFull(err) {
		return &wordedError{err.Error(), errors.Join(err, replicated.ErrFull)}
	}
	return err
}

// withSession calls use with a session for requests. If ctx ends, the error matches ctx.Err.
func (d *Daemon) withSession(ctx context.Context, needsMajority bool,
	use func(context.Context, *dataclient.Session) error,
) error {
	if needsMajority {
		err := d.host.Control().AwaitUpdates(ctx)
		if err != nil {
			return err
		}
	}
	conn, err := d.Dial(ctx, client.WithMembership(false), dataclient.Option())
	if err != nil {
		return err
	}
	defer conn.Close()
	// Hide the deadline of ctx. The session would report it as a daemon that does not answer.
	untimed, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	err = use(untimed, dataclient.NewSession(conn))
	switch {
	case err != nil && ctx.Err() != nil:
		return advice.Errorf("%w: %w", ctx.Err(), err)
	case err != nil && d.exit.stopping.Err() != nil:
		return errStopped
	}
	return err
}
