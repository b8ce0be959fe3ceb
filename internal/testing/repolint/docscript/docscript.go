// SPDX-License-Identifier: Apache-2.0

// Package docscript extracts the commands from documents. A test can run them like a reader, and compare their output
// with the document.
//
// A block is a fenced one after a comment on a separate line:
//
//	<!-- run -->
//	```console
//	$ evensong pub chat hello
//	$ evensong sub --timeout 1s chat
//	#alice#d to chat (agreed, type 0, 5 bytes): hello
//	```
//
// A line that begins with "$ " is a command for the shell. The lines after it, up to the next command, are its output.
// In them "..." matches any text in a line, and a line of only "..." any number of lines. A line without that sign
// before the first command is an error. Words in the comment are options:
//
//	<!-- run status=2 -->              the last command ends with this exit status; all others must end with 0
//	<!-- run background ready=TEXT --> the block's one command runs beside the next blocks, which begin when it has
//	                                   printed the text; it must end on its own, and its output
//	                                   is compared at the end of the document
//	<!-- run background ready=TEXT daemon --> the command is a daemon, which a test gives free addresses
//	<!-- run background ready=TEXT interrupt --> the command gets the reader's Ctrl-C at the end of the document
//	<!-- run background ready=TEXT as=alice --> the command has a terminal of this name
//	<!-- run at=alice typed=1 -->      the block shows that terminal: one typed line, then printed ones, which
//	                                   a test awaits
//	<!-- run add=--port=4803 -->       a test adds this to the last command
//
// A value with spaces needs quotation marks: ready="a b c". Two options apply to the whole document, in any block:
//
//	<!-- run checkout -->              the commands run in a copy of the source, and find only daemons that they start
//	<!-- run ports=4803,4804 -->       a test replaces each of these numbers by a free port, in commands and outputs
//
// A block that only sets up or ends the test stands inside its comment, so that readers do not see it. Its first line
// ends with "hidden", and "-->" follows the block.
//
// A block fenced as "sh" is one script without "$ " signs, for readers to copy. Its output is not compared.
package docscript

