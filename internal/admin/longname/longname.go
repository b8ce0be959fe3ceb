// SPDX-License-Identifier: Apache-2.0

// Package longname shows daemons by the names that operators gave them. Protocols, files and JSON use short names, such
// as produc~zdbcfr~ong-0 for production-evensong-0 (config.ShortName).
package longname

import (
	"cmp"
	"strings"
	"sync"
)

// maxNames bounds a table. At the bound, a new name replaces the oldest one.
const maxNames = 1024

// Table has the long names that a daemon knows. Its methods may be called concurrently. The zero value is empty, and a
// nil table can be read.
type Table struct {
	mu    sync.Mutex
	long  map[string]string // by short name
	order []string          // short names, the oldest first
}

// Add notes the long name of a daemon.
func (t *Table) Add(short, long string) {
	if long == "" {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.long == nil {
		t.long = map[string]string{}
	}
	if t.long[short] == "" {
		t.order = append(t.order, short)
	}
	t.long[short] = long
	if len(t.order) > maxNames {
		delete(t.long, t.order[0])
		t.order = t.order[1:]
	}
}

// Long returns the long name for a short one. It returns other names unchanged.
func (t *Table) Long(name string) string {
	if t == nil {
		return name
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return cmp.Or(t.long[name], name)
}

// In replaces the short names in a text. A name stays where programs need it: in a private name (#user#NAME), in a path
// (/NAME), and in the position of an event stream (NAME=). A name also stays if its long form has characters that host
// names lack, because these could break JSON.
func (t *Table) In(text string) string {
	if t == nil || !strings.Contains(text, "~") { // each short name has one
		return text
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	var b strings.Builder
	done := 0 // b has the text up to here
	for i := 0; i < len(text); i++ {
		begin := i
		for i < len(text) && inName(rune(text[i])) {
			i++
		}
		long := t.long[text[begin:i]]
		if strings.ContainsFunc(long, func(r rune) bool { return r != '.' && !inName(r) }) {
			continue
		}
		if long == "" || begin > 0 && strings.Contains("#/", text[begin-1:begin]) || strings.HasPrefix(text[i:], "=") {
			continue
		}
		b.WriteString(text[done:begin] + long)
		done = i
	}
	return b.String() + text[done:]
}

// inName reports whether the short form of a host name can have a character.
func inName(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '-' || r == '_' || r == '~'
}
