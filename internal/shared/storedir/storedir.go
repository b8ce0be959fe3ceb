// SPDX-License-Identifier: Apache-2.0

// Package storedir keeps the facts about a program's store that must outlast a restart, and that must not change the
// store itself. They are in a small JSON file beside the store, one for each state machine. The package also keeps
// the stores that a transfer has replaced without a proof that the log includes them.
package storedir

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"evensong/internal/shared/durable"
)

// Notes are the facts about one store.
type Notes struct {
	Space, Machine string // for operators, because the file's name is a hash of them
	// ID identifies the store among the others, also after a change of its name or its content.
	ID uint64

	// Conflict is the last epoch of the daemons' data in which the store was checked after a fork.
	Conflict uint64 `json:",omitempty"`

	// Term is the last term in which the chain has confirmed the store. It outlasts the start of a transfer, which can
	// fail.
	Term uint64 `json:",omitempty"`

	// The other fields describe the content of the store, and end when a snapshot or an operator replaces it.

	// History is the ID of the state machine that the content belongs to.
	History uint64
	// Generation identifies the content in the findings of other programs.
	Generation uint32
	// Differs has the generations of the stores that had other results.
	Differs []uint32 `json:",omitempty"`
	// Forked is the mark at which the log has contradicted the content. No snapshot may replace that content.
	Forked string `json:",omitempty"`
	// Unconfirmed says that no log has confirmed the content since the daemons have noticed a fork.
	Unconfirmed bool `json:",omitempty"`
	// Diverged says why the content must not follow this log again.
	Diverged string `json:",omitempty"`
	// Damaged says why the content must not follow any log.
	Damaged string `json:",omitempty"`
	// Restore describes a backup that may have replaced the content.
	Restore *Restore `json:",omitempty"`
}

// A Restore is the note of a member that hosts a restore.
type Restore struct {
	Token    uint64
	Mark     string // of the backup
	Replaced string // the mark that the store had before
}

// SetRestore begins or ends a restore. Meanwhile programs without restores refuse the store as damaged, because they
// would believe the mark of the backup.
func (n *Notes) SetRestore(r *Restore) {
	n.Restore, n.Damaged = r, ""
	if r != nil {
		n.Damaged = "a restore has not finished; open the store with the release that has begun it"
	}
}

// IsBackup reports whether a store with a mark has the backup of an unfinished restore.
func (n *Notes) IsBackup(mark string) bool { return n.Restore != nil && n.Restore.Mark == mark }

// Renewed returns the notes for new content of the same store.
func (n *Notes) Renewed(history uint64) Notes {
	return Notes{
		Space: n.Space, Machine: n.Machine, ID: n.ID, Conflict: n.Conflict, Term: n.Term,
		History: history, Generation: rand.Uint32(),
	}
}

// Path returns the name of the file for a state machine.
func Path(dir, space, machine string) string {
	sum := sha256.Sum256([]byte(space + "/" + machine))
	return filepath.Join(dir, fmt.Sprintf("evensong-store-%x.json", sum[:8]))
}

// Load reads the notes of a state machine. It creates the directory and the file if they are missing.
func Load(dir, space, machine string) (n Notes, err error) {
	path := Path(dir, space, machine)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		n = Notes{Space: space, Machine: machine, ID: rand.Uint64() | 1, Generation: rand.Uint32()}
		err = os.MkdirAll(dir, 0o700)
		if err == nil {
			err = n.Save(dir)
		}
		return n, err
	}
	if err != nil {
		return n, err
	}
	err = json.Unmarshal(text, &n)
	if err != nil || n.ID == 0 || n.Space != space || n.Machine != machine {
		return Notes{}, fmt.Errorf("the file %s is damaged; move it aside together with the store", path)
	}
	return n, nil
}

// Save replaces the file in one step that survives a power failure.
func (n *Notes) Save(dir string) error {
	text, _ := json.MarshalIndent(n, "", "\t") // it has only numbers and strings
	path := Path(dir, n.Space, n.Machine)
	return replace(path, path+".next", func(w io.Writer) error {
		_, err := w.Write(append(text, '\n'))
		return err
	})
}

// replace writes the file next, and renames it in one step that survives a power failure.
func replace(path, next string, write func(io.Writer) error) error {
	err := durable.Replace(path, next, 0o600, func(f *os.File) error { return write(f) })
	if err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(path))
}

const savedSuffix = ".backup"

func (n *Notes) prefix(dir string) string {
	return strings.TrimSuffix(Path(dir, n.Space, n.Machine), "json")
}

// SaveStore writes a backup of the store with an index and a chain, unless that file exists. It returns the path.
func (n *Notes) SaveStore(dir string, index, chain uint64, write func(io.Writer) error) (string, error) {
	path := fmt.Sprintf("%s%d-%08x%s", n.prefix(dir), index, chain>>32, savedSuffix)
	_, err := os.Stat(path)
	if err != nil {
		err = replace(path, n.prefix(dir)+"next", write)
	}
	return path, err
}

// SavedStore returns the name of one of the files of SaveStore, or an empty one if there is none.
func SavedStore(dir, space, machine string) string {
	prefix := filepath.Base((&Notes{Space: space, Machine: machine}).prefix(dir))
	files, _ := os.ReadDir(dir) // the writes to the directory report its faults
	for _, f := range files {
		if strings.HasPrefix(f.Name(), prefix) && strings.HasSuffix(f.Name(), savedSuffix) {
			return f.Name()
		}
	}
	return ""
}
