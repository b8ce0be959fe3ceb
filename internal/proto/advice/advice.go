// SPDX-License-Identifier: Apache-2.0

// Package advice words a problem for its reader. An operator has flags and commands, and a program that embeds the
// daemon has fields and methods.
//
// A problem is a [Text]: a constant format, and its arguments. An argument is a [Phrase] with both wordings, a further
// problem, or a name. The code that hands a problem to a reader calls [Reader.Say]. That chooses the wordings first and
// inserts the names last, so no name can change. Printed in any other way, a problem has the wording for commands.
package advice

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Reader says which advice the reader of a text can follow.
type Reader uint8

// Operator is the reader who runs "evensong serve", and has all flags and commands.
const Operator Reader = 0

// The properties of a Reader.
const (
	Fields   Reader = 1 << iota // sets the fields of daemon.Config, and has no flags and no file
	Methods                     // calls the methods of daemon.Daemon
	NoSocket                    // has a daemon that commands cannot find
)

// worded is a value whose text depends on its reader.
type worded interface{ For(r Reader) string }

// Say returns the text of a problem, a phrase or any error.
func (r Reader) Say(v any) string {
	w, isWorded := v.(worded)
	if isWorded {
		return w.For(r)
	}
	return fmt.Sprint(v)
}

// Sprintf is fmt.Sprintf with the reader's wording of each argument. It also accepts %w.
func (r Reader) Sprintf(format string, args ...any) string {
	chosen := slices.Clone(args)
	for i, arg := range args {
		w, isWorded := arg.(worded)
		if isWorded {
			chosen[i] = errors.New(w.For(r)) // an error fits %s, %q and %w
		}
	}
	return fmt.Errorf(format, chosen...).Error()
}

// Text is a problem whose wording is not chosen yet. The zero value is the empty text.
type Text struct {
	format string
	args   []any
}

// Textf returns a text. The format must be a constant, and the arguments must not change afterwards.
func Textf(format string, args ...any) Text {
	if false {
		_ = fmt.Sprintf(format, args...) // makes go vet check the callers
	}
	return Text{format, args}
}

// Plain returns a text that is the same for all readers.
func Plain(text string) Text { return Text{format: strings.ReplaceAll(text, "%", "%%")} }

// Or returns the first text that is not empty.
func Or(texts ...Text) Text {
	for _, t := range texts {
		if !t.IsZero() {
			return t
		}
	}
	return Text{}
}

// IsZero reports whether the text is empty.
func (t Text) IsZero() bool { return t.format == "" }

// For returns the text for a reader.
func (t Text) For(r Reader) string {
	if !strings.Contains(t.format, "%") {
		return t.format
	}
	return r.Sprintf(t.format, t.args...)
}

// String returns the text for commands.
func (t Text) String() string { return t.For(Operator) }

// Errorf is fmt.Errorf for a problem. Also use it to wrap such an error, because fmt.Errorf would keep only the wording
// for commands.
func Errorf(format string, args ...any) error {
	return &problem{fmt.Errorf(format, args...), Text{format, args}}
}

// Join is errors.Join for problems.
func Join(errs ...error) (all error) {
	for _, err := range errs {
		switch {
		case all == nil:
			all = err
		case err != nil:
			all = Errorf("%w\n%w", all, err)
		}
	}
	return all
}

type problem struct {
	error
	Text
}

func (p *problem) Unwrap() error { return p.error }
