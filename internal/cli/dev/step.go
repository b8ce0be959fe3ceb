// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"evensong/internal/shared/textfile"
)

// keyLine lists the keys. shortKeyLine is for a narrow screen.
const (
	keyLine      = "k kill  p pause  s start  c cut  h heal  ? help  q quit"
	shortKeyLine = "? lists the keys  q quit"
)

// help lists the user's steps, as keys and as lines.
const help = `
  keys   line      the daemon or network
  k c    kill c    crashes
  p c    pause c   gets no CPU time
  s c    start c   starts, or goes on
  c c    cut c     is cut off from the others
  h      heal      is whole again
  q      quit      the demo ends

The same works with a and b.
`

type verb struct {
	name string
	one  bool // it needs a daemon
}

// verbs are the steps. The first letter is enough.
var verbs = []verb{
	{"kill", true}, {"pause", true}, {"start", true}, {"cut", true},
	{"heal", false}, {"help", false}, {"quit", false},
}

// step is a step of the user.
type step struct {
	verb   string
	daemon int // for verbs that need a daemon
}

// parse reads a line such as "kill c", "k c" or "cut a,b/c".
func parse(line string) (s step, err error) {
	words := strings.Fields(line)
	if len(words) == 0 {
		return s, errors.New("the line is empty; help lists the steps")
	}
	if words[0] == "?" {
		words[0] = "help"
	}
	k := slices.IndexFunc(verbs, func(v verb) bool { return v.name == words[0] || v.name[:1] == words[0] })
	if k < 0 {
		return s, fmt.Errorf("unknown step %.40q; help lists the steps", words[0])
	}
	s.verb = verbs[k].name
	switch {
	case !verbs[k].one && len(words) > 1:
		return s, fmt.Errorf("%s stands alone", s.verb)
	case !verbs[k].one:
		return s, nil
	case len(words) != 2:
		return s, fmt.Errorf("%s needs a daemon, such as: %s c", s.verb, s.verb)
	}
	if s.daemon = slices.Index(names[:], words[1]); s.daemon < 0 {
		return s, fmt.Errorf("unknown daemon %.40q; use %s", words[1], strings.Join(names[:], ", "))
	}
	return s, nil
}

// keys turns single keys into lines.
type keys struct{ verb string }

// press returns a complete line, or a hint about the next key.
func (k *keys) press(b byte) (line, hint string) {
	if verb := k.verb; verb != "" {
		k.verb = ""
		if slices.Contains(names[:], string(b)) {
			return verb + " " + string(b), ""
		}
	}
	if b == '?' {
		return "help", ""
	}
	for _, v := range verbs {
		switch {
		case v.name[0] != b || v.name == "help":
		case v.one:
			k.verb = v.name
			return "", v.name + " which daemon? Press " + strings.Join(names[:], ", ")
		default:
			return v.name, ""
		}
	}
	if 'a' <= b && b <= 'z' {
		return "", "no key " + string(b) + "; ? lists the keys"
	}
	return "", ""
}

// read sends the user's lines to lines until in or ctx ends. With a screen, in has single keys.
func read(ctx context.Context, in io.Reader, lines chan<- string, p *printer) {
	pass := func(line string) bool {
		select {
		case lines <- line:
			return true
		case <-ctx.Done():
			return false
		}
	}
	if p.screen == nil {
		for s := bufio.NewScanner(textfile.NewReader(in)); s.Scan(); {
			if strings.TrimSpace(s.Text()) != "" && !pass(s.Text()) {
				return
			}
		}
		return
	}
	var k keys
	for r := bufio.NewReader(in); ; {
		b, err := r.ReadByte()
		if err != nil || ctx.Err() != nil {
			return
		}
		line, hint := k.press(b)
		p.ask(hint)
		if line == "quit" { // also during a long step
			p.stop()
			return
		}
		if line != "" && !pass(line) {
			return
		}
	}
}
