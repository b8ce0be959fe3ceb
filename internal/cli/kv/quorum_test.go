// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"testing"
	"testing/synctest"
	"time"

	"evensong/evensongtest"
	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
)

// A partition cuts off the first daemon, before or after the session opens.
func TestFindsQuorum(t *testing.T) {
	for _, row := range []struct {
		addresses       string
		stale, cutsLate bool
		want            string
	}{
		{"a,b,c", false, false, datajson.Done},
		{"a,b,c", false, true, datajson.Done},
		{"a,b,c", true, false, datajson.NoMajority},
		{"a,a", false, false, datajson.NoMajority},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := evensongtest.Start(t, "a", "b", "c")
			cut := func() {
				c.SetDelay("a", "b", time.Hour) // clients still reach all daemons
				c.SetDelay("a", "c", time.Hour)
				time.Sleep(10 * time.Second)
			}
			if !row.cutsLate {
				cut()
			}
			s, err := OpenFor(t.Context(), cli.Options{Address: row.addresses}, row.stale, c.From("a"))
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			if row.cutsLate {
				cut()
			}
			a, err := s.Ask(t.Context(), datajson.Request{Do: datajson.DoAdd, Counter: "n"})
			if a.Outcome != row.want || (err == nil && string(a.Value) != "1") {
				t.Errorf("%+v: %s %s, %v", row, a.Outcome, a.Value, err)
			}
		})
	}
}
