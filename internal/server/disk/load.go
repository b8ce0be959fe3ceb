// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"math"
	"os"
	"path/filepath"
	"strings"

	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/shares"
)

// A daemon that loads more data than it can hold would be killed at each start, and could not serve its groups. So it
// leaves such data on the disk. The sizes of the files decide first, and then the log that they contain.

// FilesNeed returns the memory that the data in a state directory need, if the daemon must not read them; else zero.
func FilesNeed(state string, memory int64) int64 {
	var snapshot, entries int64
	// The oldest segment can have entries that the snapshot replaces.
	first := int64(0)
	files, _ := os.ReadDir(filepath.Join(state, DataDir)) // sorted; the next reader reports errors
	for _, f := range files {
		info, err := f.Info()
		switch {
		case err != nil:
		case strings.HasPrefix(f.Name(), "log-"):
			if entries == 0 {
				first = info.Size()
			}
			entries += info.Size()
		case strings.HasPrefix(f.Name(), "snapshot-") && filepath.Ext(f.Name()) == "" && snapshot == 0:
			snapshot = info.Size() // the oldest one stays until the log begins with the next
		}
	}
	all := snapshot + entries
	canRead := all <= math.MaxInt && (!shares.IsKnown(memory) || all <= shares.Loading.Of(memory))
	if canRead && node.CanLoad(memory, replica.Size{Snapshot: int(snapshot), Entries: int(entries - first)}) {
		return 0
	}
	return shares.Data.Needs(all)
}

// Bytes returns the size of the replicated data in a state directory.
func Bytes(dir string) (bytes int64) {
	if dir == "" {
		return 0
	}
	list, _ := os.ReadDir(filepath.Join(dir, DataDir))
	for _, e := range list {
		if i, err := e.Info(); err == nil { // else it has just been removed
			bytes += i.Size()
		}
	}
	return bytes
}
