// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"evensong/internal/cli"
)

// Output is the format of a command's output.
type Output struct {
	JSON bool
	Long bool // every field of a status even if there are several daemons
	// Summary shortens a status to a few lines and the troubles, unless Long is set. It is for terminals.
	Summary bool
	// Columns is the width of a status. Zero means usualColumns.
	Columns int
	// Screen shows a repeated status in place of the previous one. nil: all reports follow each other.
	Screen *Screen
	// Check gives the verdict on a single status, after all selected daemons have answered. It may be nil.
	Check func([]*Report) error
	// Recheck is the pause before a second look, which replaces a status that has failed. Zero means no second look.
	Recheck time.Duration
	rates   bool // tables have a column for them
}

// A status fits usualColumns. Below leastColumns, it would have too many lines to follow, and a terminal cuts them.
const (
	usualColumns = 80
	leastColumns = 40
)

func (o Output) columns() int {
	if o.Columns == 0 {
		return usualColumns
	}
	return max(leastColumns, min(o.Columns, usualColumns))
}

// atOnce makes f write to memory, and passes the result to w in one call. So "evensong status | head" does not fail
// with a closed pipe.
func atOnce(w io.Writer, f func(io.Writer) error) error {
	var b bytes.Buffer
	err := f(&b)
	if b.Len() > 0 {
		_, werr := w.Write(b.Bytes())
		err = errors.Join(err, werr)
	}
	return err
}

func (o Output) reports(w io.Writer, rs []*Report, stream bool) error {
	return atOnce(w, func(w io.Writer) error {
		switch {
		case o.JSON && stream: // one line for each value
			return json.NewEncoder(w).Encode(rs)
		case o.JSON:
			return cli.WriteJSON(w, rs)
		}
		err := o.writeReports(w, rs)
		if stream {
			fmt.Fprintln(w)
		}
		return err
	})
}

// writeReports prints all fields of one daemon and a table of its cluster, or a table of several daemons. On a screen,
// the table comes first, because the end may not fit.
func (o Output) writeReports(w io.Writer, rs []*Report) error {
	if o.Summary && !o.Long && len(rs) > 1 {
		return o.writeOverview(w, rs)
	}
	if len(rs) > 1 && !o.Long {
		if err := o.writeTable(w, rs); err != nil {
			return err
		}
		writeLastChanges(w, o.columns(), rs)
		return nil
	}
	for i, r := range rs {
		if i > 0 {
			fmt.Fprintln(w)
		}
		if err := o.writeReport(w, r); err != nil {
			return err
		}
	}
	return nil
}

func (o Output) writeReport(w io.Writer, r *Report) error {
	if r.Status == nil {
		name, text := silence(r)
		writeFolded(w, o.columns(), "daemon "+name+text)
		return nil
	}
	if o.Summary && !o.Long {
		return writeSummary(w, o.columns(), r)
	}
	status := func() error { return writeStatus(w, o.columns(), r) }
	table := func() error { return o.writeTable(w, r.Cluster) }
	first, second := status, table
	if len(r.Cluster) == 0 {
		return status()
	}
	if o.Screen != nil {
		first, second = table, status
	}
	if err := first(); err != nil {
		return err
	}
	fmt.Fprintln(w)
	return second()
}
