// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"cmp"
	"fmt"
	"strconv"
)

// Code is a result number of the client protocol (client-protocol 2.5, 8.8). Negative codes are errors. errors.Is finds
// them, and errors.AsType[frame.Code] returns the number. Zero is not a code.
type Code int8

// Accept is the only code that is not an error: the first byte of an accept message.
const Accept Code = 1

// The errors of the protocol. Codes from -3 to -9 are sent as one byte. The others exist in client libraries only.
const (
	ErrIllegalSpread      Code = -1
	ErrCouldNotConnect    Code = -2
	ErrRejectQuota        Code = -3
	ErrRejectNoName       Code = -4
	ErrRejectIllegalName  Code = -5
	ErrRejectNotUnique    Code = -6
	ErrRejectVersion      Code = -7
	ErrConnectionClosed   Code = -8
	ErrRejectAuth         Code = -9
	ErrIllegalSession     Code = -11
	ErrIllegalService     Code = -12
	ErrIllegalMessage     Code = -13
	ErrIllegalGroup       Code = -14
	ErrBufferTooShort     Code = -15
	ErrGroupsTooShort     Code = -16
	ErrMessageTooLong     Code = -17
	ErrNetErrorOnSession  Code = -18
	ErrBug                Code = -19
	ErrIllegalParam       Code = -24
	ErrWouldBlock         Code = -25
	ErrIllegalMessageType Code = -26
	ErrIllegalState       Code = -27
	ErrIllegalReceivers   Code = -28
)

// codes has the number of each code, its name in the protocol, and a sentence.
var codes = [...]struct {
	code Code
	name string
	text string
}{
	{Accept, "ACCEPT_SESSION", "session accepted"},
	{ErrIllegalSpread, "ILLEGAL_SPREAD", "invalid daemon name"},
	{ErrCouldNotConnect, "COULD_NOT_CONNECT", "no daemon answers at this address"},
	{ErrRejectQuota, "REJECT_QUOTA", "the daemon accepts no more sessions"},
	{ErrRejectNoName, "REJECT_NO_NAME", "a private name is needed"},
	{ErrRejectIllegalName, "REJECT_ILLEGAL_NAME", "the private name is too long or has invalid characters"},
	{ErrRejectNotUnique, "REJECT_NOT_UNIQUE", "the private name is in use at this daemon"},
	{ErrRejectVersion, "REJECT_VERSION", "the versions of client and daemon do not work together"},
	{ErrConnectionClosed, "CONNECTION_CLOSED", "the connection was closed"},
	{ErrRejectAuth, "REJECT_AUTH", "access denied"},
	{ErrIllegalSession, "ILLEGAL_SESSION", "no such session"},
	{ErrIllegalService, "ILLEGAL_SERVICE", "the service type needs exactly one service and no reserved bit"},
	{ErrIllegalMessage, "ILLEGAL_MESSAGE", "malformed message"},
	{ErrIllegalGroup, "ILLEGAL_GROUP", "invalid group name, or not a group of this session"},
	{ErrBufferTooShort, "BUFFER_TOO_SHORT", "the message does not fit into the buffer"},
	{ErrGroupsTooShort, "GROUPS_TOO_SHORT", "the group names do not fit into the list"},
	{ErrMessageTooLong, "MESSAGE_TOO_LONG", "data and group names are too long together"},
	{ErrNetErrorOnSession, "NET_ERROR_ON_SESSION", "the session failed earlier"},
	{ErrBug, "SP_BUG", "internal error"},
	{ErrIllegalParam, "ILLEGAL_PARAM", "invalid parameter"},
	{ErrWouldBlock, "WOULD_BLOCK", "nothing to receive now"},
	{ErrIllegalMessageType, "ILLEGAL_MESSAGE_TYPE", "message type is reserved"},
	{ErrIllegalState, "ILLEGAL_STATE", "not allowed in this state of the group"},
	{ErrIllegalReceivers, "ILLEGAL_RECEIVERS", "receivers are not members of the view"},
}

// describe returns the name and the sentence of c. Both are empty for an unknown code.
func (c Code) describe() (name, text string) {
	for _, known := range codes {
		if known.code == c {
			return known.name, known.text
		}
	}
	return "", ""
}

// Known reports whether the protocol defines c.
func (c Code) Known() bool {
	name, _ := c.describe()
	return name != ""
}

// String returns the protocol's name, such as "REJECT_AUTH".
func (c Code) String() string {
	name, _ := c.describe()
	return cmp.Or(name, "code "+strconv.Itoa(int(c)))
}

// Error returns a sentence with the name and the number.
func (c Code) Error() string {
	name, text := c.describe()
	if name == "" {
		return fmt.Sprintf("unknown result code %d", int(c))
	}
	return fmt.Sprintf("%s (%s, %d)", text, name, int(c))
}

// Text returns the sentence of Error without the name and the number.
func (c Code) Text() string {
	_, text := c.describe()
	return cmp.Or(text, c.Error())
}

// Byte returns the code as it is sent in a handshake.
func (c Code) Byte() byte { return byte(c) }

// Is lets errors.Is find a Code by the value of client.Code with the same number.
func (c Code) Is(target error) bool {
	t, ok := target.(interface{ Byte() byte })
	return ok && t.Byte() == c.Byte()
}
