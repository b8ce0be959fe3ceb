// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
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
func atOnce(w io.Writer, f func(*strings.Builder) error) error {
	var b strings.Builder
	err := f(&b)
	if b.Len() > 0 {
		_, werr := io.WriteString(w, b.String())
		err = errors.Join(err, werr)
	}
	return err
}

func (o Output) reports(w io.Writer, rs []*Report, stream bool) error {
	return atOnce(w, func(w *strings.Builder) error {
		switch {
		case o.JSON && stream: // one line for each value
			return json.NewEncoder(w).Encode(rs)
		case o.JSON:
			return cli.WriteJSON(w, rs)
		}
		o.writeReports(w, rs)
		if stream {
			fmt.Fprintln(w)
		}
		return nil
	})
}

// writeReports prints all fields of one daemon and a table of its cluster, or a table of several daemons. On a screen,
// the table comes first, because the end may not fit.
func (o Output) writeReports(w *strings.Builder, rs []*Report) {
	switch {
	case len(rs) <= 1 || o.Long:
		for i, r := range rs {
			if i > 0 {
				fmt.Fprintln(w)
			}
			o.writeReport(w, r)
		}
	case o.Summary:
		o.writeOverview(w, rs)
	default:
		o.writeTable(w, rs)
		writeLastChanges(w, o.columns(), rs)
	}
}

func (o Output) writeReport(w *strings.Builder, r *Report) {
	switch {
	case r.Status == nil:
		name, text := silence(r)
		writeFolded(w, o.columns(), "daemon "+name+text)
	case o.Summary && !o.Long:
		writeSummary(w, o.columns(), r)
	case len(r.Cluster) == 0:
		writeStatus(w, o.columns(), r)
	case o.Screen != nil:
		o.writeTable(w, r.Cluster)
		fmt.Fprintln(w)
		writeStatus(w, o.columns(), r)
	default:
		writeStatus(w, o.columns(), r)
		fmt.Fprintln(w)
		o.writeTable(w, r.Cluster)
	}
}
