// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
)

// DiskConfig configures a program's copy of a [DiskMachine].
type DiskConfig struct {
	// Name is the name of this member. Keep it when you replace the member's machine.
	Name string
	// Members are the names of all members with a store, including Name. Give each member the same list. A new state
	// machine waits for all of them. The log keeps a roster, which a name enters when a running program lists it and
	// its store is ready. It leaves when no running program lists it, provided that most members run and have synced.
	//
	// Without a list, the program can only join a state machine that exists, and its store does not count as a copy.
	Members []string
	// ListMembers takes the place of Members for a list that changes while the program runs. The copy calls it about
	// once a second, and keeps the previous list after an error. It may wait until its context ends. The list may lack
	// Name. Daemon.DiskConfig sets it to the voters.
	ListMembers func(ctx context.Context) ([]string, error)
	// Streams carries snapshots between the members, inside a TLS connection that needs no setting. The copy closes
	// it, also if OpenDiskMachine fails.
	Streams Streams
	// Dir is a directory on the volume of the store. The copy keeps the store's identity there, the operations that
	// arrive during a transfer, and the backup of a store that a transfer may have deprived of writes. Several
	// state machines can share it.
	Dir string

	// Copies is how many stores must have synced an operation before the daemons drop it. Zero means a majority of
	// the members. It applies only when the state machine begins. That default then follows the roster, and a number
	// stays until [Space.SetCopies].
	Copies int
	// LogBytes bounds the operations in the daemons' memory. A member that has missed less than half of it needs no
	// transfer. Zero means 64 MiB. The smallest value among the members applies, and a low DataLimit lowers it.
	LogBytes int
}

// complete returns all problems of a configuration, and sets its defaults.
func (c *DiskConfig) complete() error {
	var problems []error
	require := func(isValid bool, format string, args ...any) {
		if !isValid {
			problems = append(problems, fmt.Errorf(format, args...))
		}
	}
	for _, name := range append([]string{c.Name}, c.Members...) {
		err := update.CheckName(name)
		require(err == nil, "DiskConfig.Name or Members: %w", err)
	}
	c.Members = slices.Sorted(slices.Values(c.Members))
	count := len(c.Members)
	require(len(slices.Compact(slices.Clone(c.Members))) == count, "DiskConfig.Members has a name twice")
	require(count == 0 || slices.Contains(c.Members, c.Name), "DiskConfig.Members lacks the Name %q; add it", c.Name)
	require(c.Dir != "", "set DiskConfig.Dir to a directory beside the store")
	require(c.Streams != nil, "set DiskConfig.Streams, for example to a result of Daemon.Streams or ListenTCP")
	if c.Streams != nil {
		address := c.Streams.Addr().String()
		problems = append(problems, checkDialable(address))
		require(len(c.Name)+len(address) <= disklog.MaxNames,
			"DiskConfig.Name and the address of Streams have more than %d bytes together", disklog.MaxNames)
	}
	require(c.Copies >= 0 && (count == 0 || c.Copies <= count),
		"DiskConfig.Copies is %d; use at least 1, and at most the number of Members", c.Copies)
	require(count == 0 || c.ListMembers == nil, "DiskConfig has both Members and ListMembers; set only one")
	c.LogBytes = cmp.Or(c.LogBytes, disklog.DefaultLogBytes)
	require(c.LogBytes >= disklog.MinLogBytes, "DiskConfig.LogBytes is %d; use at least %d bytes",
		c.LogBytes, disklog.MinLogBytes)
	return errors.Join(problems...)
}
