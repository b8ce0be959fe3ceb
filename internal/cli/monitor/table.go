// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/cli"
	"evensong/internal/shared/termsafe"
)

// table aligns columns. It escapes texts of other programs before, because that changes their width.
type table struct{ *tabwriter.Writer }

func newTable(w io.Writer) table { return table{tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)} }

func (t table) Write(p []byte) (int, error) { return termsafe.Writer(t.Writer).Write(p) }

// writeTable prints a line for each daemon, and remarks below the table. With names of 19 characters, the longest that
// daemons have, the table fits usualColumns.
func (o Output) writeTable(w *strings.Builder, rs []*Report) {
	o.writeRows(w, rs)
	notesOf(rs, listAll).write(w, o.columns(), listAll)
}

// writeRows prints a line for each daemon.
func (o Output) writeRows(w *strings.Builder, rs []*Report) {
	t := newTable(w)
	row := func(name, state, up, clients, messages, speed, retransmitted string) {
		if o.rates {
			messages += "\t" + speed
		}
		fmt.Fprintln(t, strings.Join([]string{name, state, up, clients, messages, retransmitted}, "\t"))
	}
	row("DAEMON", "STATE", "UP", "CLIENTS", "MESSAGES", "PER SEC", "RETRANSMITS")
	for _, r := range rs {
		s, name := r.Status, cmp.Or(r.Daemon, r.At)
		if s == nil {
			row(name, "no answer", "-", "-", "-", "-", "-")
			continue
		}
		speed := "-"
		if r.Delta != nil && r.Delta.Seconds > 0 {
			speed = short(uint64(float64(r.Delta.Messages)/r.Delta.Seconds + 0.5))
		}
		row(s.Name, state(s), age(s.Uptime), short(uint64(s.Clients.All())), short(s.Order.DeliveredMessages), speed,
			short(s.Packets.Retransmitted))
	}
	_ = t.Flush() // to memory
}

// notesOf returns the remarks about daemons.
func notesOf(rs []*Report, list lister) (all notes) {
	for _, r := range rs {
		s := r.Status
		if s == nil {
			all.add(silence(r))
			continue
		}
		// Omit the missing daemons only if all have lines of their own: a part would read as the whole list.
		rest := *s
		if !slices.ContainsFunc(s.Missing, func(m api.Member) bool {
			return !slices.ContainsFunc(rs, func(r *Report) bool { return r.Daemon == m.Name && r.Status == nil })
		}) {
			rest.Missing = nil
		}
		if text := remark(&rest, r.when, list); text != "" {
			all.add(cmp.Or(r.Daemon, r.At), ": "+text)
		}
	}
	return all
}

// notes are lines below a table.
type notes []note

// note is a text about daemons. It follows their names.
type note struct {
	names []string
	text  string
}

func (n notes) write(w io.Writer, columns int, list lister) {
	for _, x := range n {
		writeFolded(w, columns, list.join(x.names)+x.text)
	}
}

// add adds a note about a daemon. If another daemon has the same note, both share a line.
func (n *notes) add(name, text string) {
	for i := range *n {
		if x := &(*n)[i]; x.text == text && text[0] == ':' { // and not a sentence about one daemon
			x.names = append(x.names, name)
			return
		}
	}
	*n = append(*n, note{[]string{name}, text})
}

// silence returns the name of a daemon and, as the rest of a sentence, the reason for its silence.
func silence(r *Report) (name, text string) {
	name, text = cmp.Or(r.Daemon, r.At), r.Error
	if rest, ok := strings.CutPrefix(text, "daemon "+name+" "); ok {
		return name, " " + rest
	}
	if errors.Is(r.err, admin.ErrNotOwner) {
		text = strings.Replace(text, " "+r.At, "", 1) // so that the text is the same for all daemons
	}
	return name, ": " + text
}

// state returns the state in at most nine characters.
func state(s *api.Status) string {
	switch {
	case s.Ready:
		return "ready"
	case s.State == "operational":
		return "not ready"
	}
	return s.State
}

// short returns a number in at most six characters: 999999, 1.0M, 999M, 1.0G.
func short(n uint64) string {
	if n < 1e6 {
		return fmt.Sprint(n)
	}
	x, unit := float64(n)/1e6, 0
	for ; x >= 999.5 && unit < len("MGTPE")-1; unit++ {
		x /= 1000
	}
	if x < 9.95 {
		return fmt.Sprintf("%.1f%c", x, "MGTPE"[unit])
	}
	return fmt.Sprintf("%.0f%c", x, "MGTPE"[unit])
}

// age returns a duration in its two largest units.
func age(d api.Duration) string {
	const day = 24 * time.Hour
	t := time.Duration(d)
	switch {
	case t < time.Minute:
		return fmt.Sprintf("%ds", t/time.Second)
	case t < time.Hour:
		return fmt.Sprintf("%dm%ds", t/time.Minute, t%time.Minute/time.Second)
	case t < day:
		return fmt.Sprintf("%dh%dm", t/time.Hour, t%time.Hour/time.Minute)
	case t < 100*day:
		return fmt.Sprintf("%dd%dh", t/day, t%day/time.Hour)
	}
	return fmt.Sprintf("%dd", t/day)
}

// fold divides text into lines of at most so many columns, between words. It cuts only words that are longer than a
// line. All lines are indented as the text is.
func fold(text string, most int) (lines []string) {
	indent := text[:len(text)-len(strings.TrimLeft(text, " "))]
	room := max(most-len(indent), 1)
	for _, line := range cli.Wrap(text, room) {
		for rest := []rune(line); len(rest) > room; rest = rest[room:] {
			lines, line = append(lines, indent+string(rest[:room])), string(rest[room:])
		}
		lines = append(lines, indent+line)
	}
	return lines
}

// writeFolded writes a paragraph. Its further lines are indented.
func writeFolded(w io.Writer, columns int, text string) {
	fmt.Fprintln(w, strings.Join(fold(text, columns-2), "\n  "))
}

// writeLastChanges prints, below a table, the causes of the last membership change: one line for each ring.
func writeLastChanges(w io.Writer, columns int, rs []*Report) {
	told := map[string]bool{}
	for _, r := range rs {
		if s := r.Status; s != nil && len(s.Changes) > 0 && !told[s.Changes[0].Ring] {
			told[s.Changes[0].Ring] = true
			writeFolded(w, columns, "last change "+changeText(&s.Changes[0]))
		}
	}
}
