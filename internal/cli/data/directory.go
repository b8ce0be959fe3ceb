// SPDX-License-Identifier: Apache-2.0

package data

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/replica"
	"evensong/internal/server/wal"
)

// Directory is the replicated data in the state directory of a stopped daemon.
type Directory struct {
	Damage  error // not nil: the data ends at this damage
	gateway *dataserver.Gateway
}

// OpenDirectory reads a state directory, or the data directory in it, and changes nothing there. The result has all
// updates that the daemon has written. The last ones may be in it although their clients got no confirmation. With
// stale, it accepts the data before a damage on the disk.
func OpenDirectory(path string, stale bool) (*Directory, error) {
	files := dataFiles(path)
	memory, err := wal.Read(wal.Folder(files))
	switch {
	case errors.Is(err, os.ErrNotExist) && !errors.Is(err, wal.ErrDamaged):
		return nil, fail(cli.ExitFailure, "there is no directory %s", path)
	case errors.Is(err, wal.ErrDamaged) && memory != nil && memory.Epoch != 0 && !stale:
		return nil, fail(cli.ExitFailure, "%s: %w\nto export the older data before the damage, add --stale", files, err)
	case err != nil && (memory == nil || memory.Epoch == 0):
		return nil, fail(cli.ExitFailure, "%s: %w", files, err)
	case memory == nil:
		return nil, fail(cli.ExitFailure, "%s has no replicated data", path)
	}
	damage := err
	state, err := replica.Replay(memory)
	if err != nil {
		return nil, fail(cli.ExitFailure, "%s: %w", files, err)
	}
	if !state.Known() {
		return nil, fail(cli.ExitFailure, "%s: the data needs a later release of this program", files)
	}
	d := &Directory{damage, dataserver.NewGateway(1)}
	d.gateway.HandleState(0, 0, state, &dataserver.Effects{})
	return d, nil
}

// dataFiles returns the data directory in a state directory, and any other directory as it is.
func dataFiles(path string) string {
	files := filepath.Join(path, "data")
	if info, err := os.Stat(files); err == nil && info.IsDir() {
		return files
	}
	return path
}

// Ask answers a request for an export or for the spaces.
func (d *Directory) Ask(_ context.Context, r datajson.Request) (datajson.Answer, error) {
	var fx dataserver.Effects
	r.Stale = true // there is no other daemon to ask
	err := r.Check()
	if err != nil {
		return datajson.Mistake(err), err
	}
	d.gateway.Advance(0, &fx) // so that the read need not wait for its turn
	d.gateway.HandleJSONRequest(0, &dataserver.JSONRequest{Parsed: &r, Most: maxLine, Pass: dataserver.RootPass}, &fx)
	a := fx.Replies[0].Answer
	return *a, kv.Outcome(a)
}

// Close does nothing.
func (d *Directory) Close() error { return nil }
