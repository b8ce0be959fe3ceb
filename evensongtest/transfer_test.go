// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/replica"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

func TestDistantStateTransfer(t *testing.T) {
	testlong.Test(t, "large data")
	const values, valueBytes = 120, 100_000
	onStage(t, Config{Delay: 50 * ms}, 3, func(s *stage) {
		far := s.daemons[2]
		s.Crash(far.Name)
		m, err := replicated.OpenMap[string](s.t.Context(), s.Open(s.daemons[0].Name, "s"), "m")
		for i := 0; i < values && err == nil; i++ {
			err = m.Put(s.t.Context(), fmt.Sprint(i), strings.Repeat("x", valueBytes))
		}
		if err != nil {
			s.t.Fatal(err)
		}
		s.locked(far.start)
		var took time.Duration
		for range 600 {
			time.Sleep(100 * ms)
			s.locked(func() {
				if far.node.Replica().State() == replica.StateCopying {
					took += 100 * ms
				}
			})
		}
		t.Logf("the copy takes %v", took)
		if took == 0 || took > 10*time.Second {
			t.Errorf("COPY: 12 MB take %v", took)
		}
	})
}
