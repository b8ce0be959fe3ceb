// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"errors"
	"fmt"
	"strconv"

	"evensong/client"
	"evensong/internal/proto/flush"
)

// Error codes. Errors of this package are of type [*client.Error]. Test for these codes, and for those of package
// client, with errors.Is.
const (
	// ErrIllegalGroup (-14): the group name is illegal, or the session's membership in the group does not allow the
	// call.
	ErrIllegalGroup = client.ErrIllegalGroup
	// ErrIllegalService (-12): the service is not exactly one level, or it has a reserved bit.
	ErrIllegalService = client.ErrIllegalService
	// ErrIllegalParam (-24): an argument is invalid, for example an empty list of receivers.
	ErrIllegalParam = client.ErrIllegalParam
	// ErrWouldBlock (-25): no event is ready.
	ErrWouldBlock client.Code = -25
	// ErrIllegalMessageType (-26): the message type belongs to the flush protocol. Use MinMessageType or more.
	ErrIllegalMessageType client.Code = -26
	// ErrIllegalState (-27): the view is changing, or there is no flush request to answer. Receive the next event.
	ErrIllegalState client.Code = -27
	// ErrIllegalReceivers (-28): a receiver is not a member of the view.
	ErrIllegalReceivers client.Code = -28
)

// ErrCannotEvict is the value of [Stuck.Err] if the session uses the Spread protocol, which cannot remove members.
var ErrCannotEvict = errors.New("this daemon cannot remove a member that does not answer")

// errNoStateToEvict is the value of [Stuck.Err] at a [Replica] that lacks the group's state.
var errNoStateToEvict = errors.New("this member does not evict them, because they may have the only copy of the state; " +
	"stop them if they hang or run no Replica")

// codes are the numbers that Spread's flush library returns for each refusal.
var codes = [...]client.Code{
	flush.RefuseGroup: ErrIllegalGroup, flush.RefuseState: ErrIllegalState, flush.RefuseType: ErrIllegalMessageType,
	flush.RefuseService: ErrIllegalService, flush.RefuseReceivers: ErrIllegalReceivers, flush.RefuseParam: ErrIllegalParam,
}

// refused converts a refusal of the flush machine to an error.
func refused(verb, group string, err error) error {
	r, ok := errors.AsType[flush.Refusal](err)
	if !ok {
		panic(fmt.Sprintf("vsync: unexpected error of the machine: %v", err))
	}
	e := &client.Error{Op: op(verb, group), Code: codes[r], Detail: r.Error()}
	if r == flush.RefuseGroup { // an illegal name has the same code
		e.Reason = "membership"
	}
	return e
}

func op(verb, group string) string { return verb + " " + strconv.Quote(group) }
