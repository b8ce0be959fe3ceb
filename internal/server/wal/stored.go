// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"errors"
	"slices"
	"strings"

	"evensong/internal/proto/replica"
)

// Read reads the durable state that a daemon has left in a directory, and changes nothing there. It is nil if there is
// none. With ErrDamaged, it has the updates before the damage.
func Read(dir Dir) (*replica.DurableState, error) {
	l, mem, err := inspect(dir)
	if err != nil {
		return nil, err
	}
	return mem, l.damage
}

// inspect opens the log of any daemon, and changes nothing.
func inspect(dir Dir) (*Log, *replica.DurableState, error) {
	id, err := Owner(dir)
	if err != nil {
		return nil, nil, err
	}
	return Open(readOnly{dir}, id)
}

// Owner returns the ID of the daemon that has written a directory; zero if no file tells it.
func Owner(dir Dir) (daemon uint64, err error) {
	files, err := list(dir)
	if err != nil {
		return 0, err
	}
	for _, s := range slices.Backward(files.segments) {
		b, err := readFile(dir, s.name())
		if err != nil {
			return 0, err
		}
		if id, _, err := parseHeader(b, s.first); err == nil {
			return id, nil
		}
	}
	b, err := readFile(dir, boundsFile)
	daemon, _, _ = parseBounds(b)
	return daemon, err
}

// readOnly keeps the files that Open would remove or replace.
type readOnly struct{ Dir }

// Read returns the part of a segment on which two reads agree. A running daemon overwrites filler, so one read can see
// filler and then later records, which looks like damage.
func (d readOnly) Read(name string) ([]byte, error) {
	first, err := d.Dir.Read(name)
	if err != nil || !strings.HasPrefix(name, "log-") {
		return first, err
	}
	second, err := d.Dir.Read(name)
	n := 0
	for n < min(len(first), len(second)) && first[n] == second[n] {
		n++
	}
	return first[:n], err
}

func (readOnly) Create(string) (File, error) { return nil, errors.ErrUnsupported }
func (readOnly) Append(string) (File, error) { return nil, errors.ErrUnsupported }
func (readOnly) Remove(string) error         { return nil }
func (readOnly) Sync() error                 { return nil }
