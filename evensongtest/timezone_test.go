// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/replicated"
)

// A calendar keeps one date. Each operation names its calculation.
type calendar struct{ Due map[string]time.Time }

type appointment struct {
	Do string
	At []time.Time
}

func (c *calendar) Apply(m replicated.Moment, a appointment) any {
	switch a.Do {
	case "store":
		c.Due["a"] = a.At[0]
	case "store in UTC":
		c.Due["a"] = a.At[0].UTC()
	case "store with an offset":
		c.Due["a"] = m.Time.In(time.FixedZone("", 3600))
	case "store a local time":
		c.Due["a"] = time.Unix(m.Time.Unix(), 0)
	case "return a local time":
		return time.Unix(m.Time.Unix(), 0)
	case "renew":
		return c.Due["a"].AddDate(0, 6, 0).Unix()
	case "calculate":
		return a.At[0].AddDate(0, 0, -1).Unix()
	case "print":
		return a.At[0].String()
	case "compare":
		return []any{c.Due["a"].Add(time.Hour).After(a.At[0]), a.At[0].Hour(), a.At[0]}
	}
	return nil
}

func TestCheckMachineFindsTimeZone(t *testing.T) {
	berlin := time.Date(2027, 1, 15, 9, 0, 0, 0, time.FixedZone("", 3600))
	for _, row := range []struct {
		steps   string
		at      time.Time
		depends bool
	}{
		{"store,renew", berlin, false},
		{"store,renew", berlin.Local(), false},
		{"store,renew", berlin.UTC(), false},
		{"store in UTC,renew", berlin, false},
		{"store,compare", berlin, false},
		{"store,compare", berlin.Local(), false},
		{"calculate", berlin, false},
		{"print", berlin, false},
		{"store with an offset,renew", berlin.UTC(), true},
		{"store a local time", berlin.UTC(), true},
		{"return a local time", berlin.UTC(), true},
	} {
		var operations []appointment
		for step := range strings.SplitSeq(row.steps, ",") {
			operations = append(operations, appointment{step, []time.Time{row.at}})
		}
		synctest.Test(t, func(t *testing.T) {
			err := checkMachine(func() *calendar { return &calendar{map[string]time.Time{}} }, operations)
			if (err != nil) != row.depends || strings.Contains(fmt.Sprint(err), "host's time zone") != row.depends {
				t.Errorf("%+v: %v", row, err)
			}
		})
	}
}

// savings and roundedSavings stand for one program on two processors.
type (
	savings        struct{ Balance float64 }
	roundedSavings savings
)

func (s *savings) Apply(replicated.Moment, int) float64        { return s.Balance }
func (s *roundedSavings) Apply(replicated.Moment, int) float64 { return s.Balance + 1e-16 }

func TestRecordingNamesFloatingPoint(t *testing.T) {
	file := t.TempDir() + "/recording"
	RecordMachine(t, file, func() *savings { return new(savings) }, 1)
	old, err := readRecording(file)
	if err == nil {
		err = newRelease(func() *roundedSavings { return new(roundedSavings) }).check(old, nil)
	}
	if !strings.Contains(fmt.Sprint(err), "arm64") {
		t.Error(err)
	}
}

func TestStoppedCopyNamesFloatingPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Config{}.Start(t, "a")
		space := c.Open("a", "s")
		first, err := replicated.OpenMachine(t.Context(), space, "m", func() *savings { return new(savings) })
		if err != nil {
			t.Fatal(err)
		}
		fresh := func() *roundedSavings { return new(roundedSavings) }
		second, err := replicated.OpenMachine(t.Context(), c.Open("a", "s"), "m", fresh)
		for i := 0; i < 3 && err == nil; i++ {
			_, err = first.Do(t.Context(), i)
		}
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if !strings.Contains(fmt.Sprint(second.Err()), "arm64") {
			t.Error(second.Err())
		}
	})
}

func TestDoSendsUTC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		space := Config{}.Start(t, "a").Open("a", "s")
		o, err := replicated.OpenMachine(t.Context(), space, "m", func() *calendar { return new(calendar) })
		if err != nil {
			t.Fatal(err)
		}
		at := []time.Time{time.Date(2027, 1, 15, 9, 0, 0, 0, time.FixedZone("", 3600))}
		got, err := o.Do(t.Context(), appointment{"print", at})
		if got != "2027-01-15 08:00:00 +0000 UTC" || err != nil || at[0].Hour() != 9 {
			t.Errorf("Apply has %v, and the caller %v: %v", got, at, err)
		}
	})
}
