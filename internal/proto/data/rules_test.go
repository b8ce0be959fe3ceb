// SPDX-License-Identifier: Apache-2.0

package data

import (
	"testing"

	"evensong/internal/proto/update"
)

// After an update with unknown rules, the state stays as it is. A snapshot of a later release has no other effect.
func TestRules(t *testing.T) {
	s := New(1000)
	c := enter(s, 1)
	s.Apply(update.AppendRules(nil, Rules))
	if a := s.Apply(c.next("n").AppendAdd(nil, 1)); a.Answer.Outcome != update.Done || !s.Known() {
		t.Errorf("%v with known rules", a.Answer.Outcome)
	}
	later := update.AppendRules(nil, Rules+1)
	if _, err := update.Inspect(later); err == nil {
		t.Error("a client can send it")
	}
	s.Apply(later)
	at := s.At()
	if a := s.Apply(c.next("n").AppendAdd(nil, 1)); a.Answer.Outcome != 0 || s.At() != at || s.Known() {
		t.Errorf("%v with unknown rules", a.Answer.Outcome)
	}
	r, err := Restore(append(s.Snapshot(), []byte("something new")), nil)
	if err != nil || r.Known() {
		t.Errorf("a snapshot of a later release: %v", err)
	}
}
