// SPDX-License-Identifier: Apache-2.0

package run

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"evensong/internal/cli/bench"
	"evensong/internal/cli/timing"
)

// origin says where figures come from.
type origin struct {
	machine, commit string
	command         string // repeats the measurement
	time            time.Time
}

func from(ctx context.Context, name string) origin {
	command := "go run -C bench ./" + name
	for _, arg := range os.Args[1:] {
		if strings.ContainsAny(arg, " \"'$\\") {
			arg = strconv.Quote(arg)
		}
		command += " " + arg
	}
	return origin{bench.ThisMachine().String(), commit(ctx), command, time.Now().UTC()}
}

// commit is that of the checkout, with a plus if files have changed. Without git, it is empty.
func commit(ctx context.Context) string {
	out, err := exec.CommandContext(ctx, "git", "rev-parse", "--short", "HEAD").Output()
	if err != nil {
		return ""
	}
	id := strings.TrimSpace(string(out))
	out, err = exec.CommandContext(ctx, "git", "status", "--porcelain", "--untracked-files=no").Output()
	if err == nil && len(out) > 0 {
		id += "+"
	}
	return id
}

// Table has a row of titles, then rows with as many cells.
type Table [][]string

// Markdown returns the table in the form of the manual.
func (t Table) Markdown() string {
	var b strings.Builder
	rule := slices.Repeat([]string{"---"}, len(t[0]))
	for _, cells := range slices.Concat(t[:1], Table{rule}, t[1:]) {
		fmt.Fprintf(&b, "| %s |\n", strings.Join(cells, " | "))
	}
	return b.String()
}

// text returns the table for a terminal.
func (t Table) text() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, cells := range t {
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	_ = w.Flush() // a Builder does not fail
	return b.String()
}

// report returns the origin and the tables as "markdown" or "text".
func (o origin) report(format string, tables []Table) string {
	text, render := fmt.Sprintf("%s; commit %s\n", o.machine, o.commit), Table.text
	if format == "markdown" {
		render = Table.Markdown
		text = fmt.Sprintf("Machine: %s. Commit %s, %s. Command:\n\n    %s\n",
			o.machine, o.commit, o.time.Format(time.DateOnly), o.command)
	}
	for _, t := range tables {
		text += "\n" + render(t)
	}
	return text
}

// Milliseconds converts a time for a table.
func Milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// Median is the middle value, or the mean of the two in the middle.
func Median(values []float64) float64 { return timing.Describe(values).Median }

// Ratios divides the values of two sides that had turns in the same rounds. It is zero where the second value is.
func Ratios(of, to []float64) []float64 {
	list := make([]float64, min(len(of), len(to)))
	for i := range list {
		if to[i] != 0 {
			list[i] = of[i] / to[i]
		}
	}
	return list
}

// Number has at least three digits, and spaces between groups of three.
func Number(v float64) string {
	switch {
	case v < 10:
		return fmt.Sprintf("%.2f", v)
	case v < 100:
		return fmt.Sprintf("%.1f", v)
	}
	s := fmt.Sprintf("%.0f", v)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + " " + s[i:]
	}
	return s
}

// Rounded has two significant digits, because runs differ by more than a third digit would show.
func Rounded(v float64) string {
	v, _ = strconv.ParseFloat(strconv.FormatFloat(v, 'g', 2, 64), 64) // the text is a number
	if v >= 1000 {
		return strings.ReplaceAll(Number(v), " ", ",")
	}
	return strconv.FormatFloat(v, 'f', -1, 64)
}

// Say shows a step, unless the run is quiet.
func (b *Bench) Say(format string, a ...any) {
	if !b.Quiet {
		b.Note(format, a...)
	}
}

// Note prints a line, also in a quiet run.
func (b *Bench) Note(format string, a ...any) { fmt.Fprintf(b.Log, format+"\n", a...) }
