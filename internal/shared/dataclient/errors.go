// SPDX-License-Identifier: Apache-2.0

package dataclient

import (
	"cmp"
	"errors"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/datajson"
)

// Kind says what an error means for the data.
type Kind uint8

// The kinds of errors.
const (
	Failed       Kind = iota // none of the other kinds
	Invalid                  // the request or an option is malformed
	Refused                  // the daemon or the state of the data forbids it
	Unknown                  // the change may have taken effect
	Conflict                 // a condition does not hold
	Disconnected             // the cause is an error of the connection
)

// Error is the error of a request, or of an operation that consists of requests.
type Error struct {
	Kind Kind
	Err  error
}

// Error returns the text of the cause.
func (e *Error) Error() string { return e.Err.Error() }

// For returns the text for a reader.
func (e *Error) For(r advice.Reader) string { return r.Say(e.Err) }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// KindOf returns the kind of the outermost Error in err, or else Failed.
func KindOf(err error) Kind {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return Failed
	}
	return e.Kind
}

// fullError marks its cause as a lack of capacity.
type fullError struct{ cause error }

func (e fullError) Error() string              { return e.cause.Error() }
func (e fullError) For(r advice.Reader) string { return r.Say(e.cause) }
func (e fullError) Unwrap() error              { return e.cause }

// Full returns the error for a change that does not fit into the data. It has the kind Refused and the text of cause.
func Full(cause error) error { return &Error{Refused, fullError{cause}} }

// IsFull reports whether err is or wraps an error of Full.
func IsFull(err error) bool { return errors.As(err, new(fullError)) }

// Outcome returns the error of an answer; nil: it is done.
func Outcome(a *datajson.Answer) error {
	kind := Refused
	switch a.Outcome {
	case datajson.Done:
		return nil
	case datajson.NotFound, datajson.TooLarge:
		kind = Failed
	case datajson.Invalid:
		kind = Invalid
	case datajson.Unknown:
		kind = Unknown
	case datajson.Conflict:
		kind = Conflict
	}
	text := cmp.Or(a.Text, "the daemon answered: "+a.Outcome)
	if a.Outcome == datajson.Full {
		return Full(errors.New(text))
	}
	return &Error{kind, errors.New(text)}
}
