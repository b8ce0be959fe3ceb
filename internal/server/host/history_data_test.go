// SPDX-License-Identifier: Apache-2.0

package host

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"evensong/internal/admin/history"
	"evensong/internal/testing/testwait"
)

// recorded waits until the history has exactly these starts, damages, repairs and losses.
func (k *keeper) recorded(want ...string) {
	k.t.Helper()
	var got []string
	testwait.Until(k.t, func() bool {
		got = nil
		page, _ := k.host.History().Page(history.Query{Limit: 1000})
		for _, raw := range page.Events {
			var e history.Event
			if err := json.Unmarshal(raw, &e); err != nil {
				k.t.Fatal(err)
			}
			switch {
			case e.Kind == history.Damage && e.Over:
				got = append(got, "repair")
			case e.Kind == history.Start, e.Kind == history.Damage, e.Kind == history.Loss:
				got = append(got, string(e.Kind))
			}
		}
		return slices.Equal(got, want)
	}, "the events ", want, "; got ", &got)
}

func TestHistoryOfData(t *testing.T) {
	t.Run("damage while the daemon runs", func(t *testing.T) {
		k, _ := filled(t, "disk", time.Millisecond)
		k.edit("data/log-*", removed)
		k.recorded("start", "damage", "repair")
	})
	t.Run("damage before a start", func(t *testing.T) {
		k, _ := filled(t, "disk", 0)
		k.host.Close()
		k.edit("data/log-*", flipped)
		k.run("disk")
		k.recorded("start", "start", "damage")
	})
	t.Run("loss until it is acknowledged", func(t *testing.T) {
		k, _ := filled(t, "disk", 0)
		k.crash()
		k.edit("data/log-*", shortened)
		k.run("disk")
		k.confirmed()
		k.recorded("start", "start", "loss")
		k.host.Close()
		k.run("disk")
		if _, err := k.host.AcknowledgeData(); err != nil {
			t.Fatal(err)
		}
		k.host.Close()
		k.run("disk")
		k.recorded("start", "start", "loss", "start", "loss", "start")
	})
}