import (
	"bufio"
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// A Block is one marked block of a document.
type Block struct {
	// Line is where its first line is, from 1.
	Line     int
	Commands []Command
	// Status is the exit status of the last command.
	Status int
	// Background and Ready are for a command that runs beside the next blocks.
	Background bool
	Ready      string
	// Daemon says that this command serves clients, and would take the addresses of a daemon that runs here.
	Daemon bool
	// Interrupt says that the command runs until the reader presses Ctrl-C.
	Interrupt bool
	// As names the terminal of a background command. At is the terminal that a block without commands shows: Typed are
	// the lines that the reader types there, Printed those that follow.
	As, At         string
	Typed, Printed []string
	// Checkout and Ports are for the whole document.
	Checkout bool
	Ports    []string

	add        string
	typedLines int
	script     bool
}

// A Command has the text that a reader types, and its output.
type Command struct {
	Line   int
	Text   string
	Output []string
}

// Blocks are the marked blocks of a Markdown document, in order.
func Blocks(document []byte) ([]Block, error) {
	var blocks []Block
	var mark *Block // a comment was read, the fence comes next
	var open *Block // inside a marked fence
	fence := ""     // what ends the fence we are in
	lines := bufio.NewScanner(bytes.NewReader(document))
	lines.Buffer(nil, len(document)+1)
	for n := 1; lines.Scan(); n++ {
		line := lines.Text()
		trimmed := strings.TrimSpace(line)
		switch {
		case fence != "" && trimmed == fence:
			if open != nil {
				if err := open.check(); err != nil {
					return nil, fmt.Errorf("line %d: %w", open.Line, err)
				}
				if open.add != "" {
					open.Commands[len(open.Commands)-1].Text += " " + open.add
				}
				blocks = append(blocks, *open)
			}
			fence, open = "", nil
		case open != nil && open.At != "":
			if len(open.Typed) < open.typedLines {
				open.Typed = append(open.Typed, line)
			} else {
				open.Printed = append(open.Printed, line)
			}
		case open != nil && open.script:
			if len(open.Commands) == 0 {
				open.Commands = []Command{{Line: n, Text: line, Output: []string{"..."}}}
			} else {
				open.Commands[0].Text += "\n" + line
			}
		case open != nil:
			if text, ok := strings.CutPrefix(line, "$ "); ok {
				open.Commands = append(open.Commands, Command{Line: n, Text: text})
			} else if len(open.Commands) == 0 {
				return nil, fmt.Errorf("line %d: output before the first command", n)
			} else {
				last := &open.Commands[len(open.Commands)-1]
				last.Output = append(last.Output, line)
			}
		case fence != "":
		case strings.HasPrefix(trimmed, "```"), strings.HasPrefix(trimmed, "~~~"):
			fence = trimmed[:3]
			if open, mark = mark, nil; open != nil {
				open.Line, open.script = n+1, trimmed[3:] == "sh"
			}
		case strings.HasPrefix(trimmed, "<!-- run"):
			b, err := parseMark(trimmed)
			if err != nil {
				return nil, fmt.Errorf("line %d: %w", n, err)
			}
			mark = b
		case mark != nil && trimmed != "":
			return nil, fmt.Errorf("line %d: a run comment must stand right above a fenced block", n)
		}
	}
	if open != nil || mark != nil {
		return nil, fmt.Errorf("the last marked block does not end")
	}
	return blocks, lines.Err()
}

var markWord = regexp.MustCompile(`[^\s=]+(="[^"]*"(\s|$)|=\S*)?`)

func parseMark(comment string) (*Block, error) {
	text, ok := strings.CutSuffix(strings.TrimPrefix(comment, "<!--"), "-->")
	if !ok {
		text, ok = strings.CutSuffix(text, " hidden")
	}
	words := markWord.FindAllString(text, -1)
	if !ok || len(words) == 0 || words[0] != "run" {
		return nil, fmt.Errorf("%q is not a run comment", comment)
	}
	b := &Block{}
	for _, w := range words[1:] {
		key, value, _ := strings.Cut(w, "=")
		if quoted := strings.TrimSpace(value); len(quoted) > 1 && quoted[0] == '"' && quoted[len(quoted)-1] == '"' {
			value = quoted[1 : len(quoted)-1]
		}
		switch key {
		case "interrupt":
			b.Interrupt = true
		case "as":
			b.As = value
		case "at":
			b.At = value
		case "checkout":
			b.Checkout = true
		case "ports":
			b.Ports = strings.Split(value, ",")
		case "add":
			b.add = value
		case "background":
			b.Background = true
		case "daemon":
			b.Daemon = true
		case "ready":
			b.Ready = value
		case "status", "typed":
			n, err := strconv.Atoi(value)
			if err != nil {
				return nil, fmt.Errorf("%s: want a number", w)
			}
			if key == "status" {
				b.Status = n
			} else {
				b.typedLines = n
			}
		default:
			return nil, fmt.Errorf("unknown word %q in a run comment", w)
		}
	}
	return b, nil
}

func (b *Block) check() error {
	switch {
	case b.At != "" && len(b.Typed) == b.typedLines && !b.Background && b.add == "":
		return nil
	case b.At != "" || b.typedLines > 0:
		return fmt.Errorf("a block with at=NAME shows the typed lines and what is printed then, and runs no command")
	case len(b.Commands) == 0:
		return fmt.Errorf("a run block without a command")
	case b.Background && (len(b.Commands) != 1 || b.Ready == "" && b.As == ""):
		return fmt.Errorf("a background block needs one command, and ready=TEXT or as=NAME")
	case !b.Background && (b.Ready != "" || b.Daemon || b.Interrupt || b.As != ""):
		return fmt.Errorf("ready, daemon, interrupt and as are for background blocks")
	}
	return nil
}

// Match compares a command's output with the document, and describes the first difference; empty if there is none.
func Match(want []string, got string) string {
	var lines []string
	if got != "" {
		lines = strings.Split(strings.TrimSuffix(got, "\n"), "\n")
	}
	if matchLines(want, lines) {
		return ""
	}
	return fmt.Sprintf("printed\n\t%s\nwant\n\t%s", strings.Join(lines, "\n\t"), strings.Join(want, "\n\t"))
}

func matchLines(want, got []string) bool {
	for ; len(want) > 0; want, got = want[1:], got[1:] {
		if strings.TrimSpace(want[0]) == "..." {
			for i := range len(got) + 1 {
				if matchLines(want[1:], got[i:]) {
					return true
				}
			}
			return false
		}
		if len(got) == 0 || !matchLine(strings.Split(want[0], "..."), got[0]) {
			return false
		}
	}
	return len(got) == 0
}

// matchLine wants the parts in order, the first at the beginning and the last at the end. Blanks at a line's end do not
// count, because editors remove them.
func matchLine(parts []string, line string) bool {
	line = strings.TrimRight(line, " \t\r")
	rest, ok := strings.CutPrefix(line, parts[0])
	if !ok {
		return false
	}
	if len(parts) == 1 {
		return strings.TrimRight(rest, " ") == ""
	}
	for _, p := range parts[1 : len(parts)-1] {
		_, after, found := strings.Cut(rest, p)
		if !found {
			return false
		}
		rest = after
	}
	return strings.HasSuffix(rest, parts[len(parts)-1])
}
