// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"evensong/internal/proto/frame"
)

// TestCode: the codes are those of the protocol, with the same texts, and errors.Is finds either type by the other's
// number.
func TestCode(t *testing.T) {
	for code, want := range map[Code]frame.Code{
		ErrIllegalAddress: frame.ErrIllegalSpread, ErrCouldNotConnect: frame.ErrCouldNotConnect, ErrQuota: frame.ErrRejectQuota,
		ErrNoName: frame.ErrRejectNoName, ErrIllegalName: frame.ErrRejectIllegalName, ErrNotUnique: frame.ErrRejectNotUnique,
		ErrVersion: frame.ErrRejectVersion, ErrLost: frame.ErrConnectionClosed, ErrAuth: frame.ErrRejectAuth,
		ErrClosed: frame.ErrIllegalSession, ErrIllegalService: frame.ErrIllegalService, ErrIllegalMessage: frame.ErrIllegalMessage,
		ErrIllegalGroup: frame.ErrIllegalGroup, ErrMessageTooLong: frame.ErrMessageTooLong, ErrIllegalParam: frame.ErrIllegalParam,
	} {
		if frame.Code(code) != want || code.Error() != want.Error() || code.String() != want.String() || code.Byte() != want.Byte() || !code.Known() {
			t.Errorf("%d is %v, want %d %v", int(code), code, int(want), want)
		}
		if err := fmt.Errorf("inside: %w", want); !errors.Is(err, code) || errors.Is(err, code-30) {
			t.Errorf("errors.Is does not find %v by its number", err)
		}
	}
}

// TestLimits: the documentation shows the limits as numbers, which are those of the protocol.
func TestLimits(t *testing.T) {
	got := []int{MaxGroups, MaxGroupsEverywhere, MaxMessage, MaxMessageEvensong, MaxGroupName, MaxPrivateName}
	want := []int{frame.MaxGroups, frame.SafeGroups, frame.SafeBody, frame.MaxBody, frame.MaxGroupName, frame.MaxUserName}
	if !slices.Equal(got, want) {
		t.Errorf("got %d, want %d", got, want)
	}
}

// TestErrorText: the text of a code appears once, even if the cause has it too.
func TestErrorText(t *testing.T) {
	err := checkGroup("a b")
	err.Op = "join"
	const want = `join: group name "a b" has a character outside '$' to '~': invalid group name, or not a group of this session (ILLEGAL_GROUP, -14)`
	if err.Error() != want {
		t.Errorf("got  %v\nwant %s", err, want)
	}
}
