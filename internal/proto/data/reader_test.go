// SPDX-License-Identifier: Apache-2.0

package data

import (
	"reflect"
	"testing"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/update"
)

// Daemons that word a refusal differently keep the same state.
func TestReaderIsNoPartOfState(t *testing.T) {
	refuse := func(r advice.Reader) (s *State, why string) {
		s = New(1)
		s.Reader = r
		s.Apply(update.AppendRules(nil, 2))
		o := update.Operation{Client: s.Apply(update.AppendRegister(nil, 1)).Client, Number: 1, Space: "s"}
		o.Object = "lock:job"
		return s, string(s.Apply(o.AppendPut(nil, "k", nil)).Answer.Value)
	}
	a, forCommands := refuse(advice.Operator)
	b, forGo := refuse(advice.NoSocket)
	if forCommands == forGo || a.Sum() != b.Sum() || !reflect.DeepEqual(a.Snapshot(), b.Snapshot()) {
		t.Errorf("the sum is %x after %q, and %x after %q", a.Sum(), forCommands, b.Sum(), forGo)
	}
}
