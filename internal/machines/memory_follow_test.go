// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

// An operation can be refused before the copy knows what has become of its state machine. Its error has the reason.
func TestLateOperationHasReason(t *testing.T) {
	for isReplaced, want := range map[bool]string{false: "was deleted", true: "has begun anew"} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			s := c.open()
			away, cable := c.openOverCable()
			o := openNotes(t, away)
			cable.Pull()
			late := make(chan error)
			go func() {
				_, err := o.Do(t.Context(), note{})
				late <- err
			}()
			synctest.Wait()
			must(t, s.DeleteMachine(t.Context(), "notes"))
			if isReplaced {
				openNotes(t, s)
			}
			cable.Plug()
			err := <-late
			if !strings.Contains(fmt.Sprint(err), want) || !strings.Contains(fmt.Sprint(o.Err()), want) {
				t.Errorf("REASON: the operation gets %v, and the copy %v, want %v", err, o.Err(), want)
			}
		})
	}
}
