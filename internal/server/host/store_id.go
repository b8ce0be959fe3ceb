// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"

	"evensong/internal/server/wal"
)

// idFile of the state directory has the number that distinguishes this daemon from another one with its name; see
// replica.Config.
const idFile = "id"

func encodeID(id uint64) []byte {
	return withChecksum(fmt.Appendf(nil, "evensong daemon 1 %016x ", id))
}

func decodeID(b []byte) (uint64, error) { return decodeLine(b, "evensong daemon ", "%x", encodeID) }

// storedID reads the file. The ID is zero if the file is damaged or missing.
func storedID(dir string) (id uint64, exists bool, err error) {
	path := filepath.Join(dir, idFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, false, nil
	}
	if err != nil {
		return 0, true, fmt.Errorf("cannot read the ID of the daemon: %w", err)
	}
	if id, err = decodeID(b); errors.Is(err, errNewer) {
		return 0, true, fmt.Errorf("%s: %w", path, err)
	}
	return id, true, nil
}

// readID returns the number of the daemon, and draws it at the first start. If its file is damaged or missing, the
// files of the data tell the number.
func readID(dir string, data wal.Dir) (id uint64, repaired bool, err error) {
	id, exists, err := storedID(dir)
	if id != 0 || err != nil {
		return id, false, err
	}
	if id, err = wal.Owner(data); err != nil {
		return 0, false, err
	}
	if id != 0 {
		return id, writeState(dir, idFile, encodeID(id)) == nil, nil // after an error, the check tries again
	}
	for id == 0 {
		id = rand.Uint64()
	}
	return id, exists, writeState(dir, idFile, encodeID(id))
}
