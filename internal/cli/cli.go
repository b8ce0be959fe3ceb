// SPDX-License-Identifier: Apache-2.0

// Package cli has what the commands share: options of a session, dialing, errors with exit codes, pauses and JSON
// output. The packages below it have the logic of the commands.
package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"
)

// Exit codes, the same for all commands.
const (
	ExitFailure  = 1
	ExitUsage    = 2
	ExitConfig   = 3
	ExitBind     = 4
	ExitRefused  = 5
	ExitUnknown  = 6 // perhaps done
	ExitConflict = 7 // a condition does not hold, or another program has the lock
)

// ExitError is an error with the program's exit code, and perhaps the user's next step.
type ExitError struct {
	Code int
	Hint string // a sentence without a full stop; may be empty
	Err  error
}

// Error returns the cause, with the hint on a separate line.
func (e *ExitError) Error() string {
	if e.Hint == "" {
		return e.Err.Error()
	}
	return e.Err.Error() + "\n" + e.Hint
}

// Unwrap returns the cause.
func (e *ExitError) Unwrap() error { return e.Err }

// ExitCode returns one of the exit codes above.
func (e *ExitError) ExitCode() int { return e.Code }

// Exit gives err an exit code.
func Exit(code int, err error) error { return &ExitError{Code: code, Err: err} }

// Pause waits, or fails when ctx ends.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// WriteJSON prints the output of a command as indented JSON.
func WriteJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// Mistakes collects the errors in the settings of a command.
type Mistakes []error

// Check adds an error unless ok is true.
func (m *Mistakes) Check(ok bool, format string, a ...any) {
	if !ok {
		*m = append(*m, fmt.Errorf(format, a...))
	}
}
