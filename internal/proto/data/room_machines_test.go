// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/update"
)

func appendOf(bytes int) update.Write {
	return update.Write{Do: update.WriteAppend, Kind: update.Log, Object: "l", Value: make([]byte, bytes)}
}

// wantTransact checks the outcome of a transaction, and a part of its reason.
func (c *session) wantTransact(t *testing.T, want update.Outcome, why string, writes ...update.Write) {
	t.Helper()
	a := c.transact(nil, writes...).Answer
	err := c.s.CheckInvariants()
	if a.Outcome != want || !strings.Contains(string(a.Value), why) || err != nil {
		t.Fatalf("EXEMPT: %v (%s), want %v (%s); invariants: %v", a.Outcome, a.Value, want, why, err)
	}
}

func (c *session) wantCapacity(t *testing.T, exempt, limit int) {
	t.Helper()
	got := ""
	c.s.ScanCapacity(c.Space, func(key string, value []byte) { got += fmt.Sprintln(key, count(value)) })
	want := fmt.Sprintf("exempt %d\nfree %d\nlimit %d\n", exempt, limit-c.s.Bytes(), limit)
	if got != want {
		t.Errorf("EXEMPT: the capacity is %q, want %q", got, want)
	}
}

// reload continues with a state that is restored from a snapshot.
func (c *session) reload(t *testing.T) {
	t.Helper()
	s := restored(t, c.s)
	s.spaceLimit = c.s.spaceLimit
	c.s = s
}

// smallSpace returns a client of data with limits of 100 kB for a space, and 1 MB for all.
func smallSpace(rules uint64) *session {
	s := newWithRules(rules)
	s.spaceLimit = 100_000
	s.Apply(update.AppendLimit(nil, 1_000_000))
	return enter(s, 1)
}

// A machine fills its space, continues after the upgrade, fills the data, and continues with a higher limit.
func TestMachinesAreExempt(t *testing.T) {
	large := strings.Repeat("x", 90_000)
	trim := update.Write{Do: update.WriteTrim, Kind: update.Log, Object: "l", End: "~"}
	for rules := uint64(1); rules < 5; rules++ {
		c := smallSpace(rules)
		c.wantTransact(t, update.Done, "", appendOf(90_000))
		c.wantTransact(t, update.Full, "the space is full", appendOf(90_000))
		c.wantTransact(t, update.Full, "the space is full", put("m", "a", large))
		c.wantCapacity(t, 0, 100_000)

		c.reload(t)
		c.s.Apply(update.AppendRules(nil, 5))
		c.s.Apply(update.AppendRules(nil, 5))
		c.wantTransact(t, update.Done, "", appendOf(500_000))
		c.reload(t)
		c.wantCapacity(t, 1, 1_000_000)
		if c.s.Apply(c.next("m").AppendPut(nil, "a", []byte(large))).Answer.Outcome != update.Done {
			t.Fatal("EXEMPT: the machine takes the capacity of a map")
		}
		c.wantTransact(t, update.Full, "the space is full", trim, put("m", "b", large))
		c.wantTransact(t, update.Full, "raise DataLimit", appendOf(500_000))

		c.s.Apply(update.AppendLimit(nil, 2_000_000))
		c.wantTransact(t, update.Done, "", appendOf(500_000))
		c.s.Apply(update.AppendLimit(nil, 1000))
		c.wantCapacity(t, 1, 1000)
		c.wantTransact(t, update.Done, "", trim, put("m", "b", ""))
	}
}

// Locks can take a space above its limit. Its machines continue.
func TestMachineBesideFullSpace(t *testing.T) {
	_, c := filled(5, DefaultBytes, 100_000)
	c.wantTransact(t, update.Done, "", putEphemeral("lock:l", "a"))
	c.wantTransact(t, update.Done, "", putEphemeral("lock:l", "b"))
	for range 1 + ReserveBytes/update.MaxSmallValue {
		c.wantTransact(t, update.Done, "", appendOf(update.MaxSmallValue))
	}
	c.wantTransact(t, update.Done, "", putEphemeral("lock:l", "c"))
}

// A machine cannot take the capacity that a closed store keeps.
func TestMachineBesideClosedStore(t *testing.T) {
	c := smallSpace(5)
	c.s.Apply(update.Port{Name: "a", URL: "https://a", Guarded: true}.Append(nil))
	c.wantTransact(t, update.Done, "", appendOf(400_000))
	c.wantTransact(t, update.Full, "only half", appendOf(200_000))
}

func TestExactImportOfLargeMachine(t *testing.T) {
	large := strings.Repeat("x", 200_000)
	machine := exactEntry(update.Log, "l", "", large)
	c := smallSpace(4)
	check := ExactStep{Do: ExactCheck, Size: ExactSize(c.Space, slices.Values([]ExactEntry{machine})), Machines: true}
	_, why := c.s.ExactObstacle(c.Space, &check)
	if c.stage(machine) != update.Full || !strings.Contains(why, "the limit of a space") {
		t.Errorf("EXEMPT: with rules 4: %s", why)
	}
	for value, want := range map[string]update.Outcome{"small": update.Done, large: update.Full} {
		c := smallSpace(5)
		c.wantTransact(t, update.Done, "", appendOf(300_000))
		c.stage(machine, exactEntry(update.Map, "m", "k", value))
		c.reload(t)
		got := c.exact(commitStep).Answer.Outcome
		err := c.s.CheckInvariants()
		if got != want || err != nil {
			t.Errorf("EXEMPT: beside a map of %d bytes: %v, want %v; invariants: %v", len(value), got, want, err)
		}
	}
}

// A log can have millions of entries, so the event loop must neither trim nor measure it. The token would wait.
func TestWorkOnWholeLogs(t *testing.T) {
	c := smallSpace(4)
	trim := Work(c.next("").AppendTransact(nil, nil, update.DeleteMachine("l")))
	upgrade := Work(update.AppendRules(nil, 5))
	operation := Work(c.next("").AppendTransact(nil, nil, []update.Write{appendOf(1)}))
	if min(trim, upgrade) <= update.MaxWrites || operation != 1 {
		t.Errorf("WORK: %d for a trim, %d for an upgrade, %d for an operation", trim, upgrade, operation)
	}
}
