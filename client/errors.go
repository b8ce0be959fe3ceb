// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"strings"

	"evensong/internal/proto/frame"
)

// Code is a result number of the client protocol, with the value that Spread's C library returns. It implements
// error: errors.Is finds it in the errors of this package, and errors.AsType[client.Code] extracts it.
type Code int8

// Error codes. Test for them with errors.Is.
const (
	// ErrIllegalAddress (-1): the address is malformed, or its host is unknown.
	ErrIllegalAddress Code = -1
	// ErrCouldNotConnect (-2): no daemon listens at the address.
	ErrCouldNotConnect Code = -2
	// ErrQuota (-3): the daemon accepts no more sessions, because it is full or cut off from the other daemons. A
	// daemon that cannot check the password now sends this code, too. Try again, or dial another daemon.
	ErrQuota Code = -3
	// ErrNoName (-4): the daemon requires a private name. See WithName.
	ErrNoName Code = -4
	// ErrIllegalName (-5): the private name is too long or has an illegal character.
	ErrIllegalName Code = -5
	// ErrNotUnique (-6): another session of this daemon uses the private name, or used it until a moment ago.
	ErrNotUnique Code = -6
	// ErrVersion (-7): the daemon does not support this protocol version.
	ErrVersion Code = -7
	// ErrLost (-8): the session is lost. The daemon closed it, or the connection broke. After Close, the error is
	// ErrClosed instead.
	ErrLost Code = -8
	// ErrConnectionClosed is ErrLost, under the name that it has in Spread's C library.
	ErrConnectionClosed = ErrLost
	// ErrAuth (-9): authentication failed, or the daemon's access rules refused the request.
	ErrAuth Code = -9
	// ErrClosed (-11): the program has closed the session. ErrLost means that it did not.
	ErrClosed Code = -11
	// ErrIllegalService (-12): the service is not exactly one level, or it has a reserved bit.
	ErrIllegalService Code = -12
	// ErrIllegalMessage (-13): the daemon sent something that violates the protocol.
	ErrIllegalMessage Code = -13
	// ErrIllegalGroup (-14): a group name is illegal, or the message has no group or too many.
	ErrIllegalGroup Code = -14
	// ErrMessageTooLong (-17): the message is larger than the session allows.
	ErrMessageTooLong Code = -17
	// ErrIllegalParam (-24): an option has an invalid value.
	ErrIllegalParam Code = -24
)

// String returns the protocol's name of the code, such as "REJECT_AUTH".
func (c Code) String() string { return frame.Code(c).String() }

// Error returns a sentence with the name and the number.
func (c Code) Error() string { return frame.Code(c).Error() }

// Known reports whether the protocol defines the code.
func (c Code) Known() bool { return frame.Code(c).Known() }

// Byte returns the code as it travels in a handshake.
func (c Code) Byte() byte { return byte(c) }

// Error is the type of the errors that this package returns. errors.Is and errors.AsType find both Code and Err. If a
// context ended the wait, Err is context.Canceled or context.DeadlineExceeded.
type Error struct {
	// Op is the operation that failed, such as "dial 4803@host".
	Op string
	// Code is zero if the protocol has no number for the error, for example when a context has ended.
	Code Code
	// Reason is the daemon's reason as a fixed word, such as "slow-bytes", for programs to compare. The Spread
	// protocol has none. Dial adds its own words:
	//
	//	port            the port of the address is not a number from 1 to 65535
	//	other-protocol  the server does not seem to speak the Evensong protocol
	//	before-auth     the daemon has refused before it offered methods, perhaps because it requires TLS
	//	no-password     the daemon does not offer the method PWORD
	//	wants-password  it offers PWORD, but not the chosen method
	//	login-later     it cannot check the password now
	//	wants-ip        it offers IP, but neither NULL nor PWORD
	//	older-daemon    the session is for replicated data, and the daemon runs a release before 0.8.0
	Reason string
	// Detail explains the error in a sentence. It can be empty.
	Detail string
	// Err is the cause. It may be nil.
	Err error
}

// Error returns the operation, the code, the detail and the cause in one line.
func (e *Error) Error() string {
	var parts []string
	add := func(s string) {
		if s != "" {
			parts = append(parts, s)
		}
	}
	add(e.Op)
	if e.Code != 0 && !errors.Is(e.Err, e.Code) {
		add(e.Code.Error())
	}
	if e.Detail != frame.Code(e.Code).Text() { // a daemon's sentence may be the code's
		add(e.Detail)
	}
	if e.Err != nil {
		add(e.Err.Error())
	}
	return strings.Join(parts, ": ")
}

// Unwrap returns Code and Err, if they are set.
func (e *Error) Unwrap() []error {
	var errs []error
	if e.Code != 0 {
		errs = append(errs, e.Code)
	}
	if e.Err != nil {
		errs = append(errs, e.Err)
	}
	return errs
}

// errClosed is the error of a session after Close.
var errClosed error = &Error{Code: ErrClosed, Detail: "closed by this program"}

// wrap adds the operation to err, which is the end of a context or of the session. All callers share the latter, so
// wrap copies it.
func wrap(op string, err error) error {
	if e, ok := err.(*Error); ok {
		c := *e
		c.Op = op
		return &c
	}
	return &Error{Op: op, Err: err}
}

// refusedWith returns the error for a refusal by the daemon, with advice for the program.
func refusedWith(code Code) *Error {
	e := &Error{Code: code, Detail: "refused by the daemon"}
	switch code {
	case ErrNotUnique:
		e.Detail += "; choose another name, or dial again shortly"
	case ErrQuota:
		e.Detail += "; dial another daemon"
	default:
	}
	return e
}

// loginLater returns the error for a password that a daemon has not checked, in the Spread protocol.
func loginLater() *Error {
	return &Error{
		Code: ErrQuota, Reason: "login-later",
		Detail: "the daemon cannot check the password now, usually for lack of a quorum; " +
			"try again, or use another daemon",
	}
}
