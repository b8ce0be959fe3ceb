// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"evensong/internal/cli"
	"evensong/internal/shared/termsafe"
)

// A Screen shows a repeated report on a terminal, in place of the previous one. At the end, the terminal has its former
// text again, with the last report below.
type Screen struct {
	W io.Writer
	// Size returns the size of the terminal. The user can change it at any time.
	Size func() (columns, rows int)
}

// Codes for a terminal. On the alternate screen, nothing scrolls. Without automatic line breaks, a line with wide
// characters stays one line.
const (
	enterScreen = "\x1b[?1049h\x1b[?7l"
	leaveScreen = "\x1b[?7h\x1b[?1049l"
	topLeft     = "\x1b[H"
	clearLine   = "\x1b[K"
	clearBelow  = "\x1b[J"
)

// resizeLook is the time between two checks of the terminal's size.
const resizeLook = 200 * time.Millisecond

// show asks for a report every interval until ctx ends. The report is a function that returns the text for a width. If
// the terminal changes its size, show draws the same report again. An error of the first report ends show.
func (s *Screen) show(ctx context.Context, interval time.Duration, next func() (func(columns int) string, error)) error {
	last := ""
	defer func() {
		if last != "" {
			io.WriteString(s.W, leaveScreen+last+"\n")
		}
	}()
	for {
		report, err := next()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil && last == "" {
			return err
		}
		if err != nil {
			report = func(columns int) string { return strings.Join(fold(err.Error(), columns), "\n") }
		}
		columns, rows := -1, -1
		for end := time.Now().Add(interval); time.Now().Before(end); {
			if c, r := s.Size(); c != columns || r != rows {
				columns, rows = c, r
				before := last
				last = fit(termsafe.Escape(report(columns)), columns, rows)
				frame := drawing(last, rows)
				if before == "" {
					frame = enterScreen + frame
				}
				if _, err := io.WriteString(s.W, frame); err != nil {
					return err
				}
			}
			if cli.Pause(ctx, min(resizeLook, time.Until(end))) != nil {
				return nil
			}
		}
	}
}

// fit returns the part of a text that fits the terminal. The last line has the number of missing lines.
func fit(text string, columns, rows int) string {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	for i, line := range lines {
		if r := []rune(line); len(r) > columns {
			lines[i] = string(r[:columns])
		}
	}
	if rows <= 0 || len(lines) <= rows {
		return strings.Join(lines, "\n")
	}
	missing := fmt.Sprintf("(%d more lines)", len(lines)-rows+1)
	return strings.Join(append(lines[:rows-1:rows-1], missing), "\n")
}

// drawing writes a text over the previous one. It clears each line before the new text, because the cursor stays on the
// last character of a full line.
func drawing(text string, rows int) string {
	b := topLeft + clearLine + strings.ReplaceAll(text, "\n", "\n"+clearLine)
	if strings.Count(text, "\n")+1 < rows {
		b += "\n" + clearBelow
	}
	return b
}
