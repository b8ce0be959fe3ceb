// SPDX-License-Identifier: Apache-2.0

package user

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"unicode/utf8"

	"golang.org/x/term"

	"evensong/internal/shared/textfile"
)

// screen reads lines and prints text. print may be called while readLine waits.
type screen interface {
	setPrompt(prompt string)
	readLine() (string, error) // io.EOF at the end of the input
	print(text string)         // writes text and a newline
	complain(text string)      // prints an error
	interactive() bool
}

// newScreen edits lines if in and out are a terminal, and otherwise reads and writes plain lines. restore resets the
// terminal. Without a terminal, errors go to errOut.
func newScreen(in io.Reader, out, errOut io.Writer) (s screen, restore func()) {
	inFile, inOK := in.(*os.File)
	outFile, outOK := out.(*os.File)
	if !inOK || !outOK || !term.IsTerminal(int(inFile.Fd())) || !term.IsTerminal(int(outFile.Fd())) {
		return newPlainScreen(in, out, errOut), func() {}
	}
	state, err := term.MakeRaw(int(inFile.Fd()))
	if err != nil {
		// Some consoles do not support editing.
		return newPlainScreen(in, out, errOut), func() {}
	}
	ts := newTerminalScreen(struct {
		io.Reader
		io.Writer
	}{inFile, outFile})
	ts.size = func() (int, int, error) { return term.GetSize(int(outFile.Fd())) }
	return ts, func() {
		io.WriteString(outFile, "\r\x1b[K") // no prompt remains before the shell's
		term.Restore(int(inFile.Fd()), state)
	}
}

// plainScreen is for pipes and files: no prompts, no editing.
type plainScreen struct {
	in     *bufio.Reader
	mu     sync.Mutex // guards out and errOut
	out    io.Writer
	errOut io.Writer
}

// maxLineBytes bounds a line of input: the largest message of Spread's program.
const maxLineBytes = 102400

var errLineTooLong = errors.New("the line is longer than 102400 bytes")

func newPlainScreen(in io.Reader, out, errOut io.Writer) *plainScreen {
	return &plainScreen{in: bufio.NewReaderSize(in, maxLineBytes+2), out: out, errOut: errOut}
}

// newCommandScreen is newScreen for commands. A script of commands may be in UTF-16, or have a byte order mark.
func newCommandScreen(in io.Reader, out, errOut io.Writer) (scr screen, restore func()) {
	scr, restore = newScreen(in, out, errOut)
	plain, isPlain := scr.(*plainScreen)
	if isPlain {
		plain.in.Reset(textfile.NewReader(in))
	}
	return scr, restore
}

// encodingWarner warns once if a message is not UTF-8, or has a byte order mark. Messages keep all their bytes.
type encodingWarner struct {
	warn   func(text string)
	warned bool
}

func (w *encodingWarner) check(line []byte) {
	if !w.warned && (!utf8.Valid(line) || bytes.HasPrefix(line, []byte(textfile.Mark))) {
		w.warned = true
		w.warn("warning: the input is not plain UTF-8; it is sent unchanged")
	}
}

func (p *plainScreen) setPrompt(string)  {}
func (p *plainScreen) interactive() bool { return false }

func (p *plainScreen) readLine() (string, error) {
	line, err := p.in.ReadSlice('\n')
	switch {
	case errors.Is(err, bufio.ErrBufferFull):
		for errors.Is(err, bufio.ErrBufferFull) {
			_, err = p.in.ReadSlice('\n')
		}
		return "", errLineTooLong
	case err != nil && (len(line) == 0 || err != io.EOF):
		return "", err
	}
	return strings.TrimRight(string(line), "\r\n"), nil
}

func (p *plainScreen) print(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	io.WriteString(p.out, text+"\n")
}

func (p *plainScreen) complain(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	io.WriteString(p.errOut, text+"\n")
}

// terminalScreen edits lines. Text that is printed meanwhile appears above the line that the user types.
type terminalScreen struct {
	t    *term.Terminal
	size func() (width, height int, err error) // nil if unknown
}

func newTerminalScreen(rw io.ReadWriter) *terminalScreen {
	return &terminalScreen{t: term.NewTerminal(rw, "")}
}

func (s *terminalScreen) setPrompt(prompt string) { s.t.SetPrompt(prompt) }
func (s *terminalScreen) interactive() bool       { return true }

func (s *terminalScreen) readLine() (string, error) {
	// Asking for the size at each line needs no signal, which Windows does not have.
	if s.size != nil {
		if w, h, err := s.size(); err == nil && w > 0 && h > 0 {
			s.t.SetSize(w, h)
		}
	}
	line, err := s.t.ReadLine()
	if errors.Is(err, term.ErrPasteIndicator) {
		err = nil
	}
	return line, err
}

func (s *terminalScreen) print(text string)    { io.WriteString(s.t, text+"\n") }
func (s *terminalScreen) complain(text string) { s.print(text) }
