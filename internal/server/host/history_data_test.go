// SPDX-License-Identifier: Apache-2.0

package host

import (
	"encoding/json"
	"slices"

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
