// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"fmt"
	"io"
	"strings"
	"time"
)

// The pauses before each report. The first report waits, too, so a short command shows no progress.
const (
	terminalPause = 500 * time.Millisecond
	logPause      = 10 * time.Second
)

// A Progress reports the stages of an import or an export. On a terminal it rewrites one line, and otherwise it writes
// sparse lines. A nil Progress reports nothing. Methods must not be called concurrently.
type Progress struct {
	w          io.Writer
	isTerminal bool
	pause      time.Duration // before each report
	next       time.Time     // of the next report
	isSlow     bool          // Add has reported the present stage
	width      int           // of the line on the terminal; zero: there is none

	stage       string
	done, total int64
}

// NewProgress returns a Progress that writes to w.
func NewProgress(w io.Writer, isTerminal bool) *Progress {
	pause := logPause
	if isTerminal {
		pause = terminalPause
	}
	return &Progress{w: w, isTerminal: isTerminal, pause: pause, next: time.Now().Add(pause)}
}

// Begin begins a stage. Its report has a percentage of total. If the total is unknown, pass zero, and count bytes.
func (p *Progress) Begin(stage string, total int64) {
	if p == nil {
		return
	}
	p.stage = stage
	p.done = 0
	p.total = total
	if p.isSlow { // the stage after a slow one may be one long wait
		p.report()
	}
	p.isSlow = false
}

// Add counts finished work.
func (p *Progress) Add(n int) {
	if p == nil {
		return
	}
	p.done += int64(n)
	if !time.Now().Before(p.next) {
		p.report()
		p.isSlow = true
	}
}

// Reader returns a reader that counts the bytes of r.
func (p *Progress) Reader(r io.Reader) io.Reader { return progressReader{p, r} }

// Writer returns a writer for other output to the same terminal. It removes the line before each write.
func (p *Progress) Writer(w io.Writer) io.Writer { return progressWriter{p, w} }

// Clear removes the line from the terminal.
func (p *Progress) Clear() {
	if p != nil && p.width > 0 {
		fmt.Fprintf(p.w, "\r%s\r", strings.Repeat(" ", p.width))
		p.width = 0
	}
}

func (p *Progress) report() {
	text := p.stage
	switch {
	case p.done == 0:
	case p.total > 0:
		text += fmt.Sprintf(": %d %%", min(100*p.done/p.total, 100))
	default:
		text += fmt.Sprintf(": %d MiB", p.done>>20)
	}
	if p.isTerminal {
		fmt.Fprintf(p.w, "\r%-*s", p.width, text)
		p.width = max(p.width, len(text))
	} else {
		fmt.Fprintln(p.w, text)
	}
	p.next = time.Now().Add(p.pause)
}

type progressReader struct {
	p    *Progress
	from io.Reader
}

func (r progressReader) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	r.p.Add(n)
	return n, err
}

type progressWriter struct {
	p  *Progress
	to io.Writer
}

func (w progressWriter) Write(b []byte) (int, error) {
	w.p.Clear()
	return w.to.Write(b)
}
