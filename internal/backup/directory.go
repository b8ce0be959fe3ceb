// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/replica"
	"evensong/internal/server/wal"
	"evensong/internal/shared/dataclient"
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
	files := DataFiles(path)
	memory, err := wal.Read(wal.Folder(files))
	switch {
	case errors.Is(err, os.ErrNotExist) && !errors.Is(err, wal.ErrDamaged):
		return nil, fail(dataclient.Failed, "there is no directory %s", path)
	case errors.Is(err, wal.ErrDamaged) && memory != nil && memory.Epoch != 0 && !stale:
		return nil, fail(dataclient.Failed, "%s: %w\nto export the older data before the damage, add %s",
			files, err, advice.Stale)
	case err != nil && (memory == nil || memory.Epoch == 0):
		return nil, fail(dataclient.Failed, "%s: %w", files, err)
	case memory == nil:
		return nil, fail(dataclient.Failed, "%s has no replicated data", path)
	}
	damage := err
	state, err := replica.Replay(memory)
	if err != nil {
		return nil, fail(dataclient.Failed, "%s: %w", files, err)
	}
	if !state.Known() {
		return nil, fail(dataclient.Failed, "%s: the data needs a later release of this program", files)
	}
	d := &Directory{damage, dataserver.NewGateway(1)}
	d.gateway.HandleState(0, 0, state, &dataserver.Effects{})
	return d, nil
}

// DataFiles returns the data directory in a state directory, and any other directory as it is.
func DataFiles(path string) string {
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
	return *a, dataclient.Outcome(a)
}

// Close does nothing.
func (d *Directory) Close() error { return nil }
