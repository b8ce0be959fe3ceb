// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"

	"evensong/internal/shared/amount"
	"evensong/internal/shared/backupfile"
)

// Check reads an export or the backup of a disk machine to its end, as an import or a restore would. It describes the
// content of an intact file. Of the options, it uses only those for reading.
func Check(ctx context.Context, in io.Reader, o ImportOptions) (string, error) {
	file := bufio.NewReader(in)
	head, _ := file.Peek(len(backupfile.Title)) // a later read repeats the error
	o.Progress.Begin("reading the file", o.FileBytes)
	if string(head) == backupfile.Title {
		return checkDiskBackup(ctx, o.Progress.Reader(file))
	}
	b := newBackup(&o)
	defer b.spool.close()
	err := b.read(ctx, file, false)
	if err != nil {
		return "", err
	}
	var entries, machines int
	var onDisk []string
	for _, s := range b.spaces {
		err = s.fit()
		if err != nil {
			return "", err
		}
		entries, machines = entries+s.entries, machines+len(s.machines)
		onDisk = append(onDisk, s.diskMachines()...)
	}
	text := fmt.Sprintf("an export with %s of %s", contents(entries, machines), amount.Of(len(b.spaces), "space"))
	if onDisk != nil {
		text += ", without the state of " + diskMachinesText(onDisk)
	}
	return text, nil
}

func checkDiskBackup(ctx context.Context, in io.Reader) (string, error) {
	r, err := backupfile.NewReader(in)
	var size int64
	for err == nil && ctx.Err() == nil {
		var n int64
		n, err = io.CopyN(io.Discard, r, 1<<20)
		size += n
	}
	switch {
	case err == nil:
		return "", errInterrupted
	case errors.Is(err, io.EOF):
		return fmt.Sprintf("the backup of a disk machine, with %d bytes of state", size), nil
	}
	return "", err
}
