// SPDX-License-Identifier: Apache-2.0

package run

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/internal/cli/bench"
	"evensong/internal/cli/timing"
)

// Origin says where figures come from. A result embeds it as its first field.
type Origin struct {
	Machine string
	Commit  string
	Options string // the command that repeats the measurement
	Time    time.Time
}

func from(ctx context.Context, name string) Origin {
	command := "go run -C bench ./" + name
	for _, arg := range os.Args[1:] {
		if strings.ContainsAny(arg, " \"'$\\") {
			arg = strconv.Quote(arg)
		}
		command += " " + arg
	}
	return Origin{bench.ThisMachine().String(), commit(ctx), command, time.Now().UTC().Truncate(time.Second)}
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

// Result is what a program measured.
type Result interface {
	Markdown() string
	Text() string // for a terminal
}

// Write writes r as "markdown" or "text".
func Write(w io.Writer, format string, r Result) error {
	text := r.Text
	if format == "markdown" {
		text = r.Markdown
	}
	_, err := io.WriteString(w, text())
	return err
}

// Table has a row of titles, then rows with as many cells.
type Table [][]string

// InMarkdown returns the origin and the tables.
func (o *Origin) InMarkdown(tables ...Table) string {
	var b strings.Builder
	line := func(cells []string) { fmt.Fprintf(&b, "| %s |\n", strings.Join(cells, " | ")) }
	fmt.Fprintf(&b, "Machine: %s. Commit %s, %s. Command:\n\n    %s\n\n", o.Machine, o.Commit, o.Time.Format(time.DateOnly), o.Options)
	for i, t := range tables {
		if i > 0 {
			b.WriteString("\n")
		}
		line(t[0])
		line(slices.Repeat([]string{"---"}, len(t[0])))
		for _, cells := range t[1:] {
			line(cells)
		}
	}
	return b.String()
}

// InText returns the origin and the tables.
func (o *Origin) InText(tables ...Table) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s; commit %s\n\n", o.Machine, o.Commit)
	for i, t := range tables {
		if i > 0 {
			b.WriteString("\n")
		}
		width := make([]int, len(t[0]))
		for _, cells := range t {
			for i, c := range cells {
				width[i] = max(width[i], len([]rune(c)))
			}
		}
		for _, cells := range t {
			for i, c := range cells {
				fmt.Fprintf(&b, "%-*s  ", width[i], c)
			}
			b.WriteString("\n")
		}
	}
	return b.String()
}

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

// Progress is one line that changes on a terminal, and new lines elsewhere.
type Progress struct {
	W        io.Writer
	Off      bool
	terminal bool
	open     bool
}

// Say shows a step.
func (p *Progress) Say(format string, a ...any) {
	switch {
	case p.Off:
	case p.terminal:
		fmt.Fprintf(p.W, "\r\x1b[K"+format, a...)
		p.open = true
	default:
		fmt.Fprintf(p.W, format+"\n", a...)
	}
}

// Note prints a line that stays, also without progress.
func (p *Progress) Note(format string, a ...any) {
	p.done()
	fmt.Fprintf(p.W, format+"\n", a...)
}

// done clears the line.
func (p *Progress) done() {
	if p.open {
		fmt.Fprint(p.W, "\r\x1b[K")
		p.open = false
	}
}
