// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"

	"evensong/internal/cli"
)

// Screen is a terminal that passes on single keys.
type Screen interface {
	// Width is the number of columns.
	Width() int
	// Prompt replaces the line below the output.
	Prompt(text string)
	// Close removes that line, and ends the keys.
	Close()
}

// printer writes lines of several goroutines.
type printer struct {
	mu     sync.Mutex
	w      io.Writer
	color  bool
	screen Screen // nil: none
	stop   func() // called when a line cannot be written

	asks, does string // for the prompt: an open question to the user, and the step under way

	links []link
	rows  int // lines that the printer has written, from the first line of the last links on
}

// colors are the colors of the talkers.
var colors = [...]string{"\x1b[36m", "\x1b[33m", "\x1b[35m"}

const bold, reset = "\x1b[1m", "\x1b[0m"

// say writes text at the left margin.
func (p *printer) say(format string, a ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.write(fmt.Sprintf(format, a...))
}

// strong is like say, for the few lines that the user looks for. It wraps them to fit the screen.
func (p *printer) strong(format string, a ...any) {
	for _, text := range wrap(fmt.Sprintf(format, a...), p.width()) {
		if p.color {
			text = bold + text + reset
		}
		p.say("%s", text)
	}
}

// width is the number of characters in a line; zero: any number.
func (p *printer) width() int {
	if p.screen == nil {
		return 0
	}
	return max(0, p.screen.Width()-1)
}

// show writes text after the names of talkers.
func (p *printer) show(by who, text string) { p.all([]remark{{by, text}}) }

// remark is a line about some of the talkers.
type remark struct {
	by   who
	text string
}

// margin is the width of the names of all talkers, as show writes them.
const margin = len("ada ben cem  ")

// all writes remarks that belong together.
func (p *printer) all(list []remark) {
	p.mu.Lock()
	defer p.mu.Unlock()
	width := p.width() - margin
	var lines []string
	for _, r := range list {
		front := ""
		for t, name := range talkers {
			switch {
			case !r.by[t]:
				name = strings.Repeat(" ", len(name))
			case p.color:
				name = colors[t] + name + reset
			}
			front += name + " "
		}
		for _, line := range wrap(r.text, width) {
			lines = append(lines, front+" "+line)
			front = strings.Repeat(" ", margin-1)
		}
	}
	p.keepLinks(len(lines))
	for _, line := range lines {
		p.write(line)
	}
}

// wrap wraps text between words, so that lines have at most width characters if possible. It does not wrap for very
// small widths.
func wrap(text string, width int) (lines []string) {
	if width < 20 || strings.TrimSpace(text) == "" {
		return []string{text}
	}
	return cli.Wrap(text, width)
}

func (p *printer) write(text string) {
	p.rows += 1 + strings.Count(text, "\n")
	if _, err := io.WriteString(p.w, text+"\n"); err != nil {
		p.stop()
	}
}

// ask shows a question to the user instead of the keys. An empty one removes it.
func (p *printer) ask(question string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.asks = question
	p.prompt()
}

// doing shows the step under way instead of the keys. An empty one removes it.
func (p *printer) doing(step string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.does = step
	p.prompt()
}

func (p *printer) prompt() {
	switch {
	case p.screen == nil:
	case p.asks != "":
		p.screen.Prompt(p.asks)
	case p.does != "":
		p.screen.Prompt(p.does + " ...")
	case 0 < p.width() && p.width() < len(keyLine):
		p.screen.Prompt(shortKeyLine)
	default:
		p.screen.Prompt(keyLine)
	}
}

// muted drops warnings while quiet is set, but no errors.
type muted struct {
	slog.Handler
	quiet *atomic.Bool
}

func (m *muted) Enabled(ctx context.Context, l slog.Level) bool {
	return (l >= slog.LevelError || !m.quiet.Load()) && m.Handler.Enabled(ctx, l)
}

func (m *muted) WithAttrs(a []slog.Attr) slog.Handler { return &muted{m.Handler.WithAttrs(a), m.quiet} }
