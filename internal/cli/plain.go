// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"net"
	"os"
	"strings"

	"evensong/client"
	"evensong/internal/proto/frame"
)

// forCommands prints an error of the library in one sentence, without codes, repetitions and advice for Go programs.
type forCommands struct{ error }

// Error implements error.
func (e forCommands) Error() string { return plainly(e.error) }

// Unwrap returns the complete error.
func (e forCommands) Unwrap() error { return e.error }

// plainly returns the text of an error, and shortens the library's errors in it.
func plainly(err error) string {
	if e, ok := err.(*client.Error); ok {
		brief := *e
		for _, ending := range adviceForGo {
			brief.Detail = strings.TrimSuffix(brief.Detail, ending)
		}
		return Sentence(&brief)
	}
	text := err.Error()
	switch e := err.(type) {
	case interface{ Unwrap() error }:
		if inner := e.Unwrap(); inner != nil {
			text = strings.Replace(text, inner.Error(), plainly(inner), 1)
		}
	case interface{ Unwrap() []error }:
		for _, inner := range e.Unwrap() {
			text = strings.Replace(text, inner.Error(), plainly(inner), 1)
		}
	}
	return text
}

// Sentence returns the operation and the reason. It omits codes that say less than the detail.
func Sentence(e *client.Error) string {
	code := frame.Code(e.Code).Text()
	detail, cause := e.Detail, causeOf(e)
	if detail == code {
		detail = ""
	}
	switch e.Code {
	case 0:
		code = ""
	case client.ErrCouldNotConnect:
		detail = "" // it repeats the hint
	case client.ErrIllegalAddress, client.ErrIllegalName, client.ErrIllegalGroup, client.ErrAuth, client.ErrMessageTooLong:
		if detail+cause != "" {
			code = ""
		}
	default:
	}
	if isPostponed(e) {
		code = "" // the daemon is not full
	}
	if e.Code == client.ErrIllegalName && strings.HasPrefix(detail, `"`) {
		detail = "the name " + detail
	}
	var parts []string
	for _, s := range []string{e.Op, code, detail, cause} {
		if s != "" {
			parts = append(parts, s)
		}
	}
	return strings.Join(parts, ": ")
}

// causeOf returns the text of an error's cause, without the code and the names of system calls.
func causeOf(e *client.Error) string {
	if e.Err == nil {
		return ""
	}
	if dns, ok := errors.AsType[*net.DNSError](e.Err); ok {
		return dns.Err
	}
	if call, ok := errors.AsType[*os.SyscallError](e.Err); ok {
		return call.Err.Error()
	}
	return strings.TrimSuffix(plainly(e.Err), ": "+e.Code.Error())
}

// isPostponed reports whether the daemon could not check a password. The error's detail has the advice. e may be nil.
func isPostponed(e *client.Error) bool { return e != nil && e.Reason == "login-later" }
