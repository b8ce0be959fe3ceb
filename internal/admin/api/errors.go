// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"fmt"

	"evensong/internal/proto/advice"
)

// Codes of errors.
const (
	CodeInvalid     = "invalid"     // the request is wrong; status 400
	CodeAuth        = "auth"        // missing or unknown token; status 401
	CodeRefused     = "refused"     // not permitted here; status 403
	CodeNotFound    = "not-found"   // no such group, session or path; status 404
	CodeMethod      = "method"      // the path wants another method; status 405
	CodeConflict    = "conflict"    // the data does not match the condition in the request; status 409
	CodeTooLarge    = "too-large"   // the request is too large; status 413
	CodeUnavailable = "unavailable" // the daemon is stopping, or too busy to answer in time; status 503
	CodeFailed      = "failed"      // the request failed; status 500
	CodeUnknown     = "unknown"     // perhaps the data were changed; status 504
	CodeFull        = "full"        // there is no space for the data; status 507
)

// Error is the answer to a request that failed.
type Error struct {
	Code string `json:"code"`           // one of the constants, for programs
	Text string `json:"error"`          // a sentence for operators
	Next string `json:"next,omitempty"` // advice
	// Reason tells errors with the same code apart, for programs. It may be empty.
	Reason string `json:"reason,omitempty"`
	// Cause is for callers inside the daemon's process. It may be nil.
	Cause error `json:"-"`

	text, next advice.Text // of Advise
}

// Advise returns an error whose wording depends on its reader. cause may be nil, and next may be empty.
func Advise(code string, cause error, text, next advice.Text) *Error {
	return &Error{Code: code, Cause: cause, Text: text.String(), Next: next.String(), text: text, next: next}
}

// Worded returns the error with the finished sentences for a reader.
func (e *Error) Worded(r advice.Reader) *Error {
	if e.text.IsZero() {
		return e
	}
	return &Error{Code: e.Code, Cause: e.Cause, Text: e.text.For(r), Next: e.next.For(r), Reason: e.Reason}
}

// For returns the sentence and the advice for a reader.
func (e *Error) For(r advice.Reader) string { return e.Worded(r).Error() }

// ReasonUnknownPath comes with CodeNotFound if this release does not have the path.
const ReasonUnknownPath = "unknown path"

// ReasonWaiting comes with CodeUnavailable while the removal of a voter waits for stores. The caller repeats it.
const ReasonWaiting = "waiting"

// ReasonNoVoter comes with CodeConflict if nothing is left to remove.
const ReasonNoVoter = "no voter"

// Error returns the sentence and the advice.
func (e *Error) Error() string {
	if e.Next == "" {
		return e.Text
	}
	return e.Text + "; " + e.Next
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Cause }

// Refused reports whether the daemon refused the request, rather than failed.
func (e *Error) Refused() bool { return e.Code == CodeRefused || e.Code == CodeAuth }

// httpStatuses has the HTTP status of each code.
var httpStatuses = map[string]int{
	CodeInvalid: 400, CodeAuth: 401, CodeRefused: 403, CodeNotFound: 404, CodeMethod: 405, CodeConflict: 409,
	CodeTooLarge: 413, CodeUnavailable: 503, CodeUnknown: 504, CodeFull: 507,
}

// HTTPStatus returns the HTTP status of the code.
func (e *Error) HTTPStatus() int { return cmp.Or(httpStatuses[e.Code], 500) }

// Invalid is an error about a request.
func Invalid(next, format string, a ...any) *Error {
	return &Error{Code: CodeInvalid, Text: fmt.Sprintf(format, a...), Next: next}
}
