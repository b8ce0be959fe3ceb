// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
	"evensong/internal/shared/amount"
	"evensong/internal/shared/termsafe"
)

// This file has the commands for many keys, and the hints that lead users to them.

// ErrEmptySpace refuses an empty --space, which probably comes from an unset variable.
var ErrEmptySpace = errors.New("--space is empty; name the space")

// DeletePrefix deletes the keys that begin with a prefix. text is MAP/PREFIX.
func (s *Session) DeletePrefix(ctx context.Context, space, text string, o Output) error {
	m, prefix, _ := strings.Cut(text, "/")
	if m == "" || prefix == "" {
		return cli.Exit(cli.ExitUsage, fmt.Errorf("%q is not MAP/PREFIX; to delete all keys of a map, use --map", text))
	}
	return s.deleteMany(ctx, datajson.Request{Space: space, Map: m, Prefix: &prefix}, o)
}

// DeleteMap deletes all keys of a map.
func (s *Session) DeleteMap(ctx context.Context, space, name string, o Output) error {
	if name == "" || strings.Contains(name, "/") {
		return cli.Exit(cli.ExitUsage, fmt.Errorf("%q is not the name of a map; for a part of a map, use --prefix", name))
	}
	return s.deleteMany(ctx, datajson.Request{Space: space, Map: name, All: true}, o)
}

// DeleteSpace deletes all maps and counters of a space. Without yes, the error says how much that would be.
func (s *Session) DeleteSpace(ctx context.Context, space string, yes bool, o Output) error {
	if yes {
		return s.deleteMany(ctx, datajson.Request{Space: space, All: true}, o)
	}
	all, err := s.entries(ctx, datajson.Request{Space: space})
	if err != nil {
		return err
	}
	keys, counters := 0, 0
	for _, e := range all {
		if e.Counter != "" {
			counters++
		} else if !e.Machine {
			keys += e.Size
		}
	}
	return cli.Exit(cli.ExitUsage, fmt.Errorf("the space %q has %s and %s; to delete them, add --yes",
		space, amount.Of(keys, "key"), amount.Of(counters, "counter")))
}

// deleteMany sends a delete of many keys, and prints their number.
func (s *Session) deleteMany(ctx context.Context, r datajson.Request, o Output) error {
	if r.Space == "" { // probably an empty variable, and the daemon would take the default space
		return cli.Exit(cli.ExitUsage, ErrEmptySpace)
	}
	r.Do = datajson.DoDelete
	a, err := s.Ask(ctx, r)
	if err != nil || o.JSON || a.Deleted == nil {
		return o.result(&a, err)
	}
	what := amount.Of(*a.Deleted, "key")
	if r.Map == "" {
		what = fmt.Sprintf("the keys and counters of the space %q: %d", r.Space, *a.Deleted)
	}
	_, err = fmt.Fprintln(o, "deleted", what)
	return err
}

// Hint returns advice if a name looks like a prefix or a pattern, and no such key exists. verb is the command to
// suggest. Empty: no advice.
func (s *Session) Hint(ctx context.Context, verb, space, name string) string {
	r := Name(space, name)
	if !strings.HasSuffix(r.Key, "/") && !strings.HasSuffix(r.Key, "*") {
		return ""
	}
	r.Do, r.Stale = datajson.DoGet, true
	if a, _ := s.Ask(ctx, r); a.Outcome != datajson.NotFound {
		return ""
	}
	return fmt.Sprintf("%s is a single key, which does not exist; %s", termsafe.Name(name), Advice(verb, space, name))
}

// Advice names the command for all keys that begin like a name. A star at the end of the name does not count.
func Advice(verb, space, name string) string {
	name = strings.TrimRight(name, "*")
	m, prefix, _ := strings.Cut(name, "/")
	switch {
	case prefix != "":
		return "for all keys that begin so, use: " + command(verb+" --prefix", space, name)
	case verb == "delete":
		verb += " --map"
	}
	return "for the whole map, use: " + command(verb, space, m)
}

// command returns a command line that a user can paste.
func command(words, space, name string) string {
	if space != datajson.DefaultSpace && space != "" {
		words += " --space " + shellWord(space)
	}
	return "evensong kv " + words + " " + shellWord(name)
}

var plainWord = regexp.MustCompile(`^[\w./:@-]+$`)

// shellWord quotes a word for a shell.
func shellWord(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(termsafe.Escape(word), "'", `'\''`) + "'"
}
